/** Shows the current run with its time left and bottleneck, and the other runs. */

import type { Overview, RunView } from '../../proto/reports/overview.ts';
import { secondsText } from '../format.ts';
import {
  headline,
  leftText,
  limitText,
  machinesText,
  outputsText,
  sinceText,
  stateLabel,
} from '../views/overview-view.ts';
import { Action, Fault } from './action.tsx';
import { Speed } from './speed.tsx';

type Line = Overview['runs'][number];

/** @param own its line, if it is a run of this machine */
export function Run({ run, own }: { run: RunView; own: Line | undefined }) {
  const { state, stage, speeds } = run;
  const isStuck = run.limit?.kind === 'stuck';
  const isGoing = state === 'runs' && !isStuck;
  const mood = state === 'failed' ? 'trouble' : state === 'done' ? 'done' : isGoing ? '' : 'still';
  const [amount, limit] = [leftText(run), limitText(run)];
  return (
    <section class={`run ${mood}`} aria-labelledby="run">
      <div class="head">
        <h2 id="run">
          {run.model} <span>{`· ${run.kind}, run ${run.run}`}</span>
        </h2>
        {own && <RunAction line={own} isMain />}
      </div>
      <div class="body">
        <div>
          <p class="headline">{headline(run)}</p>
          {amount && <Bar run={run} />}
          {amount && <p id="left">{amount}</p>}
          {limit && <p class="limit">{limit}</p>}
        </div>
        {stage !== null && speeds.length > 1 && <Speed speeds={speeds} stage={stage} />}
      </div>
      {/* The time left changes each second: a screen reader hears only of turns. */}
      <p class="unseen" role="status">
        {`Run ${run.run}: ${isGoing ? 'running' : headline(run)}`}
      </p>
      {run.fault && <Fault fault={run.fault} />}
      {run.notices.length > 0 && (
        <ul class="notices" aria-label="Notices">
          {run.notices.map((text) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** Of the whole run if the headline has its time left; otherwise of the stage. */
function Bar({ run: { seconds, secondsLeft, left, total } }: { run: RunView }) {
  if (secondsLeft === null)
    return <progress value={total - left} max={total} aria-labelledby="left" />;
  return <progress value={seconds} max={seconds + secondsLeft} aria-label="The whole run" />;
}

export function NoRun({ overview: { from, role } }: { overview: Overview }) {
  if (role === 'guest') return null;
  if (role === 'member' && from === undefined) {
    return (
      <section class="run still" aria-label="Run">
        <p class="headline">No response from the coordinator</p>
        <p>
          This machine keeps trying to reconnect. <code>quantd doctor</code> checks the connection.
        </p>
      </section>
    );
  }
  return (
    <section class="run idle" aria-label="Run">
      <p class="headline">No run yet</p>
      <p>{from === undefined ? 'To start one:' : `To start one, on ${from}:`}</p>
      <pre>quantd quantize SOURCE --type Q4_K_M --out DIR</pre>
    </section>
  );
}

/** One button for both, which keeps the keyboard's focus. */
function RunAction({ line, isMain }: { line: Line; isMain?: boolean }) {
  const { run, state, mayContinue } = line;
  if (!mayContinue && state !== 'runs' && state !== 'waits') return null;
  const verb = mayContinue ? 'Continue' : 'Cancel';
  return (
    <Action
      path={`${verb.toLowerCase()}/${run}`}
      label={`${verb} run ${run}`}
      isMain={isMain && mayContinue}
    >
      {verb}
    </Action>
  );
}

export function PastRuns({ runs }: { runs: readonly Line[] }) {
  return (
    <section aria-labelledby="runs">
      <h2 id="runs">Other runs of this machine</h2>
      <ul class="rows">
        {runs.map((line) => (
          <PastRun key={line.run} line={line} />
        ))}
      </ul>
    </section>
  );
}

function PastRun({ line }: { line: Line }) {
  const { run, state, kind, source, since, seconds, why, fault, machines } = line;
  return (
    <li>
      <div class="head">
        <h3>{`${kind} ${source}${outputsText(line)}`}</h3>
        <RunAction line={line} />
      </div>
      <p class="quiet">
        <span class={`state ${state === 'cut off' ? 'failed' : state}`}>{stateLabel(state)}</span>
        {` run ${run}${machinesText(machines)}, ${sinceText(since)}${seconds > 0 ? `, took ${secondsText(seconds)}` : ''}`}
      </p>
      {why !== null && <p>{why}</p>}
      {state === 'failed' && fault && (
        <p>
          <b>Next:</b> {fault.hint}
        </p>
      )}
    </li>
  );
}
