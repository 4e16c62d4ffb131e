/**
 * The dashboard: subscribes to the daemon's overview and renders it, with the form that starts a run.
 *
 *   `state`, each second ──▶ Overview ──▶ the run, the queue, the form, results, machines, other runs
 */

import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PageSetup, RunResult } from '../../proto/page/answers.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { headline } from '../views/overview-view.ts';
import type { Lan } from './add-machine.tsx';
import { Fault } from './fault.tsx';
import { Files, Tensors } from './files.tsx';
import { Machines } from './machines.tsx';
import { NewFile } from './new-file.tsx';
import { useOverview } from './overview-stream.tsx';
import { useResource } from './requests.tsx';
import { EarlierResults } from './results.tsx';
import { NoCoordinator, Run, RunList } from './run.tsx';

// The old daemon finishes its tasks before the next one starts.
const RESTART_MS_MAX = 60_000;

function useLan(state: PageSetup['lan'] | undefined): Lan {
  const [wanted, setWanted] = useState<PageSetup['lan']>();
  const [hasFailed, setFailed] = useState(false);
  useEffect(() => {
    if (wanted === undefined) return;
    const finish = (): void => {
      setWanted(undefined);
      setFailed(state !== wanted);
    };
    const timer = window.setTimeout(finish, state === wanted ? 0 : RESTART_MS_MAX);
    return () => window.clearTimeout(timer);
  }, [wanted, state]);
  const isSwitching = wanted !== undefined;
  return { state, isSwitching, hasFailed: hasFailed && !isSwitching, onSwitch: setWanted };
}

function Page() {
  const { overview, isLost } = useOverview();
  const [setupVersion, setSetupVersion] = useState(0);
  const setup = useResource<PageSetup>('setup', `${isLost} ${setupVersion}`);
  const lan = useLan(setup?.lan);
  const known = isLost ? undefined : overview;
  const title = known?.run ? `${headline(known.run)} · ${known.run.model} · quantd` : 'quantd';
  useEffect(() => {
    document.title = title;
  }, [title]);
  const isGone = isLost && !lan.isSwitching;
  const onSetupChange = (): void => setSetupVersion((version) => version + 1);
  return (
    <>
      <header>
        <h1>
          <img src="icon.svg" alt="" />
          quantd{overview && <span> on {overview.name}</span>}
        </h1>
        {known?.from !== undefined && <p>Run and machines as {known.from} sees them</p>}
      </header>
      <main>
        {isGone && <Lost />}
        {/* Hidden, not removed: the form and an invite are still there afterwards. */}
        <div class="sections" hidden={isGone}>
          {overview && <Sections {...{ overview, setup, lan, onSetupChange }} />}
        </div>
      </main>
    </>
  );
}

interface SectionsProps {
  readonly overview: Overview;
  readonly setup: PageSetup | undefined;
  readonly lan: Lan;
  readonly onSetupChange: () => void;
}

/** Moves the focus to a run that the form has started, once the overview has it. */
function useFocusOnRun({ runs }: Overview): (run: number) => void {
  const [wanted, setWanted] = useState<number>();
  useEffect(() => {
    if (!runs.some(({ run }) => run === wanted)) return;
    window.scrollTo(0, 0);
    document.getElementById(`run-${wanted}`)?.focus();
    setWanted(undefined);
  }, [wanted, runs]);
  return setWanted;
}

function Sections({ overview, setup, lan, onSetupChange }: SectionsProps) {
  const { run, runs, from, role, trouble } = overview;
  const finished = runs.filter(({ state }) => state === 'done').map((line) => line.run);
  const results = useResource<RunResult[]>('results', finished.join()) ?? [];
  const onStarted = useFocusOnRun(overview);
  const own = from === undefined ? runs.find((line) => line.run === run?.run) : undefined;
  const latest = results.find((result) => result.run === own?.run);
  const earlier = results.filter((result) => result !== latest);
  const others = runs.filter((line) => line !== own && !results.some((r) => r.run === line.run));
  const queue = others.filter(({ state }) => state === 'waits');
  return (
    <>
      {trouble && <Fault fault={trouble} />}
      {run && <Run run={run} own={own} result={latest} />}
      {!run && role === 'member' && from === undefined && <NoCoordinator />}
      <RunList title="Queue" runs={queue.toReversed()} />
      <NewFile {...{ overview, setup, onSetupChange, onStarted }} />
      {earlier.length > 0 && <EarlierResults results={earlier} />}
      <div class="columns">
        <Machines overview={overview} lan={lan} />
        {run && run.outputs.length + run.tensors.length > 0 && (
          <div>
            <Files run={run} />
            {run.tensors.length > 0 && <Tensors rows={run.tensors} />}
          </div>
        )}
      </div>
      <RunList title="Other runs" runs={others.filter((line) => !queue.includes(line))} />
    </>
  );
}

function Lost() {
  return (
    <section class="run trouble" role="alert">
      <p class="headline">The daemon does not answer</p>
      <p>
        It is too busy or has stopped, or this machine has left its cluster. If this page does not
        come back by itself, open quantd from the menu again, or run <code>quantd dashboard</code>.
        An unfinished run then continues where it stopped.
      </p>
    </section>
  );
}

render(<Page />, document.body);
