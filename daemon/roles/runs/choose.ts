/**
 * Answers `quantd choose`: the types that fit a memory, and how long the quick and the best file take.
 *
 *   headers of the source, read once ──▶ chooseType ──▶ a rough estimate of each command ──▶ ChoiceReport
 */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import type { Notify } from '../../../proto/events/notices.ts';
import { exitCodes, FaultError, isOneOf } from '../../../proto/fault.ts';
import { remedies } from '../../../proto/remedy.ts';
import type { ChoiceReport, ChosenType, CompleteChoice } from '../../../proto/reports/choice.ts';
import { canImprove, listJobs } from '../../../proto/reports/choice-options.ts';
import type { ChooseRequest } from '../../../proto/requests/recipe-requests.ts';
import {
  calibrationRequest,
  type MemoryLimit,
  type MixSize,
  type QuantizeRequest,
  quantizeRequest,
} from '../../../proto/requests/requests.ts';
import { chooseType } from '../../core/advice/choose-type.ts';
import { excerptChunks } from '../../core/calibration/excerpts.ts';
import { vocabularyOf } from '../../core/calibration/vocabulary.ts';
import { estimateFaults } from '../../core/estimate/fit.ts';
import { ggufModelFaults } from '../../core/models/gguf-faults.ts';
import { once } from '../../util/once.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { isTextOnly, withEncoders, withGivenMmproj } from '../inputs/open-encoders.ts';
import { withBetterSources } from './advice/better-sources.ts';
import { estimate, planExpected } from './estimate.ts';
import { expectImportance } from './imatrix/run-imatrix.ts';
import { openRun, type Run } from './open-run.ts';
import { findDestination } from './output-paths.ts';
import type { RunPorts } from './run-ports.ts';
import { type Selection, selectCommand } from './select-outputs.ts';
import { type Session, withSession } from './session.ts';

const DEFAULT_TEXT = { default: true, recognize: true } as const;
const DRIVE_FAULTS = [estimateFaults.outputs, estimateFaults.dataDirectory];
const UNTIMED = { seconds: undefined };
// A run takes about this long to tokenize the default text. Its other times depend only on the number of chunks.
const TOKENIZING_MS = 500;

/**
 * @param notify is told when a wait for the hub starts and ends
 * @throws FaultError if the source cannot be read or quantized
 */
export async function choose(
  request: ChooseRequest,
  own: RunPorts,
  notify: Notify,
  drain: AbortSignal,
): Promise<CompleteChoice> {
  const onWait: Notify = (text, kind) => {
    if (kind === 'outage' || kind === 'recovery') notify(text, kind);
  };
  const openSource: RunPorts['openSource'] = (name, options) =>
    own.openSource(name, { signal: drain, ...options, notify: onWait });
  const ports = { ...own, openSource };
  try {
    return await answer(request, ports, drain);
  } catch (error) {
    throw await withBetterSources(error, request, ports, drain);
  }
}

async function answer(
  { scoreChunks, skipsTimes, ...asked }: ChooseRequest,
  ports: RunPorts,
  drain: AbortSignal,
): Promise<CompleteChoice> {
  const { source, base, workingDirectory, hub, out = source, ...memory } = asked;
  const common = { kind: 'quantize', source, base, workingDirectory, hub, out, dryRun: true };
  const requestWith = (fields: Partial<Record<keyof QuantizeRequest, unknown>>): QuantizeRequest =>
    quantizeRequest.parse({ ...common, ...fields });
  const calibrated = requestWith({
    types: ['Q4_K_M'],
    calibration: DEFAULT_TEXT,
    allowRequantize: true,
  });
  const context = { ports: { ...ports, movedWork: 'nothing' }, report: () => {}, drain } as const;
  return await withSession(calibrated, context, async (session) => {
    try {
      const described = await describeModel(session);
      const select = (request: QuantizeRequest): Promise<Selection> => {
        const destination = findDestination(request, ports);
        return selectCommand({ ...session, request }, request, described, destination);
      };
      const importance = await unlessRefused(
        select(calibrated).then(({ outputs }) =>
          expectImportance(outputs.request, undefined, described, ports),
        ),
      );
      const { named, remote } = session.source;
      // A file on a hub cannot be run before a run has copied it.
      const sourceFile = named !== undefined && remote === undefined ? source : undefined;
      const withMmproj = { ...calibrated, mmproj: 'auto' } as const;
      const whole = await withEncoders(described, withMmproj, session.source, drain);
      const report = chooseType({ ...whole, memory, importance, sourceFile });
      const shortages = new Set<string>();
      const complete = (timed: ChoiceReport): CompleteChoice => ({
        ...timed,
        notices: [...timed.notices, ...shortages],
        jobs: listJobs(timed, memory.context, remote !== undefined),
        encoders: encodersOf(whole),
      });
      const calibration = calibrationRequest.parse(DEFAULT_TEXT);
      const checkTokenizer = once(async () => vocabularyOf(described.model));
      // Each command would read the headers again, and `plan` counts that too.
      const headersMs = ports.clock.now() - session.startMs;
      const time = async (request: QuantizeRequest, chunks: number) => {
        if (skipsTimes) return await select(request).then(() => UNTIMED);
        if (request.calibration) await checkTokenizer();
        const begunMs = ports.clock.now() - headersMs - (request.calibration ? TOKENIZING_MS : 0);
        const assumedChunks = request.calibration && chunks;
        const run = await openRun(session, await select(request), { assumedChunks });
        const { seconds, faults } = await estimateRoughly(run, begunMs);
        for (const text of listShortages(request, faults)) shortages.add(text);
        return { seconds: seconds ?? undefined };
      };
      const timeType = async (type: ChosenType): Promise<ChosenType> => {
        const fields = {
          types: [type.ftype],
          allowRequantize: report.reference !== undefined,
          ...(canImprove(report, type.ftype) && { calibration }),
        };
        const timed = await unlessRefused(time(requestWith(fields), report.quickChunks));
        return { ...type, seconds: timed?.seconds };
      };
      const timeMix = async (type: ChosenType, size: MixSize) => {
        if (!canImprove(report, type.ftype)) return undefined;
        const request = requestWith({ sizes: [size], best: true, calibration, scoreChunks });
        return await unlessRefused(time(request, excerptChunks(calibration.ctx)));
      };
      return complete(await addTimes(report, memory, { timeType, timeMix }));
    } finally {
      // Deletes what was downloaded.
      await session.source.remote?.forget(true);
    }
  });
}

interface Timers {
  timeType(type: ChosenType): Promise<ChosenType>;
  /** Undefined if the model allows no such mix. */
  timeMix(type: ChosenType, size: MixSize): Promise<ChoiceReport['mix']>;
}

/** Times each offered file once. */
async function addTimes(
  report: ChoiceReport,
  memory: MemoryLimit,
  { timeType, timeMix }: Timers,
): Promise<ChoiceReport> {
  const { recommended, onCard, gpu } = report;
  if (report.best === undefined) return report;
  const [best, mix] = [await timeType(report.best), await timeMix(report.best, memory)];
  if (recommended === undefined) return { ...report, best, mix };
  const timeOther = async (type: ChosenType) => (type.ftype === best.ftype ? best : timeType(type));
  const timed = {
    ...report,
    best,
    mix,
    recommended: await timeOther(recommended),
    recommendedMix: await timeMix(recommended, { type: recommended.ftype }),
  };
  if (onCard === undefined) return timed;
  const card = { ...memory, ramBytes: undefined };
  const onCardMix = gpu?.ramBytes === undefined ? mix : await timeMix(onCard, card);
  return { ...timed, onCard: await timeOther(onCard), onCardMix };
}

function encodersOf(whole: DescribedSource): CompleteChoice['encoders'] {
  if (whole.encoders ?? whole.givenMmproj) return 'kept';
  return isTextOnly(whole) ? 'dropped' : undefined;
}

async function describeModel({ source, request, ports, drain }: Session): Promise<DescribedSource> {
  const described = await describeSource(source, request, { ...ports, skipsWeights: true }, drain);
  if (described.model.shape.architecture !== 'clip')
    return await withGivenMmproj(described, source, drain);
  throw new FaultError(ggufModelFaults.noModel, {
    file: source.named,
    why: 'it is an mmproj file, which has only the encoders of a model',
    remedies: [remedies.model],
  });
}

function listShortages({ best, types }: QuantizeRequest, faults: RunEstimate['faults']): string[] {
  return faults
    .filter((fault) => isOneOf(fault, DRIVE_FAULTS))
    .map(({ why }) => `there is no space to make ${best ? 'the best file' : types.join()}: ${why}`);
}

/** As a plan estimates it, but with one task for each tensor: the largest models would have a million. */
async function estimateRoughly(run: Run, begunMs: number): Promise<RunEstimate> {
  const planned = await planExpected(run, { sketch: 'tensors' });
  return await estimate(run, planned, begunMs);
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
