/** Writes a layer of Gemma 4 26B's size for scripts/bench/bench-best.mjs, and opens any checkpoint's layers for the kernels. */

import { join } from 'node:path';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { describeModel, forwardOf } from '../../daemon/core/models/families.ts';
import { ropeAnglesOf } from '../../daemon/core/models/forward/rope-angles.ts';
import type { Weight } from '../../daemon/core/models/forward.ts';
import { sourceBytesOf, weightSources } from '../../daemon/core/plan/layer-source.ts';
import type { Pass } from '../../daemon/core/score/passes.ts';
import type { PlacedWeight, RopeAngles } from '../../daemon/ports/index.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';

// One of the model's 30 layers, and that share of its vocabulary.
const large = {
  name: 'large-layers',
  seed: 1,
  dtype: 'BF16',
  shards: 2,
  vocabulary: 8704,
  hidden: 2816,
  layers: 'F',
  heads: 16,
  kvHeads: 8,
  globalKvHeads: 2,
  headDim: 256,
  globalHeadDim: 512,
  keysAreValues: true,
  dense: 2112,
  experts: { count: 128, used: 8, width: 704, form: 'stacked' },
  window: 1024,
} as const satisfies CheckpointSpec;

export async function writeLargeLayer(directory: string): Promise<void> {
  await writeRepeatedCheckpoint(directory, large);
}

interface OpenLayers extends Omit<Pass, 'model'> {
  readonly angles: readonly RopeAngles[];
  placed(weight: Weight): PlacedWeight;
  sourceBytes(weights: readonly Weight[]): number;
}

/** @param positions tokens of a chunk */
export async function openLayers(directory: string, positions: number): Promise<OpenLayers> {
  const hashFile = () => Promise.reject(new Error('nothing is hashed to run layers'));
  const source = await openSourceDirectory(directory, { hashFile });
  const { checkpoint } = await openCheckpoint(source);
  await source.close();
  const { tensors } = describeModel(checkpoint, directory);
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const digests = new Map(checkpoint.files.map(({ file }) => [file, '']));
  const forward = forwardOf(checkpoint);
  return {
    forward,
    tensors: byName,
    fileDigests: digests,
    angles: forward.tables.map((table) => ropeAnglesOf(table, positions)),
    sourceBytes: (weights) => sourceBytesOf(weightSources(weights, byName, digests)),
    placed: (weight) => ({
      weight,
      pieces: weightSources([weight], byName, digests)
        .flatMap(({ pieces }) => pieces)
        .map(({ file, offset, rows }) => ({ path: join(directory, file), offset, rows })),
    }),
  };
}
