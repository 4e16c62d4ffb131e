/**
 * Page: follows the overview of the daemon, and shows it.
 *
 *   `state`, each second ──▶ Overview ──▶ the run, its files, the machines, past runs
 */

import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Overview } from '../../proto/overview.ts';
import { headline } from '../overview-view.ts';
import { Fault } from './action.tsx';
import { Files, Tensors } from './files.tsx';
import { Machines } from './machines.tsx';
import { NoRun, PastRuns, Run } from './run.tsx';

// A daemon that is silent for so long may hang, and what the page shows is no longer true.
const SILENT_MS = 6000;

/** `lost` as soon as the overview may be out of date. */
function useOverview(): Overview | 'lost' | undefined {
  const [overview, setOverview] = useState<Overview | 'lost'>();
  useEffect(() => {
    let events: EventSource | undefined;
    let silence: number | undefined;
    const expect = (): void => {
      window.clearTimeout(silence);
      silence = window.setTimeout(() => {
        setOverview('lost');
        listen();
      }, SILENT_MS);
    };
    const listen = (): void => {
      events?.close();
      events = new EventSource('state');
      events.onerror = () => setOverview('lost');
      events.onmessage = ({ data }) => {
        expect();
        setOverview(JSON.parse(data) as Overview);
      };
      expect();
    };
    listen();
  }, []);
  return overview;
}

function Page() {
  const overview = useOverview();
  const known = typeof overview === 'object' ? overview : undefined;
  const title = known?.run ? `${headline(known.run)} · ${known.run.model} · quantd` : 'quantd';
  useEffect(() => {
    document.title = title;
  }, [title]);
  return (
    <>
      <header>
        <h1>quantd{known && <span> on {known.name}</span>}</h1>
        {known?.from !== undefined && <p>Run and machines as {known.from} sees them</p>}
      </header>
      <main>{known ? <Sections overview={known} /> : overview && <Lost />}</main>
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
        It has ended, or this machine has left its cluster. If this page does not come back by
        itself, <code>quantd dashboard</code> opens a new one.
      </p>
    </section>
  );
}

render(<Page />, document.body);
