/**
 * The dashboard: subscribes to the daemon's overview and renders it.
 *
 *   `state`, each second ──▶ Overview ──▶ the run, its files, the machines, past runs
 */

import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Overview } from '../../proto/reports/overview.ts';
import { headline } from '../views/overview-view.ts';
import { Fault } from './action.tsx';
import { Files, Tensors } from './files.tsx';
import { Machines } from './machines.tsx';
import { NoRun, PastRuns, Run } from './run.tsx';

// A daemon that is silent for this long may hang, and what the page shows is no longer true.
const SILENT_MS = 6000;

/** The last overview; it is marked as lost as soon as it may be out of date. */
function useOverview(): { overview: Overview | undefined; isLost: boolean } {
  const [overview, setOverview] = useState<Overview>();
  const [isLost, setLost] = useState(false);
  useEffect(() => {
    let silence: number | undefined;
    const listen = (): void => {
      const events = new EventSource('state');
      events.onerror = () => {
        setLost(true);
        // After a refusal the browser does not try again by itself.
        if (events.readyState === events.CLOSED) window.setTimeout(listen, SILENT_MS);
      };
      events.onmessage = ({ data }) => {
        window.clearTimeout(silence);
        silence = window.setTimeout(() => setLost(true), SILENT_MS);
        setOverview(JSON.parse(data) as Overview);
        setLost(false);
      };
    };
    listen();
  }, []);
  return { overview, isLost };
}

function Page() {
  const { overview, isLost } = useOverview();
  const known = isLost ? undefined : overview;
  const title = known?.run ? `${headline(known.run)} · ${known.run.model} · quantd` : 'quantd';
  useEffect(() => {
    document.title = title;
  }, [title]);
  return (
    <>
      <header>
        <h1>quantd{overview && <span> on {overview.name}</span>}</h1>
        {known?.from !== undefined && <p>Run and machines as {known.from} sees them</p>}
      </header>
      {isLost && <Lost />}
      {/* Hidden, not removed: an invite that it shows is still there afterwards. */}
      <main hidden={isLost}>{overview && <Sections overview={overview} />}</main>
    </>
  );
}

function Sections({ overview }: { overview: Overview }) {
  const { run, runs, from, trouble } = overview;
  const own = from === undefined ? runs.find((one) => one.run === run?.run) : undefined;
  const others = runs.filter((one) => one !== own);
  return (
    <>
      {trouble && <Fault fault={trouble} />}
      {run ? <Run run={run} own={own} /> : <NoRun overview={overview} />}
      <div class="columns">
        <Machines overview={overview} />
        {run && run.outputs.length + run.tensors.length > 0 && (
          <div>
            <Files run={run} />
            {run.tensors.length > 0 && <Tensors rows={run.tensors} />}
          </div>
        )}
      </div>
      {others.length > 0 && <PastRuns runs={others} />}
    </>
  );
}

function Lost() {
  return (
    <section class="run trouble" role="alert">
      <p class="headline">The daemon does not answer</p>
      <p>
        It is too busy or has stopped, or this machine has left its cluster. If this page does not
        come back by itself, <code>quantd dashboard</code> opens a new one.
      </p>
    </section>
  );
}

render(<Page />, document.body);
