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
import { uncut } from '../../core/models/row-groups.ts';
import { planRun } from '../../core/plan/plan.ts';
import { once } from '../../util/once.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { plannedGram } from '../measure/measure-source.ts';
import { openStreaming } from './disk-use.ts';
import { estimate } from './estimate.ts';
import { placesOf } from './output-paths.ts';
import { type BegunRun, type OpenedRun, openCommand, planRequest, withSource } from './run.ts';
import { blankImportance } from './run-importance.ts';
import type { RunPorts } from './run-ports.ts';
import { searchMixes } from './search-mixes.ts';

const DEFAULT_TEXT = { default: true, mixed: true, recognize: true } as const;

/** @throws FaultError if the source cannot be read or quantized */
export async function choose(
  { source, base, hub, out = source, scoreChunks, ...memory }: ChooseRequest,
  ports: RunPorts,
  drain: AbortSignal,
): Promise<ChoiceReport> {
  const requestWith = (fields: Partial<Record<keyof QuantizeRequest, unknown>>): QuantizeRequest =>
    quantizeRequest.parse({ kind: 'quantize', source, base, hub, out, dryRun: true, ...fields });
  const calibrated = requestWith({ types: ['Q4_K_M'], calibration: DEFAULT_TEXT });
  return await withSource(
    { request: calibrated, ports, report: () => {}, drain },
    async (begun) => {
      try {
        const headers = { ...ports, skipsWeights: true };
        const described = await describeSource(begun.source, calibrated, headers, drain);
        const open = (request: QuantizeRequest) => openAs(request, begun, described);
        const importance = await unlessRefused(open(calibrated).then(blankImportance));
        const report = chooseType({ ...memory, ...described, importance });
        if (report.best === undefined) return report;
        const countChunks = once(async () => {
          const text = calibrationRequest.parse(DEFAULT_TEXT);
          const opened = await openCalibration(text, described.model, ports, { signal: drain });
          return opened.calibration.chunks.length;
        });
        const secondsOf = async (request: QuantizeRequest) => ({
          seconds: await estimateSeconds(await open(request), countChunks),
        });
        // Q8_0 does not use an imatrix, and no mix would be better.
        const isImproved = report.isCalibrated && report.best.ftype !== 'Q8_0';
        const calibration = isImproved ? DEFAULT_TEXT : undefined;
        const quick = await unlessRefused(
          secondsOf(requestWith({ types: [report.best.ftype], calibration })),
        );
        const best = requestWith({ sizes: [memory], best: true, calibration, scoreChunks });
        const mix = isImproved ? await unlessRefused(secondsOf(best)) : undefined;
        return { ...report, best: { ...report.best, seconds: quick?.seconds }, mix };
      } finally {
        // Deletes what was downloaded.
        await begun.source.remote?.forget(true);
      }
    },
  );
}

/** As a dry run estimates it, but with one task for each tensor: the largest models would have a million. */
async function estimateSeconds(
  opened: OpenedRun,
  countChunks: () => Promise<number>,
): Promise<number | undefined> {
  const { request, described, ports } = opened;
  const text = request.kind === 'quantize' ? request.calibration : undefined;
  const calibration = text && { request: text, chunks: await countChunks() };
  const importance = await blankImportance(opened);
  const streaming = await openStreaming(opened, importance, calibration?.chunks);
  const run = opened.withMixes(await searchMixes(opened, importance));
  const outputs = run.outputsWith(importance);
  const wanted = planRequest(run, outputs, importance, text ? plannedGram(described, text) : []);
  // Scaling channels takes no time worth counting.
  const plan = planRun({ ...wanted, cut: uncut, channels: undefined });
  const planned = { ...run, request, streaming, outputs, plan, calibration };
  return (await estimate(planned, ports.clock.now())).seconds ?? undefined;
}

function openAs(request: QuantizeRequest, begun: BegunRun, described: DescribedSource) {
  const places = placesOf(request, described, begun.source, begun.ports);
  return openCommand({ ...begun, request }, request, described, places);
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
