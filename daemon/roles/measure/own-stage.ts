/**
 * Own stage: what the coordinator's machine needs to run layers itself.
 *
 *   source or fetched pieces ──▶ StageWeights ──▶ StageRunner;  tokens ──▶ ModelFront
 */

import { assert } from '../../../proto/assert.ts';
import type { Calibration } from '../../core/calibration/chunks.ts';
import { rotationsOf } from '../../core/models/rotation.ts';
import { sourceBytesOf, type WeightSource } from '../../core/plan/layer-source.ts';
import type { Source, WeightPiece } from '../../ports.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { ModelFront } from './model-front.ts';
import type { Fetching, MeasurePorts, MeasureRequest, Prepared } from './prepare-measure.ts';
import { StageRunner } from './stage-runner.ts';
import { StageWeights } from './stage-weights.ts';

export interface OwnStage {
  readonly front: ModelFront;
  readonly runner: StageRunner;
  readonly close: () => void;
}

// Embeddings are a small part of the work.
const FRONT_THREADS = 1;

export function openOwnStage(
  { source, fileDigests }: MeasureRequest,
  { chunks, reserve }: Calibration,
  { forward, model, tensors, sourceOf, weights: sources, chains }: Prepared & Fetching,
  { openForward, offer, cacheBytes, clock }: MeasurePorts,
): OwnStage {
  const kernels = openForward();
  const frontKernels = openForward(FRONT_THREADS);
  const locate = (wanted: readonly WeightSource[]): Promise<WeightPiece[][]> =>
    chains === undefined
      ? Promise.resolve(wanted.map((each) => placeOf(each, source)))
      : fetchedPlaces(wanted, chains);
  const all = [...chunks, ...reserve];
  const front = new ModelFront({
    forward,
    model,
    kernels: frontKernels,
    tokens: (chunk) => {
      const tokens = all[chunk];
      assert(tokens !== undefined, `the calibration has a chunk ${chunk}`);
      return tokens;
    },
    place: async (tensor) => {
      const wanted = sourceOf(tensor);
      const [pieces = []] = await locate([wanted]);
      return { weight: wanted.weight, pieces };
    },
  });
  const weights = new StageWeights({
    layers: model.layers,
    tensors,
    fileDigests,
    angles: forward.tables.map((table) => rotationsOf(table, model.positions)),
    kernels,
    locate: (_, wanted) => locate(wanted),
  });
  const sizes = sources.map(sourceBytesOf);
  const runner = new StageRunner({
    ...{ model, clock, cacheBytes, memoryBytes: offer.memoryBytes },
    layer: (index) => weights.layer(index),
    sourceBytes: (layer) => sizes[layer] ?? 0,
  });
  const close = (): void => {
    for (const each of [front, weights, kernels, frontKernels]) each.close();
  };
  return { front, runner, close };
}

/** The places of each weight's pieces on this machine, once they are downloaded. */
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

/** The place of a weight in the source. Neighbouring pieces stay apart: a transposed matrix is one piece. */
function placeOf({ pieces }: WeightSource, source: Source): WeightPiece[] {
  return pieces.map(({ file, offset, rows }) => {
    const path = source.path?.(file);
    assert(path !== undefined, 'a checkpoint lies in files');
    return { path, offset, rows };
  });
}
