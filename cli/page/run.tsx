/** Shows the current run with its time left and bottleneck, the queue, and the runs that have not finished. */

import type { ComponentChildren } from 'preact';
import { step } from '../../proto/remedy.ts';
import type { ListedRun, RunView } from '../../proto/reports/overview.ts';
import { secondsText } from '../format.ts';
import {
  headline,
  leftText,
  limitText,
  machinesText,
  outputsText,
  sinceText,
  standingText,
} from '../views/overview-view.ts';
import { Action } from './shared/action.tsx';
import { Fault } from './shared/fault.tsx';
import { Notes } from './shared/notes.tsx';
import { post } from './shared/requests.tsx';
import { capitalize, toSentence } from './shared/sentences.ts';
import { Speed } from './speed.tsx';

interface RunProps {
  readonly run: RunView;
  /** Its line, if it is a run of this machine. */
  readonly own: ListedRun | undefined;
  /** The machine that has the run, if that is another one. */
  readonly from: string | undefined;
  /** Whether the page is restarting the daemon, which pauses the run for a moment. */
  readonly isRestarting: boolean;
  readonly onDismiss: () => void;
  /** Its results. */
  readonly children: ComponentChildren;
}

const RESTING: Partial<Record<ListedRun['state'], string>> = {
  stopped: 'it was cancelled: Resume reuses the work that is still on the disk',
  paused: 'quantd was stopped: finished work is kept',
  'cut off': 'quantd was ended, or the computer was off: finished work is kept',
};

function findMood({ state, limit }: RunView): 'going' | 'done' | 'still' | 'trouble' {
  if (state === 'failed') return 'trouble';
  if (state === 'done') return 'done';
  const isWaiting = limit !== undefined && ['stuck', 'hub', 'pause'].includes(limit.kind);
  return state === 'runs' && !isWaiting ? 'going' : 'still';
}

function reasonText(run: RunView): string | undefined {
  if (run.limit?.kind === 'stuck') return `${run.limit.why}: add a machine below`;
  return RESTING[run.state] ?? limitText(run);
}

export function Run({ run, own, from, isRestarting, onDismiss, children }: RunProps) {
  const { stage, speeds, left, total } = run;
  const mood = findMood(run);
  const amount = leftText(run);
  const isInterrupted = isRestarting && mood === 'still';
  const reason = isInterrupted ? 'the run continues in a moment' : reasonText(run);
  const startsWithName = !isInterrupted && run.limit?.kind === 'pause';
  const summary = isInterrupted ? 'restarting quantd' : headline(run);
  return (
    <section id={`run-${run.run}`} class={`run ${mood}`} aria-labelledby="run" tabIndex={-1}>
      <div class="head">
        <h2 id="run">
          {run.model} <span>{`· ${run.kind}, run ${run.run}`}</span>
        </h2>
        {own && !isInterrupted && <RunActions line={own} onDismiss={onDismiss} isMain />}
      </div>
      <div class="body">
        <div>
          <p class="headline">{capitalize(summary)}</p>
          {amount && <progress value={total - left} max={total} aria-labelledby="left" />}
          {amount && <p id="left">{capitalize(amount)}</p>}
          {reason && <p class="quiet">{startsWithName ? `${reason}.` : toSentence(reason)}</p>}
          {own && mood === 'going' && (
            <p class="quiet">You can close this page: the run continues.</p>
          )}
        </div>
        {stage !== null && speeds.length > 1 && <Speed speeds={speeds} stage={stage} />}
      </div>
      {/* The time left changes each second: a screen reader hears only of turns. */}
      <p class="unseen" role="status">
        {`Run ${run.run}: ${mood === 'going' ? 'running' : summary}`}
      </p>
      {own && <RunFault line={own} />}
      {!own && run.fault && (
        <Fault fault={{ ...run.fault, remedies: [step(`open the dashboard on ${from}`)] }} />
      )}
      {children}
      <Notes label="Notices" texts={run.notices} />
    </section>
  );
}

function RunFault({ line }: { line: ListedRun }) {
  const { run, state, source, fault, mayContinue } = line;
  if (state !== 'failed' || fault === undefined) return null;
  // The token of a gated model is gone when the daemon has restarted, so its field resumes the run.
  const resume = mayContinue ? () => void post(`continue/${run}`) : undefined;
  return (
    <Fault fault={fault} source={source.replace(/^hf:/, '')} job={line.job} onRetry={resume} />
  );
}

export function NoCoordinator() {
  return (
    <section class="run still" aria-label="Run">
      <p class="headline">No response from the coordinator</p>
      <p>
        This machine keeps trying to reconnect. <code>quantd doctor</code> checks the connection.
      </p>
    </section>
  );
}

interface RunActionsProps {
  readonly line: ListedRun;
  readonly isMain?: boolean;
  /** Absent where a failure is only listed. */
  readonly onDismiss?: (() => void) | undefined;
}

/** One button resumes and cancels, which keeps the keyboard's focus. */
function RunActions({ line: { run, state, mayContinue }, isMain, onDismiss }: RunActionsProps) {
  if (!mayContinue && state !== 'runs' && state !== 'waits') return null;
  const [verb, path] = mayContinue ? ['Resume', 'continue'] : ['Cancel', 'cancel'];
  return (
    <div class="buttons actions">
      <Action path={`${path}/${run}`} label={`${verb} run ${run}`} isMain={isMain && mayContinue}>
        {verb}
      </Action>
      {state === 'failed' && onDismiss && (
        <Action path="dismiss" body={{ run }} label={`Dismiss run ${run}`} onAnswer={onDismiss}>
          Dismiss
        </Action>
      )}
    </div>
  );
}

export function RunList({ title, runs }: { title: string; runs: readonly ListedRun[] }) {
  if (runs.length === 0) return null;
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      <ul class="rows">
        {runs.map((line) => (
          <RunRow key={line.run} line={line} />
        ))}
      </ul>
    </section>
  );
}

/** A failure shows its remedies while it needs attention, and afterwards only its cause. */
export function RunRow({ line, onDismiss }: Omit<RunActionsProps, 'isMain'>) {
  const { run, state, kind, source, since, seconds, why, fault, machines } = line;
  const took = seconds > 0 ? `, took ${secondsText(seconds)}` : '';
  const failure = onDismiss ? undefined : fault?.what;
  const reason = state === 'failed' ? failure : (RESTING[state] ?? why);
  const outputs = outputsText({ types: line.types }) + (line.best ? ', best file' : '');
  return (
    <li id={`run-${run}`} tabIndex={-1}>
      <div class="head">
        <div>
          <h3>
            {source.replace(/^hf:/, '')} <span>{`· ${kind}${outputs}`}</span>
          </h3>
          <p class="quiet">
            <span class={`state ${state === 'cut off' ? 'failed' : state}`}>
              {standingText(state)}
            </span>
            {` run ${run}${machinesText(machines)}, ${sinceText(since)}${took}`}
            {reason && ` · ${reason}`}
          </p>
        </div>
        <RunActions line={line} onDismiss={onDismiss} />
      </div>
      {onDismiss && <RunFault line={line} />}
    </li>
  );
}
