/**
 * Runs one pass through files that have the same layers, and compares each with the reference.
 *
 *   files ──▶ a variant each ──▶ one pass, in which all chunks run through every file ──▶ numbers, peaks
 */

import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { Peaks } from '../../core/importance/overflow.ts';
import { type LayerPiece, sourceBytesOf } from '../../core/plan/layer-source.ts';
import { ALL_LAYERS, shareTensors } from '../../core/run/windows.ts';
import { OF_SOURCE } from '../../core/score/passes.ts';
import { decodePeaks } from '../../core/score/peaks.ts';
import type { Source, WeightPiece } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { openSums, type PassedModel, type Prepared } from '../pass/prepare-measure.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { mapPiece, mapStored } from '../shared/mapped-weights.ts';
import type { SumsStore } from '../sums/sums-store.ts';
import { runTask, runTasks } from '../windows/sweep.ts';
import { singleWindow } from '../windows/windows.ts';
import {
  createScoringTask,
  isListed,
  listsOf,
  type ModelInfo,
  type Scored,
  type Scoring,
  type ScoringPass,
} from './pass.ts';
import type { Reference } from './reference.ts';

export interface ComparedFile {
  readonly scored: Scored;
  readonly described: ModelInfo['described'];
  readonly prepared: Prepared;
}

// A worker has the weights of the file that it runs, and of the next.
const FILES_AT_A_TIME = 2;
// A lease can name no more.
const VARIANTS_MAX = 1024;
const PARTS_MAX = 256;

/** The outputs of a run share passes, so that the machines do not wait for each other after every file. */
export function inPasses<File extends ComparedFile>(files: readonly File[]): File[][] {
  const layersOf = ({ prepared: { model } }: File): string =>
    JSON.stringify(model.layers.map(({ reads, leaves, inputs }) => [reads, leaves, inputs]));
  const passes: File[][] = [];
  for (const file of files) {
    const last = passes.at(-1) ?? [];
    const [other] = last;
    const isAlike =
      other?.scored.outputIds && file.scored.outputIds && layersOf(other) === layersOf(file);
    if (isAlike && last.length < VARIANTS_MAX) last.push(file);
    else passes.push([file]);
  }
  return passes;
}

/** @param take gets the numbers of each chunk of a file; they are deleted when it has had all files */
export async function compare<File extends ComparedFile>(
  files: readonly File[],
  reference: Reference,
  scoring: Scoring,
  take: (file: File, numbers: readonly Float32Array[], peaks: Peaks) => Promise<void>,
): Promise<void> {
  const { calibration, ports, context } = scoring;
  const [first] = files.map(({ prepared }) => prepared);
  assert(first !== undefined, 'a pass has a file');
  const ids = files.map(({ prepared }) => prepared.id);
  const id = files.length === 1 ? first.id : runId(ports.sha256, ['comparisons', ...ids]);
  const run = runId(ports.sha256, [...first.fields, ...ids.slice(1)]);
  const sums = { ...first, id, files: await ports.measurements.open(id) };
  const store = await openSums(sums, ports);
  const bytes = files.map(({ prepared }) => sourceBytesOf(prepared.weights.flat()));
  context.homes.makeSpace(Math.min(FILES_AT_A_TIME, files.length) * Math.max(...bytes));
  const withAll = async (variants: readonly PassedModel[]): Promise<void> => {
    const file = files[variants.length];
    if (file === undefined) {
      const names = files.map(({ scored }) => scored.name);
      const fetching = { run, store, chains: undefined, isRunOn: () => false };
      const pass = { ...sums, ...fetching, names, variants, reference: reference.stateOf };
      return await buildAndRun(pass, files, scoring);
    }
    await file.scored.use(async (own) => {
      await fetchSource(own, file.described, context.progress, context.drain);
      await withAll([...variants, variantOf(file, own, { reference, run }, scoring)]);
      await own.checkUnchanged();
    }, true);
  };
  await withAll([]);
  const listOf = listsOf({ store, model: first.model });
  const stride = GROUP_CHUNKS * Math.ceil(calibration.chunks.length / GROUP_CHUNKS);
  for (const [at, file] of files.entries()) {
    const numbers: Float32Array[] = [];
    for (const chunk of calibration.chunks.keys()) numbers.push(await listOf(at * stride + chunk));
    const groups = groupSizes(numbers.length).map(
      (_, group) => (at * stride) / GROUP_CHUNKS + group,
    );
    await take(file, numbers, await readPeaks(file.prepared, store, groups));
  }
  await sums.files.drop();
}

async function buildAndRun(
  pass: ScoringPass,
  files: readonly ComparedFile[],
  scoring: Scoring,
): Promise<void> {
  const builds = new Set(files.flatMap(({ scored }) => scored.build ?? []));
  // Trials and outputs on other machines take space here, so only one window of them is stored.
  const windows = pass.variants.some(({ release }) => release)
    ? scoring.context.windows
    : singleWindow;
  const context = { ...scoring.context, windows };
  if (!scoring.overlapsBuilds) {
    const task = await createScoringTask(pass, { ...scoring, context });
    const building = [...builds].map((run) => ({
      needs: task.needs,
      tokens: 0,
      readsSource: true,
      run,
    }));
    // A window deletes its blocks when it ends, while the next one might still need some of them.
    const isSerial = shareTensors(windows.all);
    return await runTasks({ ...context, isSerial }, [...building, { ...task, readsSource: false }]);
  }
  if (isListed({ ...pass, calibration: scoring.calibration })) return;
  const built = Promise.all([...builds].map((build) => build(ALL_LAYERS, context.homes)));
  const variants = pass.variants.map((variant, at) =>
    files[at]?.scored.build ? { ...variant, built } : variant,
  );
  const running = createScoringTask({ ...pass, variants }, { ...scoring, context }).then((task) =>
    runTask(task, { window: ALL_LAYERS, homes: context.homes }),
  );
  // Both use the scratch file, which the caller deletes.
  await Promise.allSettled([built, running]);
  await Promise.all([built, running]);
}

/** The largest of all groups. */
async function readPeaks(
  { forward }: Prepared,
  store: SumsStore,
  groups: readonly number[],
): Promise<Peaks> {
  const tensors = new Map<string, { peak: number }>();
  for (const [layer, { statistics }] of forward.layers.entries()) {
    for (const group of groups.filter((each) => store.has(layer, each))) {
      for (const [name, peak] of decodePeaks(statistics, await store.ofGroup(layer, group))) {
        if (peak > (tensors.get(name)?.peak ?? 0)) tensors.set(name, { peak });
      }
    }
  }
  return { tensors };
}

function variantOf(
  { scored, prepared }: ComparedFile,
  own: Source,
  { reference, run }: { readonly reference: Reference; readonly run: string },
  { ports, context }: Scoring,
): PassedModel {
  const read: Source['read'] = (file, ...part) =>
    (file.startsWith(OF_SOURCE) ? reference : own).read(file, ...part);
  const copies = new Map<string, Promise<void>>();
  const copy = async (key: string, piece: LayerPiece): Promise<void> => {
    const bytes = new Uint8Array(piece.bytes);
    await own.read(piece.file, piece.offset, bytes, context.drain);
    await ports.store.put(run, key, bytes);
  };
  const locate = async (piece: LayerPiece): Promise<WeightPiece[]> => {
    const { file, rows } = piece;
    if (file.startsWith(OF_SOURCE)) return [reference.locate(piece)];
    if (scored.locate !== undefined) return await scored.locate(piece);
    const mapped = mapPiece(own, piece);
    if (mapped !== undefined) return [mapped];
    // The file is on another machine: this one stores what its own layers need.
    const key = fragmentKey(ports.sha256, piece);
    if (!copies.has(key)) copies.set(key, copy(key, piece));
    await copies.get(key);
    return [mapStored(ports.store, { run, key }, rows)];
  };
  const dropCopies = async (): Promise<void> => {
    copies.clear();
    await ports.store.drop(run);
  };
  const release = scored.locate ? scored.release : own.path ? undefined : dropCopies;
  const ids = [...prepared.fileDigests.keys()].flatMap((file) => scored.outputIds?.get(file) ?? []);
  const source = { read, checkUnchanged: () => own.checkUnchanged() };
  return { ...prepared, source, locate, release, outputs: ids.slice(0, PARTS_MAX) };
}
