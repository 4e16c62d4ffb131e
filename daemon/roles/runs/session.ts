/** Keeps the source and the machines of a run open, and restarts the run if a machine has miscomputed its layers or lost their results. */

import type { OutputsRequest } from '../../core/run/outputs.ts';
import type { Source } from '../../ports/index.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { reportRepository } from '../inputs/fetch-source.ts';
import { Homes } from '../pass/homes.ts';
import { Progress } from '../shared/progress.ts';
import { Provenance, Restart } from '../shared/provenance.ts';
import type { Execution, RunContext, RunPorts } from './run-ports.ts';

export interface Session extends RunContext {
  /** The request includes its recipe, but nothing that depends on the model. */
  readonly request: OutputsRequest;
  readonly ports: RunPorts;
  readonly source: Source;
  readonly homes: Homes;
  readonly execution: Execution;
  readonly startMs: number;
  /** Aborts with `drain`, and before the source is closed. */
  readonly closing: AbortSignal;
}

export type SessionContext = Pick<Session, 'ports' | 'report' | 'drain'> &
  Partial<Pick<Session, 'execution'>>;

/** If `use` does not finish the run, the machines keep what the same request needs. */
export async function withSession<Result>(
  request: OutputsRequest,
  { ports, report, drain, execution = 'local' }: SessionContext,
  use: (session: Session) => Promise<Result>,
): Promise<Result> {
  const [startMs, progress] = [ports.clock.now(), new Progress(ports.clock, report)];
  const headersOnly = execution === 'delegated' && { dryRun: true, isLongLived: true };
  const source = await ports.openSource(request.source, {
    ...request,
    ...headersOnly,
    signal: drain,
  });
  const provenance = new Provenance();
  const closed = new AbortController();
  try {
    for (;;) {
      const homes = new Homes({ ...ports, network: ports.network() }, report, provenance);
      const session = {
        request,
        ports,
        report,
        drain,
        source,
        progress,
        homes,
        execution,
        startMs,
        closing: AbortSignal.any([drain, closed.signal]),
      };
      const outcome = await attempt(homes, () => use(session));
      if (outcome.kind === 'done') return outcome.result;
      report({ type: 'notice', text: outcome.reason });
    }
  } finally {
    closed.abort();
    await source.close();
  }
}

type Outcome<Result> =
  | { readonly kind: 'done'; readonly result: Result }
  | { readonly kind: 'restart'; readonly reason: string };

/** Runs the stages once. Before a restart, it deletes the results of tainted passes. */
async function attempt<Result>(
  homes: Homes,
  runStages: () => Promise<Result>,
): Promise<Outcome<Result>> {
  try {
    return { kind: 'done', result: await runStages() };
  } catch (error) {
    if (error instanceof Restart) return { kind: 'restart', reason: error.message };
    throw error;
  } finally {
    await homes.end(homes.provenance.hasTaintedPasses);
    await homes.provenance.discardTaintedPasses();
  }
}

export async function readHeaders(session: Session): Promise<DescribedSource> {
  const { request, source, ports, report, progress, drain } = session;
  const described = await describeSource(source, request, { ...ports, progress }, drain);
  reportRepository(source, report);
  return described;
}
