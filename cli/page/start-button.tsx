/** The button that starts a run. If the folder has not been checked yet, a click takes effect afterwards. */

import { useEffect, useState } from 'preact/hooks';
import type { PageJob } from '../../proto/page/requests.ts';
import { isBlocked } from './cost-card.tsx';
import { Fault } from './shared/fault.tsx';
import { Spinner } from './shared/icon.tsx';
import { findLine, type Output, runCommand } from './shared/requests.tsx';
import type { Failure } from './shared/sentences.ts';

/** `editing`: the user is typing the folder. `checking`: the dry run has not answered yet. */
type StartState = 'blocked' | 'editing' | 'checking' | 'ready';

export function findStartState(plan: Output, isOutdated: boolean, isEditing: boolean): StartState {
  if (isOutdated) return 'blocked';
  if (isEditing) return 'editing';
  if (isBlocked(plan)) return 'blocked';
  return findLine(plan, 'estimate') === undefined ? 'checking' : 'ready';
}

interface StartButtonProps {
  readonly job: PageJob;
  readonly text: string;
  readonly state: StartState;
  readonly onStarted: (run: number) => void;
}

export function StartButton({ job, text, state, onStarted }: StartButtonProps) {
  /** The file that the user has pressed the button for. */
  const [wanted, setWanted] = useState<string>();
  const [isStarting, setStarting] = useState(false);
  const [failure, setFailure] = useState<{ job: string; fault: Failure | undefined }>();
  const shown = JSON.stringify({ ...job, folder: undefined });
  const start = async (): Promise<void> => {
    setStarting(true);
    const output = await runCommand('start', job);
    setStarting(false);
    setFailure({ job: JSON.stringify(job), fault: output.fault });
    const accepted = findLine(output, 'accepted');
    if (accepted) onStarted(accepted.run);
  };
  useEffect(() => {
    if (wanted === undefined || (wanted === shown && state === 'checking')) return;
    setWanted(undefined);
    if (wanted === shown && state === 'ready') void start();
  }, [wanted, shown, state]);
  const isBusy = isStarting || wanted !== undefined;
  return (
    <>
      <button
        type="button"
        class="main start"
        aria-disabled={isBusy || state === 'blocked' || state === 'checking'}
        // Leaving the folder's field changes the layout, which would move the button from under the pointer.
        onMouseDown={(event) => event.preventDefault()}
        onClick={(event) => {
          event.currentTarget.focus();
          if (!isBusy && state !== 'blocked') setWanted(shown);
        }}
      >
        {isBusy && <Spinner />}
        {text}
      </button>
      {failure?.fault && failure.job === JSON.stringify(job) && <Fault fault={failure.fault} />}
    </>
  );
}
