/** A chart of the current stage's speed over time. */

import { countsSteps, stageLabels } from '../../proto/events/stage-labels.ts';
import type { RunView } from '../../proto/reports/overview.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText } from '../format.ts';

export function Speed({ speeds, stage }: { speeds: RunView['speeds']; stage: string }) {
  const unit = unitOf(stage);
  const [start = 0] = speeds.at(0) ?? [];
  const [end = 0, latest = 0] = speeds.at(-1) ?? [];
  const peak = Math.max(...speeds.map(([, speed]) => speed));
  // The drawing's units are seconds and speeds, and the browser stretches it. Its y axis points down.
  const line = speeds.map(([at, speed]) => `${at},${peak - speed}`).join(' ');
  return (
    <figure>
      <div class="chart" aria-hidden="true">
        <p>{speedText(peak, unit)}</p>
        <svg
          viewBox={`${start} 0 ${end - start || 1} ${peak || 1}`}
          preserveAspectRatio="none"
          aria-hidden="true"
        >
          <polygon points={`${start},${peak} ${line} ${end},${peak}`} />
          <polyline points={line} />
        </svg>
        <p>
          <span>{secondsText(start)}</span>
          <span>{secondsText(end)}</span>
        </p>
      </div>
      <figcaption>{`${stageLabels(stage)} at ${speedText(latest, unit)}`}</figcaption>
    </figure>
  );
}

type Unit = 'bytes' | 'steps' | 'layers';

function unitOf(stage: string): Unit {
  // In a tuning, "steps" are the training steps.
  if (stage === 'tune') return 'layers';
  return countsSteps(stage) ? 'steps' : 'bytes';
}

function speedText(speed: number, unit: Unit): string {
  return unit === 'bytes' ? `${bytesText(speed)}/s` : `${speed} ${unit}/s`;
}
