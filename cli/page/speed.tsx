/** A chart of the current stage's speed over time. */

import { useEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { countsSteps, stageLabels } from '../../proto/events/stage-labels.ts';
import type { RunView } from '../../proto/reports/overview.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText } from '../format.ts';

const HEIGHT = 132;
// Pixels, for the font of the axes.
const CHARACTER_WIDTH = 8;
const LABEL_GAP = 8;

export function Speed({ speeds, stage }: { speeds: RunView['speeds']; stage: string }) {
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(null);
  const unit = unitOf(stage);
  useEffect(() => {
    const element = place.current;
    if (element === null) return;
    const made = new uPlot(optionsOf(element, unit), [[], []], element);
    const sizes = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sizes.observe(element);
    const theme = matchMedia('(prefers-color-scheme: dark)');
    theme.onchange = () => made.redraw();
    chart.current = made;
    return () => {
      sizes.disconnect();
      theme.onchange = null;
      made.destroy();
    };
  }, [unit]);
  useEffect(() => {
    chart.current?.setData([speeds.map(([at]) => at), speeds.map(([, speed]) => speed)]);
  }, [speeds]);
  const now = `${stageLabels(stage)} at ${speedText(speeds.at(-1)?.[1] ?? 0, unit)}`;
  return (
    <figure>
      <div ref={place} class="chart" aria-hidden="true" />
      <figcaption>{now}</figcaption>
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

/** Room for the longest label of an axis. uPlot asks once before it has any. */
function labelWidth(_: uPlot, labels: readonly string[] | null): number {
  return LABEL_GAP + CHARACTER_WIDTH * Math.max(0, ...(labels ?? []).map(({ length }) => length));
}

function optionsOf(element: HTMLElement, unit: Unit): uPlot.Options {
  // Read at every redraw, since the theme may change.
  const colour = (name: string) => () => getComputedStyle(element).getPropertyValue(name);
  const axis = { stroke: colour('--quiet'), ticks: { show: false }, font: '12px system-ui' };
  const binary = Array.from({ length: 40 }, (_, power) => 2 ** power);
  const clock = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 86_400];
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 20, 0, 0],
    cursor: { show: false },
    legend: { show: false },
    scales: { x: { time: false }, y: { range: (_, __, most) => [0, 1.1 * most || 1] } },
    series: [{}, { stroke: colour('--go'), fill: colour('--go-pale'), points: { show: false } }],
    axes: [
      {
        ...{ ...axis, grid: { show: false }, size: 22, space: 60, incrs: clock },
        values: (_, all) => all.map((at) => secondsText(at).replace(/\.0| 00 [sm]$/, '')),
      },
      {
        ...{ ...axis, grid: { stroke: colour('--line'), width: 1 }, size: labelWidth, space: 28 },
        ...(unit === 'bytes' ? { incrs: binary } : {}),
        values: (_, all) => all.map((speed) => speedText(speed, unit)),
      },
    ],
  };
}
