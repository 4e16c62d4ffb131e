/**
 * Counts what a run keeps on this machine's disks besides its outputs, and decides whether its source is streamed.
 *
 *   outputs + the whole source + all sums ──▶ do they fit? ──no──▶ a few files + the sums of one layer ──▶ Streaming
 */

import { streamText } from '../../../proto/events/estimate.ts';
import { FaultError } from '../../../proto/fault.ts';
import { missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
import { sizeText } from '../../core/estimate/size-text.ts';
import { gramBytes } from '../../core/importance/gram.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import { FINALISTS_MAX, searchTokens } from '../../core/mix/probes.ts';
import { forwardOf, tensorsOf } from '../../core/models/families.ts';
import { headOptionsOf, measuredModel } from '../../core/models/forward/measured-model.ts';
import { weightBytes } from '../../core/plan/layer-source.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import {
  peakBytes,
  type StreamedModel,
  type StreamStep,
  streamSteps,
} from '../../core/plan/stream-steps.ts';
import { whyNotScored } from '../../core/score/comparable.ts';
import { once } from '../../util/once.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import { measuringSpace } from '../measure/measure.ts';
import { stateBytes } from '../measure/stage-io.ts';
import { isWorking } from '../shared/offers.ts';
import { Progress } from '../shared/progress.ts';
import { CheckedFiles } from '../stream/checked-files.ts';
import { pagedSumsBytes } from '../stream/paged-sums.ts';
import { SourceStream } from '../stream/source-stream.ts';
import { Streaming } from '../stream/streaming.ts';
import {
  diskOf,
  isLeft,
  isScored,
  isSearched,
  mixesOf,
  outputsPart,
  requireSpace,
  sourceParts,
} from './preflight.ts';
import type { Run } from './run-ports.ts';

// Until the texts are read. The sums of an ordinary measurement do not grow beyond this many chunks.
const CHUNKS_ASSUMED = 128;
const SCORED_TOKENS = 512;
// More than a search has.
const PROBES_ASSUMED = 18;
// The first file of a stream's state.
const PREFETCHES = 'prefetches';

const total = (parts: readonly { readonly bytes: number }[]): number =>
  parts.reduce((sum, { bytes }) => sum + bytes, 0);

/** The sizes of what the passes of a run store; all are 0 if it has none. */
function passBytes(run: Run, chunks?: number) {
  const { request, ports } = run;
  const model = modelOf(run);
  const sizes = { sums: 0, streamedSums: 0, matrix: 0, reference: 0, activations: 0 };
  if (model === undefined || request.kind !== 'quantize') return sizes;
  const { forward } = model;
  const { calibration, scoreChunks = 0, sizes: mixes = [] } = request;
  const scored = isScored(run) ? scoreChunks * SCORED_TOKENS : 0;
  const { probes, finalists } = searchTokens(PROBES_ASSUMED);
  // The most that are on their way through the layers in one download.
  let tokens = Math.max(scored, mixes.length > 0 ? probes + mixes.length * finalists : 0);
  if (calibration !== undefined) {
    const measured = measuredModel(forward, calibration.ctx, headOptionsOf(calibration, forward));
    const count = chunks ?? calibration.chunks ?? CHUNKS_ASSUMED;
    const space = measuringSpace(measured, count, ports.network()?.peers().length ?? 0);
    const gram = Math.max(...measured.statistics.map(gramBytes));
    sizes.streamedSums = measured.statistics.reduce((sum, layer) => sum + gramOffset(layer), gram);
    sizes.matrix = space.matrixBytes;
    // The matrix is paged out beside them.
    sizes.sums = space.sumsBytes + sizes.matrix;
    sizes.streamedSums += sizes.matrix + 2 * pagedSumsBytes(measured, ports.offer.memoryBytes);
    tokens += count * calibration.ctx;
  }
  // Those before a step, and those after it.
  sizes.activations =
    2 * Math.max(...forward.boundaries.map((cut) => stateBytes(cut ?? [], tokens)));
  if (scored > 0 || mixes.length > 0) {
    const tensors = new Map(model.tensors.map((tensor) => [tensor.name, tensor]));
    const head = weightBytes(forward.head.weights, tensors);
    sizes.reference = head + stateBytes(forward.head.reads, scored / 2);
  }
  return sizes;
}

/** Undefined if no pass runs through the source. */
function modelOf(run: Run): StreamedModel | undefined {
  const { request, described } = run;
  if (request.kind !== 'quantize' || described.measured === undefined) return undefined;
  const isMeasured = request.calibration !== undefined || isSearched(request);
  if (!isMeasured && (!isScored(run) || whyNotScored(described.whole) !== undefined))
    return undefined;
  try {
    const checkpoint = described.measured();
    return {
      forward: forwardOf(checkpoint),
      tensors: [...tensorsOf(checkpoint), ...described.whole.tensors],
    };
  } catch (error) {
    // The pass will report it.
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

/**
 * What a run that is not streamed stores besides its source and its outputs.
 * @param mixes the outputs that a search finds
 */
export async function workParts(
  run: Run,
  mixes: readonly OutputPlan[],
  chunks?: number,
): Promise<WrittenPart[]> {
  const { place, ports } = run;
  const [data, out] = [await diskOf(ports.dataDirectory, ports), await diskOf(place, ports)];
  const { sums, matrix, reference } = passBytes(run, chunks);
  const sizes = sizesOf(mixes);
  // They are deleted before the mixes are written.
  const finalists =
    FINALISTS_MAX * Math.max(0, ...sizes) - (isLeft(run) ? 0 : total(filesOf(mixes)));
  return [
    { name: 'sums', bytes: sums + reference, disk: data },
    { name: 'matrix', bytes: matrix, disk: out },
    { name: 'finalists', bytes: Math.max(0, finalists), disk: out },
  ];
}

const filesOf = (outputs: readonly OutputPlan[]) =>
  outputs.map(({ layout }) => ({ bytes: layout.fileBytes }));

/** The size of each output, with all its parts. */
function sizesOf(outputs: readonly OutputPlan[]): number[] {
  const names = [...new Set(outputs.map(({ name }) => name))];
  return names.map((name) => total(filesOf(outputs.filter((output) => output.name === name))));
}

/** Why a run has to have its whole source; undefined if it can be streamed. */
function whyNotStreamed({ request, source, ports }: Run): string | undefined {
  if (source.remote === undefined) return 'it is not on a hub';
  if (ports.offer.bytesPerSecond === 0) return 'this machine has no worker threads';
  if (request.keepSource) return '--keep-source keeps all of it';
  if (request.kind !== 'quantize') return undefined;
  if (request.keepMoments) return '--keep-moments keeps the Gram matrices of all layers';
  const isAdaptive = request.calibration?.minExpertTokens !== undefined;
  return isAdaptive ? '--min-expert-tokens would download it again for every 16 chunks' : undefined;
}

/**
 * Streams a source if that was asked for, if this run has begun that way, or if it needs less of a disk that is too
 * small. @param importance may be blank
 */
export async function openStreaming(
  run: Run,
  importance: Importance | undefined,
  chunks?: number,
): Promise<Streaming | undefined> {
  const { request, source, described, place, ports, report, drain } = run;
  const { remote } = source;
  const isAsked = request.kind === 'quantize' && request.stream === true;
  const why = whyNotStreamed(run);
  if (why && isAsked) report({ type: 'notice', text: `the source is not streamed: ${why}` });
  if (why || remote === undefined) return undefined;
  const state = await CheckedFiles.open([remote.repository, remote.commit, place], ports);
  const isResumed = state.has(PREFETCHES);
  const files = wantedFiles(modelRead(described), described.files);
  const missing = await remote.missingBytes(files.map(({ file }) => file));
  const mixes = mixesOf(run, importance);
  const outputs = [...run.outputsWith(importance), ...mixes];
  const bytesMax =
    isAsked || isResumed ? Infinity : await bytesToBeat(run, outputs, mixes, missing);
  if (bytesMax === 0) return undefined;

  const steps = streamSteps(modelRead(described).tensors, modelOf(run));
  const partsWith = await streamedParts(run, { steps, mixes, missing, chunks });
  if (total(partsWith(false)) >= bytesMax) return undefined;
  // Outputs that stay on their machines take whatever space this one has left.
  const hasSpace =
    !isLeft(run) && !missingSpace([await outputsPart(run, outputs), ...partsWith(true)]);
  const prefetches = await state.readJson(PREFETCHES, hasSpace);
  const parts = partsWith(prefetches);
  const out = await diskOf(place, ports);
  const progress = new Progress(ports.clock, report);
  // A search needs its probes, then its finalists, before any block of a mix can be made.
  const summary = { downloads: isSearched(request) ? 3 : 1, sourceBytes: parts[0]?.bytes ?? 0 };
  const start = once(async () => {
    // What a resumed stream has stored is no longer free, and must not count twice.
    if (!isResumed) requireSpace([await outputsPart(run, outputs), ...parts]);
    report({ type: 'notice', text: streamText(summary, sizeText) });
    await state.writeJson(PREFETCHES, prefetches);
  });
  return new Streaming({
    ...{ files: state, parts, source, sha256: ports.sha256 },
    stream: new SourceStream({ remote, steps, files, prefetches, progress, drain, start }),
    summary,
    workBytes: total(parts.filter(({ disk }) => disk?.id === out?.id)),
  });
}

/** What an ordinary run stores besides its outputs; 0 if the disks have space for that. */
async function bytesToBeat(
  run: Run,
  outputs: readonly OutputPlan[],
  mixes: readonly OutputPlan[],
  missing: number,
): Promise<number> {
  if (missing === 0) return 0;
  const parts = [...(await workParts(run, mixes)), ...(await sourceParts(run, run.ports))];
  const isFitting = await fits(run, [await outputsPart(run, outputs), ...parts], outputs, missing);
  return isFitting ? 0 : total(parts) + (await apartBytes(run, missing));
}

interface Streamed {
  readonly steps: readonly StreamStep[];
  readonly mixes: readonly OutputPlan[];
  /** Bytes of the source that are not on the disk. */
  readonly missing: number;
  readonly chunks: number | undefined;
}

/** What a stream stores besides its outputs, its files of the source first. */
async function streamedParts(
  run: Run,
  { steps, mixes, missing, chunks }: Streamed,
): Promise<(prefetches: boolean) => WrittenPart[]> {
  const { described, place, ports } = run;
  const [data, out] = [await diskOf(ports.dataDirectory, ports), await diskOf(place, ports)];
  const { streamedSums, matrix, reference, activations } = passBytes(run, chunks);
  const sourceWith = (ahead: number): number => peakBytes(steps, described.files, ahead);
  // Finalists are made one step at a time.
  const finalists =
    (FINALISTS_MAX * total(filesOf(mixes)) * sourceWith(0)) / total(described.files);
  return (prefetches) => [
    { name: 'SOURCE', bytes: Math.min(missing, sourceWith(Number(prefetches))), disk: data },
    { name: 'sums', bytes: streamedSums + reference + activations, disk: data },
    { name: 'matrix', bytes: matrix, disk: out },
    { name: 'finalists', bytes: Math.ceil(finalists), disk: out },
  ];
}

/** The size of the source if the machines download their own parts; it is then no part of `sourceParts`. */
async function apartBytes(run: Run, missing: number): Promise<number> {
  return (await sourceParts(run, run.ports)).length === 0 ? missing : 0;
}

/** Whether the disks have space for an ordinary run, once the cache of other sources is emptied. */
async function fits(
  run: Run,
  parts: readonly WrittenPart[],
  outputs: readonly OutputPlan[],
  missing: number,
): Promise<boolean> {
  const { source, ports } = run;
  const data = await diskOf(ports.dataDirectory, ports);
  const workers = ports.network()?.peers().filter(isWorking) ?? [];
  const offered = workers.reduce((sum, { hello }) => sum + hello.diskBytes, 0);
  const apart = await apartBytes(run, missing);
  const spread = isLeft(run) ? total(filesOf(outputs)) : 0;
  // This machine gets an even share of the source, and whatever the others have no space for.
  const rest = Math.max(apart / (1 + workers.length), apart + spread - offered);
  const cached = (await source.remote?.cachedBytes()) ?? 0;
  const all = [...parts, { name: 'SOURCE', bytes: rest, disk: data }].map(({ disk, ...part }) => {
    return {
      ...part,
      disk: disk && disk.id === data?.id ? { ...disk, freeBytes: disk.freeBytes + cached } : disk,
    };
  });
  return missingSpace(all) === undefined;
}
