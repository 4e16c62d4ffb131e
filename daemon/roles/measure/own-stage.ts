/**
 * Sets up the coordinator's machine to run layers itself.
 *
 *   source or fetched pieces ──▶ Stage;  tokens ──▶ InputEmbeddings
 */

import type { WeightSource } from '../../core/plan/layer-source.ts';
import type { WeightPiece } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { BlobStore } from './blob-store.ts';
import { InputEmbeddings } from './input-embeddings.ts';
import { chunkOf, type MeasurePorts, type Measuring, type PassedModel } from './prepare-measure.ts';
import { type PassInput, Stage, type Variant } from './stage.ts';
import { gather } from './stage-io.ts';

export interface OwnStage {
  readonly front: InputEmbeddings;
  readonly input: PassInput;
  readonly stage: Stage;
  readonly kept: BlobStore;
  readonly close: () => void;
}

// Embeddings are a small part of the work.
const EMBEDDING_THREADS = 1;

export function openOwnStage(of: Measuring, ports: MeasurePorts): OwnStage {
  const { front, variantOf, close: closeWeights } = openOwnWeights(of, ports);
  const kept = new BlobStore({ ...ports, memoryBytes: ports.offer.memoryBytes });
  const stage = new Stage(
    { ...ports, kept, memoryBytes: ports.offer.memoryBytes },
    { run: of.run, first: variantOf(), open: async ({ variant }) => variantOf(variant) },
  );
  const close = (): void => {
    stage.close();
    closeWeights();
  };
  return { front, input: inputOf(of, front), stage, kept, close };
}

function inputOf({ window }: Measuring, front: InputEmbeddings): PassInput {
  if (window !== undefined && window.from > 0)
    return { boundary: window.from, read: (chunk) => window.readInput(chunk) };
  return { boundary: 0, read: async (chunk) => gather(await front.state(chunk)) };
}

function openOwnWeights(of: Measuring, ports: MeasurePorts) {
  const { reference, forward, model, chains, calibration } = of;
  const embeddingKernels = ports.openForward(EMBEDDING_THREADS);
  const locate = (
    wanted: readonly WeightSource[],
    passed: PassedModel,
  ): Promise<WeightPiece[][]> =>
    chains === undefined ? placesOf(wanted, passed) : fetchedPlaces(wanted, chains);
  const all = [...calibration.chunks, ...calibration.reserve];
  const front = new InputEmbeddings({
    forward,
    model,
    reference: reference && ((chunk) => reference(chunkOf(of, chunk).chunk)),
    kernels: embeddingKernels,
    tokens: (chunk) => {
      const tokens = all[chunkOf(of, chunk).chunk];
      assert(tokens !== undefined, `the calibration has a chunk ${chunk}`);
      return tokens;
    },
    frontOf: (chunk) => {
      const passed = of.variants[chunkOf(of, chunk).variant];
      assert(passed !== undefined, `the pass has a chunk ${chunk}`);
      const place = async (tensor: string) => {
        const wanted = passed.sourceOf(tensor);
        const [pieces = []] = await locate([wanted], passed);
        return { weight: wanted.weight, pieces };
      };
      return { front: passed.forward.front, place };
    },
  });
  const variantOf = (index = 0): Variant => {
    const passed = of.variants[index];
    assert(passed !== undefined, `the pass has a file ${index}`);
    return { ...passed, index, weights: { locate: (_, wanted) => locate(wanted, passed) } };
  };
  const close = (): void => {
    for (const each of [front, embeddingKernels]) each.close();
  };
  return { front, variantOf, close };
}

/** The locations of each weight's pieces on this machine, once they are downloaded. */
async function fetchedPlaces(
  sources: readonly WeightSource[],
  chains: FileChains,
): Promise<WeightPiece[][]> {
  const located = await Promise.all(
    sources.map(({ pieces }) =>
      Promise.all(
        pieces.map(async (piece) => {
          return { path: await chains.keep(piece), offset: 0, rows: piece.rows };
        }),
      ),
    ),
  );
  // No layer runs before its weights are recorded.
  await chains.records.write();
  return located;
}

/** One piece after the other, since `place` may have it in memory. */
async function placesOf(
  wanted: readonly WeightSource[],
  { source, place }: PassedModel,
): Promise<WeightPiece[][]> {
  const all: WeightPiece[][] = [];
  for (const { pieces } of wanted) {
    const placed: WeightPiece[] = [];
    for (const piece of pieces) {
      const path = source.path?.(piece.file);
      const own = path === undefined ? source.merged?.locate(piece) : { ...piece, path };
      const found = place === undefined ? own && [own] : await place(piece);
      assert(found !== undefined, 'a checkpoint lies in files');
      placed.push(...found);
    }
    all.push(placed);
  }
  return all;
}
