/**
 * Answers `quantd choose`: the types that fit a memory, and how long the quick and the best file take.
 *
 *   headers of the source, read once ──▶ chooseType ──▶ a rough estimate of each command ──▶ ChoiceReport
 */

import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { ChoiceReport } from '../../../proto/reports/choice.ts';
import type { ChooseRequest } from '../../../proto/requests/recipe-requests.ts';
import {
  calibrationRequest,
  type QuantizeRequest,
  quantizeRequest,
} from '../../../proto/requests/requests.ts';
import { chooseType } from '../../core/advice/choose-type.ts';
import { excerptChunks } from '../../core/calibration/excerpts.ts';
import { uncut } from '../../core/models/row-groups.ts';
import { bestMethod, methodSpec } from '../../core/recipe/methods.ts';
import { once } from '../../util/once.ts';
import { describeSource } from '../inputs/describe-source.ts';
import { type OpenedCalibration, openCalibration } from '../inputs/open-calibration.ts';
import { estimate, planExpected } from './estimate.ts';
import { expectImportance } from './imatrix/run-imatrix.ts';
import { openRun, type Run } from './open-run.ts';
import { findDestination } from './output-paths.ts';
import type { RunPorts } from './run-ports.ts';
import { type Selection, selectCommand } from './select-outputs.ts';
import { withSession } from './session.ts';

const DEFAULT_TEXT = { default: true, mixed: true, recognize: true } as const;

/** @throws FaultError if the source cannot be read or quantized */
export async function choose(
  { source, base, workingDirectory, hub, out = source, scoreChunks, ...memory }: ChooseRequest,
  ports: RunPorts,
  drain: AbortSignal,
): Promise<ChoiceReport> {
  const requestWith = (fields: Partial<Record<keyof QuantizeRequest, unknown>>): QuantizeRequest =>
    quantizeRequest.parse({
      kind: 'quantize',
      source,
      base,
      workingDirectory,
      hub,
      out,
      dryRun: true,
      ...fields,
    });
  const calibrated = requestWith({ types: ['Q4_K_M'], calibration: DEFAULT_TEXT });
  return await withSession(calibrated, { ports, report: () => {}, drain }, async (session) => {
    try {
      const headers = { ...ports, skipsWeights: true };
      const described = await describeSource(session.source, calibrated, headers, drain);
      const select = (request: QuantizeRequest): Promise<Selection> => {
        const destination = findDestination(request, described, session.source, ports);
        return selectCommand({ ...session, request }, request, described, destination);
      };
      const importance = await unlessRefused(
        select(calibrated).then(({ outputs }) =>
          expectImportance(outputs.request, undefined, described, ports),
        ),
      );
      const report = chooseType({ ...described, memory, importance });
      if (report.best === undefined) return report;
      // Q8_0 does not use an imatrix, and no mix would be better.
      const isImproved = report.isCalibrated && report.best.ftype !== 'Q8_0';
      const calibration = isImproved ? calibrationRequest.parse(DEFAULT_TEXT) : undefined;
      const readText = once(
        async () =>
          calibration &&
          (await openCalibration(calibration, described.model, ports, { signal: drain })),
      );
      // Either command would read the headers and the text again, and `plan` counts that too.
      const measureReading = once(async () => {
        await readText();
        return ports.clock.now() - session.startMs;
      });
      const time = async (request: QuantizeRequest, chunks: number | undefined) => {
        const readingMs = await measureReading();
        const begunMs = ports.clock.now() - readingMs;
        const text = firstChunks(await readText(), chunks);
        const run = await openRun(session, await select(request), { text });
        return { seconds: await estimateSeconds(run, begunMs) };
      };
      const quick = await unlessRefused(
        time(requestWith({ types: [report.best.ftype], calibration }), report.quickChunks),
      );
      const best = requestWith({ sizes: [memory], best: true, calibration, scoreChunks });
      const { excerptTokens } = methodSpec(bestMethod(described.corrections)).calibration;
      const chunks = calibration && excerptChunks(calibration.ctx, excerptTokens);
      const mix = calibration && (await unlessRefused(time(best, chunks)));
      return { ...report, best: { ...report.best, seconds: quick?.seconds }, mix };
    } finally {
      // Deletes what was downloaded.
      await session.source.remote?.forget(true);
    }
  });
}

/** A time depends only on the number of chunks, so the text is read once for both commands. */
function firstChunks(
  text: OpenedCalibration | undefined,
  count: number | undefined,
): OpenedCalibration | undefined {
  if (text === undefined) return undefined;
  const chunks = text.calibration.chunks.slice(0, count);
  return { ...text, calibration: { ...text.calibration, chunks } };
}

/** As a plan estimates it, but with one task for each tensor: the largest models would have a million. */
async function estimateSeconds(run: Run, begunMs: number): Promise<number | undefined> {
  const planned = await planExpected(run, { cut: uncut });
  return (await estimate(run, planned, begunMs)).seconds ?? undefined;
}

/** Undefined if this model does not allow the command; a fault of the network is still reported. */
async function unlessRefused<Result>(work: Promise<Result>): Promise<Result | undefined> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof FaultError && error.kind.exit !== exitCodes.network) return undefined;
    throw error;
  }
}
