/**
 * Large layers: a checkpoint of two layers of the published MoE, ready to be run.
 *
 *   directory ──▶ writeLargeLayers ──▶ checkpoint of 3.3 GB ──▶ openLayers ──▶ layers, placed weights
 *
 * For the benchmark of a measurement (scripts/bench/bench-measure.mjs): one sliding and one full
 * layer, a small vocabulary, random weights of the spread of real ones.
 */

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

export { loadForward } from '../../daemon/adapters/native/forward.ts';
export { sumsBytes } from '../../daemon/core/importance/statistics.ts';
export { planRegisters } from '../../daemon/core/models/forward/registers.ts';
export { drawChunks } from './checkpoints.ts';

const large = {
  name: 'large-layers',
  seed: 1,
  dtype: 'BF16',
  shards: 2,
  vocabulary: 2048,
  hidden: 2816,
  layers: 'SF',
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

/** The same in small, for a look whether it all still runs. */
const small = {
  ...large,
  vocabulary: 320,
  hidden: 256,
  heads: 4,
  kvHeads: 2,
  globalKvHeads: 1,
  headDim: 32,
  globalHeadDim: 64,
  dense: 96,
  experts: { count: 8, used: 2, width: 64, form: 'stacked' },
} as const satisfies CheckpointSpec;

export async function writeLargeLayers(
  directory: string,
  isSmall: boolean,
  changes: Partial<CheckpointSpec> = {},
): Promise<void> {
  await writeRepeatedCheckpoint(directory, { ...(isSmall ? small : large), ...changes });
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
