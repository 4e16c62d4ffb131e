/**
 * Sets up the coordinator's machine to run layers itself.
 *
 *   source or fetched pieces ──▶ Stage;  tokens ──▶ InputEmbeddings
 */

import type { StageLease } from '../../../proto/peer/peer-messages.ts';
import type { WeightSource } from '../../core/plan/layer-source.ts';
import type { WeightPiece, Work } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { Semaphore } from '../../util/semaphore.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { guardMappedWeights, mapPiece } from '../shared/mapped-weights.ts';
import { BlobStore } from '../stage/blob-store.ts';
import { InputEmbeddings } from '../stage/input-embeddings.ts';
import { type PassInput, Stage, type Variant } from '../stage/stage.ts';
import { chunkOf, type MeasurePorts, type Measuring, type PassedModel } from './prepare-measure.ts';
import type { SumsOf } from './sums-intake.ts';

export interface OwnStage {
  readonly embedding: InputEmbeddings;
  readonly input: PassInput;
  readonly stage: Stage;
  readonly kept: BlobStore;
  readonly close: () => Promise<void>;
}

// Embeddings are a small part of the work. Beside a graphics card their projections are not, so it takes those too.
const EMBEDDING_THREADS = 1;

export function openOwnStage(of: Measuring, ports: MeasurePorts, processor: Semaphore): OwnStage {
  const { embedding, variantOf, close: closeWeights } = openOwnWeights(of, ports);
  const kept = new BlobStore({ ...ports, memoryBytes: ports.offer.memoryBytes });
  const stage = new Stage(
    { ...ports, kept, processor, memoryBytes: ports.offer.memoryBytes },
    { run: of.run, first: variantOf(), open: async ({ variant }) => variantOf(variant) },
  );
  const close = async (): Promise<void> => {
    await stage.unload();
    stage.close();
    closeWeights();
  };
  return { embedding, input: inputOf(of, embedding), stage, kept, close };
}

export async function runOwnLease(
  work: Work<StageLease>,
  { stage, embedding, input }: OwnStage,
  { window, paged }: Measuring,
  keep: (of: SumsOf, bytes: Uint8Array) => Promise<void>,
): Promise<void> {
  const turn = paged?.queueGroup();
  const keepSums = async (of: SumsOf, bytes: Uint8Array): Promise<void> => {
    await keep(of, bytes);
    if (of.layer === work.request.collect.at(-1)) turn?.end();
  };
  const atHand = {
    embedding,
    input,
    window,
    keepSums,
    pagedSums: paged?.allocate,
    turn: turn?.begun,
  };
  if (work.request.collect.length === 0) turn?.end();
  await stage.run(work, atHand).finally(turn?.end);
}

function inputOf({ window }: Measuring, embedding: InputEmbeddings): PassInput {
  if (window !== undefined && window.from > 0) {
    const read: PassInput['read'] = (chunk, into) =>
      window.awaitInput(chunk).then(() => window.readInput(chunk, into));
    return { boundary: window.from, read };
  }
  return {
    boundary: 0,
    read: (chunk, into) => embedding.readState(chunk, into),
  };
}

function openOwnWeights(of: Measuring, ports: MeasurePorts) {
  const { reference, forward, model, chains, calibration } = of;
  const embeddingKernels = guardMappedWeights(
    ports.openForward({ threads: EMBEDDING_THREADS, mayUseGpu: true }),
  );
  const locatePieces = (
    wanted: readonly WeightSource[],
    passed: PassedModel,
  ): Promise<WeightPiece[][]> =>
    chains === undefined ? placesOf(wanted, passed) : fetchedPlaces(wanted, chains);
  const all = [...calibration.chunks, ...calibration.reserve];
  const embedding = new InputEmbeddings({
    forward,
    model,
    reference: reference && ((chunk) => reference(chunkOf(of, chunk).chunk)),
    kernels: embeddingKernels,
    tokens: (chunk) => {
      const tokens = all[chunkOf(of, chunk).chunk];
      assert(tokens !== undefined, `the calibration has a chunk ${chunk}`);
      return tokens;
    },
    findEmbedding: (chunk) => {
      const passed = of.variants[chunkOf(of, chunk).variant];
      assert(passed !== undefined, `the pass has a chunk ${chunk}`);
      const locate = async (tensor: string) => {
        const wanted = passed.sourceOf(tensor);
        const [pieces = []] = await locatePieces([wanted], passed);
        return { weight: wanted.weight, pieces };
      };
      return { embedding: passed.forward.embedding, locate };
    },
  });
  const variantOf = (index = 0): Variant => {
    const passed = of.variants[index];
    assert(passed !== undefined, `the pass has a file ${index}`);
    return {
      ...passed,
      index,
      weights: { locate: (_, wanted) => locatePieces(wanted, passed) },
    };
  };
  const close = (): void => {
    for (const each of [embedding, embeddingKernels]) each.close();
  };
  return { embedding, variantOf, close };
}

/** The locations of each weight's pieces on this machine, once they are downloaded. */
async function fetchedPlaces(
  sources: readonly WeightSource[],
  chains: FileChains,
): Promise<WeightPiece[][]> {
  const located = await Promise.all(
    sources.map(({ pieces }) => Promise.all(pieces.map((piece) => chains.map(piece)))),
  );
  // No layer runs before its weights are recorded.
  await chains.records.write();
  return located;
}

/** One piece after the other, since `locate` may have it in memory. */
async function placesOf(
  wanted: readonly WeightSource[],
  { source, locate }: PassedModel,
): Promise<WeightPiece[][]> {
  const all: WeightPiece[][] = [];
  for (const { pieces } of wanted) {
    const placed: WeightPiece[] = [];
    for (const piece of pieces) {
      await source.pooled?.copyHere(piece);
      const own = mapPiece(source, piece) ?? source.merged?.locate(piece);
      const found = locate === undefined ? own && [own] : await locate(piece);
      assert(found !== undefined, 'a checkpoint lies in files');
      placed.push(...found);
    }
    all.push(placed);
  }
  return all;
}
