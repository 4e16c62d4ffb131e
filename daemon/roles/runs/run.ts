/**
 * The stages of a run, from its source to its scored files. A release calls the same ones.
 *
 *   open the source ──▶ resolve the request ──▶ calibrate ──▶ choose types ──▶ quantize ──▶ score
 *
 * Method 3 chooses the types before it calibrates.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import { doneEvent } from '../shared/progress.ts';
import { adviseGrid } from './advice/grid-advice.ts';
import { adviseMatrix } from './advice/matrix-advice.ts';
import { calibrate } from './calibrate.ts';
import { keepEarlierResults } from './compat-version.ts';
import { reportPlan } from './estimate.ts';
import { forecast } from './forecast.ts';
import { makeImatrix } from './make-imatrix.ts';
import { openRun, type Run } from './open-run.ts';
import { findDestination } from './output-paths.ts';
import { planBlocks } from './plan-blocks.ts';
import { preflight } from './preflight.ts';
import { quantize, type RunResult } from './quantize.ts';
import { recommend, scoreOutputs } from './recommend.ts';
import type { RunPorts } from './run-ports.ts';
import { chooseTypes } from './search/search-mixes.ts';
import { chooseTypesFirst } from './search/short-pass.ts';
import { checkRequest, selectCommand } from './select-outputs.ts';
import { readHeaders, withSession } from './session.ts';

/**
 * Executes the request; resolves when every output is sealed.
 * @throws FaultError if the run cannot finish; the same request resumes unfinished outputs
 */
export async function runCommand(
  command: ModelRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  if (command.kind === 'imatrix') return await makeImatrix(command, ports, report, drain);
  const { request } = await checkRequest(command, ports);
  await withSession(request, { ports, report, drain }, async (session) => {
    const headers = await readHeaders(session);
    const destination = findDestination(request, headers, session.source, ports);
    const described = await keepEarlierResults(session, command, headers, destination);
    const run = await openRun(
      session,
      await selectCommand(session, command, described, destination),
    );
    if (request.kind === 'quantize' && request.dryRun) return await reportPlan(run);
    const result = await makeOutputs(run);
    if (command.kind === 'quantize' && command.best)
      recommend(run, result, await scoreOutputs(run, result), command.sizes);
    await finishRun(run, result);
  });
}

/** @param onPlanned called before the first block of a final output is written */
export async function makeOutputs(run: Run, onPlanned?: () => Promise<void>): Promise<RunResult> {
  await preflight(run);
  if (run.spec.searchesFirst) await forecast(run, run.spec.passes);
  const known = await chooseTypesFirst(run);
  const imatrix = await calibrate(run, known);
  await forecast(run, { ...run.spec.passes, calibration: undefined });
  const outputs = await chooseTypes(run, known, imatrix.importance);
  const blocks = await planBlocks(run, outputs, imatrix);
  await onPlanned?.();
  const files = await quantize(run, blocks, imatrix);
  return { imatrix, blocks, files };
}

/** Once the outputs are sealed and scored, nothing that would resume the run is needed again. */
export async function finishRun(run: Run, { imatrix, blocks, files }: RunResult): Promise<void> {
  const { spec, source, homes, windows, head, ports, report, startMs } = run;
  const { request } = spec;
  await adviseMatrix(run, blocks.outputs);
  await adviseGrid(run, blocks.outputs);
  await homes.end(true);
  await imatrix.measured?.forget();
  await imatrix.moments?.forget(request.kind === 'quantize' && request.keepMoments === true);
  await windows.drop();
  await source.remote?.forget(false);
  const { unitsMade, peers } = files;
  report({
    ...doneEvent(ports.clock, startMs),
    sourceBytes: blocks.plan.sourceBytes,
    sourceBytesRead: peers.reduce((sum, peer) => sum + peer.sourceBytes, 0),
    unitsMade,
    peers,
    outputs: blocks.outputs.length + (head ? 1 : 0),
  });
}
