/** Deletes what runs have left on the disks, after it has shown how much that is. */

import { useState } from 'preact/hooks';
import type { CleanReport } from '../../../proto/reports/held-data.ts';
import { bytesText } from '../../../proto/sizes.ts';
import { post } from './requests.tsx';
import { toSentence } from './sentences.ts';

type State =
  | { readonly step: 'idle' | 'busy' }
  | { readonly step: 'asking' | 'freed'; readonly report: CleanReport }
  | { readonly step: 'failed'; readonly what: string };

function freedBytes({ freed, machines = [] }: CleanReport): number {
  const amounts = [...freed.map(({ bytes }) => bytes), ...machines.map((one) => one.freedBytes)];
  return amounts.reduce((sum, bytes) => sum + bytes, 0);
}

/** Empty for a single machine. */
function machinesText(report: CleanReport): string {
  const { machines = [] } = report;
  if (machines.length === 0) return '';
  const others = machines.map(({ name, freedBytes, why }) =>
    why === undefined ? `${bytesText(freedBytes)} on ${name}` : `nothing on ${name} (${why})`,
  );
  const all = [`${bytesText(freedBytes({ ...report, machines: [] }))} on this machine`, ...others];
  return `: ${new Intl.ListFormat('en').format(all)}`;
}

function statusText(state: State): string {
  if (state.step === 'failed') return toSentence(state.what);
  if (state.step !== 'asking' && state.step !== 'freed') return '';
  const bytes = freedBytes(state.report);
  if (state.step === 'freed') return `Freed ${bytesText(bytes)}${machinesText(state.report)}.`;
  if (bytes === 0) return 'There is nothing to delete.';
  return `This deletes ${bytesText(bytes)} of downloads, caches and unfinished files${machinesText(state.report)}. Finished files stay, and a cancelled or failed run would start from the beginning.`;
}

export function FreeSpace() {
  const [state, setState] = useState<State>({ step: 'idle' });
  const isAsking = state.step === 'asking' && freedBytes(state.report) > 0;
  const clean = async (): Promise<void> => {
    if (state.step === 'busy') return;
    setState({ step: 'busy' });
    const { value: report, fault } = await post<CleanReport>('clean', { dryRun: !isAsking });
    if (fault) setState({ step: 'failed', what: fault.what });
    else setState({ step: isAsking ? 'freed' : 'asking', report });
  };
  return (
    <div class="free-space">
      <p role="status">{statusText(state)}</p>
      <div class="buttons">
        <button
          type="button"
          class={isAsking ? 'main' : undefined}
          aria-disabled={state.step === 'busy'}
          onClick={() => void clean()}
        >
          {isAsking ? 'Delete them' : 'Free disk space'}
        </button>
        {isAsking && (
          <button type="button" onClick={() => setState({ step: 'idle' })}>
            Keep them
          </button>
        )}
      </div>
    </div>
  );
}
