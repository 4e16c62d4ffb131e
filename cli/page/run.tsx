/** Shows the current run with its time left and bottleneck, the queue, and the runs that have not finished. */

import type { RunResult } from '../../proto/page/answers.ts';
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
import { Action } from './action.tsx';
import { Fault } from './fault.tsx';
import { post } from './requests.tsx';
import { LatestResult } from './results.tsx';
import { Speed } from './speed.tsx';
import { TokenField } from './token-field.tsx';
import { capitalize, type Failure, needsToken, rewordHint, toSentence } from './wording.ts';

type Line = Overview['runs'][number];

interface RunProps {
  readonly run: RunView;
  /** Its line, if it is a run of this machine. */
  readonly own: Line | undefined;
  readonly result: RunResult | undefined;
}

function findMood({ state, limit }: RunView): 'going' | 'done' | 'still' | 'trouble' {
  if (state === 'failed') return 'trouble';
  if (state === 'done') return 'done';
  return state === 'runs' && limit?.kind !== 'stuck' ? 'going' : 'still';
}

export function Run({ run, own, result }: RunProps) {
  const { stage, speeds } = run;
  const mood = findMood(run);
  const [amount, limit] = [leftText(run), limitText(run)];
  return (
    <section id={`run-${run.run}`} class={`run ${mood}`} aria-labelledby="run" tabIndex={-1}>
      <div class="head">
        <h2 id="run">
          {run.model} <span>{`· ${run.kind}, run ${run.run}`}</span>
        </h2>
        {own && <RunAction line={own} isMain />}
      </div>
      <div class="body">
        <div>
          <p class="headline">{capitalize(headline(run))}</p>
          {amount && <Bar run={run} />}
          {amount && <p id="left">{capitalize(amount)}</p>}
          {limit && <p class="quiet">{toSentence(rewordHint(limit))}</p>}
          {own && mood === 'going' && (
            <p class="quiet">You can close this page: the run continues.</p>
          )}
        </div>
        {stage !== null && speeds.length > 1 && <Speed speeds={speeds} stage={stage} />}
      </div>
      {/* The time left changes each second: a screen reader hears only of turns. */}
      <p class="unseen" role="status">
        {`Run ${run.run}: ${mood === 'going' ? 'running' : headline(run)}`}
      </p>
      {run.fault && <RunFault fault={run.fault} line={own} />}
      {result && <LatestResult key={result.run} result={result} />}
      {run.notices.length > 0 && (
        <ul class="notices" aria-label="Notices">
          {run.notices.map((text) => (
            <li key={text}>{capitalize(text)}</li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** The token of a gated model is gone when the daemon has restarted. */
function RunFault({ fault, line }: { fault: Failure; line: Line | undefined }) {
  return (
    <Fault fault={fault}>
      {line?.mayContinue && needsToken(fault) && (
        <TokenField onSaved={() => void post(`continue/${line.run}`)} />
      )}
    </Fault>
  );
}

/** Of the whole run if the headline has its time left; otherwise of the stage. */
function Bar({ run: { seconds, secondsLeft, left, total } }: { run: RunView }) {
  if (secondsLeft === null)
    return <progress value={total - left} max={total} aria-labelledby="left" />;
  return <progress value={seconds} max={seconds + secondsLeft} aria-label="The whole run" />;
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

/** One button for both, which keeps the keyboard's focus. */
function RunAction({ line, isMain }: { line: Line; isMain?: boolean }) {
  const { run, state, mayContinue } = line;
  if (!mayContinue && state !== 'runs' && state !== 'waits') return null;
  const [verb, path] = mayContinue ? ['Resume', 'continue'] : ['Cancel', 'cancel'];
  return (
    <Action path={`${path}/${run}`} label={`${verb} run ${run}`} isMain={isMain && mayContinue}>
      {verb}
    </Action>
  );
}

export function RunList({ title, runs }: { title: string; runs: readonly Line[] }) {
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

function RunRow({ line }: { line: Line }) {
  const { run, state, kind, source, since, seconds, why, fault, machines } = line;
  const failure = state === 'failed' ? fault : undefined;
  const took = seconds > 0 ? `, took ${secondsText(seconds)}` : '';
  return (
    <li id={`run-${run}`} tabIndex={-1}>
      <div class="head">
        <div>
          <h3>
            {source.replace(/^hf:/, '')} <span>{`· ${kind}${outputsText(line)}`}</span>
          </h3>
          <p class="quiet">
            <span class={`state ${state === 'cut off' ? 'failed' : state}`}>
              {stateLabel(state)}
            </span>
            {` run ${run}${machinesText(machines)}, ${sinceText(since)}${took}`}
            {why !== null && !failure && ` · ${rewordHint(why)}`}
          </p>
        </div>
        <RunAction line={line} />
      </div>
      {failure && line.mayContinue && <RunFault fault={failure} line={line} />}
      {failure && !line.mayContinue && <p class="quiet small">{why}</p>}
    </li>
  );
}
