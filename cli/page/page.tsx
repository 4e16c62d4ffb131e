/**
 * The dashboard: subscribes to the daemon's overview and renders it, with the form that starts a run.
 *
 *   `state`, each second ──▶ Overview ──▶ the run, the queue, the form, results, machines, other runs
 */

import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PageFailure, PageResult, PageSetup } from '../../proto/page/answers.ts';
import type { ListedRun, Overview } from '../../proto/reports/overview.ts';
import { headline } from '../views/overview-view.ts';
import type { Lan } from './add-machine.tsx';
import { Attention } from './attention.tsx';
import { Files, Tensors } from './files.tsx';
import { Machines } from './machines.tsx';
import { NewFile } from './new-file.tsx';
import { useOverview } from './overview-stream.tsx';
import { EarlierResults, LatestResult } from './results.tsx';
import { NoCoordinator, Run, RunList } from './run.tsx';
import { Fault } from './shared/fault.tsx';
import { usePolled, useResource } from './shared/requests.tsx';

// The old daemon finishes its tasks before the next one starts.
const RESTART_MS_MAX = 60_000;

function useLan(setup: PageSetup | undefined): Lan {
  const state = setup?.lan;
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
  return {
    state,
    isSwitching,
    hasFailed: hasFailed && !isSwitching,
    onSwitch: setWanted,
  };
}

function Page() {
  const { overview, isLost } = useOverview();
  const [setupVersion, setSetupVersion] = useState(0);
  const setup = useResource<PageSetup>('setup', `${isLost} ${setupVersion}`);
  const lan = useLan(setup);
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
        {known?.from !== undefined && (
          <p>
            {known.isOwnRun ? 'Machines' : 'Run and machines'} as {known.from} sees them
          </p>
        )}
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

/** The results and failures, read again whenever a run changes its state or the user acts on one. */
function useOutcomes({ runs }: Overview) {
  const [actions, setActions] = useState(0);
  const version = `${actions} ${runs.map(({ run, state, since }) => [run, state, since])}`;
  return {
    results: usePolled<PageResult[]>('results', version) ?? [],
    failures: usePolled<PageFailure[]>('failures', version) ?? [],
    onChange: () => setActions((count) => count + 1),
  };
}

function Sections({ overview, setup, lan, onSetupChange }: SectionsProps) {
  const { runs, from, role, trouble } = overview;
  const { results, failures, onChange } = useOutcomes(overview);
  const onStarted = useFocusOnRun(overview);
  const isOwn = from === undefined || overview.isOwnRun;
  const last = isOwn ? runs.find((line) => line.run === overview.run?.run) : undefined;
  const open = failures.filter(({ isDismissed }) => !isDismissed);
  const needsAttention = (line: ListedRun): boolean => open.some(({ run }) => run === line.run);
  // A failure that has been dismissed is only listed at the bottom.
  const isDismissed = failures.some(
    (one) => one.isDismissed && one.run === last?.run && one.since === last.since,
  );
  const [run, own] = isDismissed ? [] : [overview.run, last];
  const latest = results.filter((result) => result.run === own?.run);
  const earlier = results.filter((result) => !latest.includes(result));
  const hasFailed = ({ lastImport, usage }: PageResult): boolean =>
    lastImport?.state === 'failed' && usage !== undefined;
  const isShownAsResult = (line: ListedRun): boolean =>
    line.state === 'done' && results.some((one) => one.run === line.run);
  const others = runs.filter(
    (line) => line !== own && !needsAttention(line) && !isShownAsResult(line),
  );
  const queue = others.filter(({ state }) => state === 'waits');
  return (
    <>
      {trouble && <Fault fault={trouble} />}
      <Attention
        failures={open.filter((line) => line.run !== own?.run)}
        results={earlier.filter(hasFailed)}
        onChange={onChange}
      />
      {run && (
        <Run run={run} own={own} from={from} isRestarting={lan.isSwitching} onDismiss={onChange}>
          {latest.map((result) => (
            <LatestResult key={result.path} result={result} onChange={onChange} />
          ))}
        </Run>
      )}
      {!run && role === 'member' && from === undefined && <NoCoordinator />}
      <RunList title="Queue" runs={queue.toReversed()} />
      <NewFile {...{ overview, setup, onSetupChange, onStarted }} />
      {earlier.length > 0 && <EarlierResults results={earlier} onChange={onChange} />}
      <div class="columns">
        <Machines overview={overview} lan={lan} />
        {run && run.outputs.length + run.tensors.length > 0 && (
          <div>
            <Files run={run} hasResults={latest.length > 0} />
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
      <p class="headline">quantd does not answer</p>
      <p>
        It is too busy or has stopped, or this machine has left its cluster. If this page does not
        come back by itself, open quantd from the menu again, or run <code>quantd dashboard</code>.
        An unfinished run then continues where it stopped.
      </p>
    </section>
  );
}

render(<Page />, document.body);
