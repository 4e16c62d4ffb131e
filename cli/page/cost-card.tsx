/** One way to make the file, with the time, download and disk space that its dry run estimates. */

import type { ComponentChildren } from 'preact';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import { bytesText } from '../../proto/sizes.ts';
import { durationText } from '../format.ts';
import { Spinner } from './shared/icon.tsx';
import { findLine, type Output } from './shared/requests.tsx';
import { savingText } from './wording.ts';

export type Effort = 'quick' | 'best';

interface CostCardProps {
  readonly effort: Effort;
  readonly title: string;
  readonly children: ComponentChildren;
  /** The size that the user has picked, which the estimate would add the companions to. */
  readonly size: string;
  /** Of its dry run. */
  readonly plan: Output;
  readonly isSelected: boolean;
  /** Whether the run would wait for a pause to end. */
  readonly isHeld: boolean;
  readonly onSelect: (effort: Effort) => void;
}

export function isBlocked(plan: Output): boolean {
  return plan.fault !== undefined || (findLine(plan, 'estimate')?.faults.length ?? 0) > 0;
}

export function CostCard(props: CostCardProps) {
  const { effort, title, children, size, plan, isSelected, onSelect } = props;
  const estimate = findLine(plan, 'estimate');
  const pending = plan.isOver ? '–' : <span class="skeleton" />;
  const rows = [
    ['File size', size],
    ['Download', estimate && downloadText(estimate)],
    ['Disk space', estimate && diskText(estimate)],
    ['Other machines', estimate && savingText(estimate)],
  ] as const;
  return (
    <div class="cost">
      <div class="head">
        <label>
          <input
            type="radio"
            name="effort"
            aria-describedby={`${effort}-time`}
            checked={isSelected}
            onChange={() => onSelect(effort)}
          />
          {title}
        </label>
        <p id={`${effort}-time`} class="time">
          <Time plan={plan} />
          {props.isHeld && estimate && !isBlocked(plan) && (
            <span class="quiet small"> after the pause</span>
          )}
        </p>
      </div>
      <p class="quiet">{children}</p>
      <dl>
        {rows.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value ?? pending}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

function Time({ plan }: { plan: Output }) {
  if (isBlocked(plan)) return <span class="badge bad">cannot start</span>;
  const seconds = findLine(plan, 'estimate')?.seconds;
  if (seconds === null) return 'time unknown';
  if (seconds !== undefined) return `about ${durationText(seconds)}`;
  return (
    <span class="quiet small">
      <Spinner /> Estimating
    </span>
  );
}

function downloadText({ downloadBytes, stream }: RunEstimate): string {
  if (downloadBytes === 0) return 'nothing';
  const isRepeated = stream !== undefined && stream.downloadRatio > 1;
  return `${bytesText(downloadBytes)}${isRepeated ? ', partly repeated to save space' : ''}`;
}

function diskText({ peers, outputBytes, drives = [] }: RunEstimate): string {
  const own = peers.find(({ isLocal }) => isLocal);
  const amounts = drives.map(({ path, bytes }) => `${bytesText(bytes)} on the drive ${path}`);
  if (amounts.length > 1) return `${amounts.join(' and ')} while it runs`;
  return `${bytesText(Math.max(outputBytes, own?.diskBytes ?? 0))} while it runs`;
}
