/** Timed pass: the first layer and the head of a file's pass, for scripts/bench/bench-score.mjs. */

import { basename } from 'node:path';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import { forwardOf, tensorsOf } from '../../daemon/core/models/families.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { ropeAnglesOf } from '../../daemon/core/models/forward/rope-angles.ts';
import type { Layer } from '../../daemon/core/models/forward.ts';
import { weightSources } from '../../daemon/core/plan/layer-source.ts';
import { inPrecision, OF_SOURCE, scoredModel } from '../../daemon/core/score/passes.ts';
import { assert } from '../../daemon/util/assert.ts';
import { openModel } from './open-model.ts';

export { writeLargeLayers } from '../forward/large-layers.ts';

/** CPU seconds; the file stands for its source too. */
export async function timePass(
  path: string,
  addonPath: string,
  chunks: number,
  positions: number,
): Promise<{ layer: number; head: number; vocabulary: number }> {
  const { checkpoint } = await openModel(path);
  const forward = inPrecision('F32', forwardOf(checkpoint));
  const { layers } = scoredModel(forward, positions, forward);
  const tensors = new Map(
    tensorsOf(checkpoint).flatMap((each) =>
      ['', OF_SOURCE].map((of) => [`${of}${each.name}`, each] as const),
    ),
  );
  const angles = forward.tables.map((table) => ropeAnglesOf(table, positions));
  const kernels = loadForward({ addonPath, threads: 2, planRegisters });
  const seconds = async (layer: Layer | undefined): Promise<number> => {
    assert(layer !== undefined, 'the model has layers');
    const placed = weightSources(layer.weights, tensors, new Map([[basename(path), 'unread']])).map(
      ({ weight, pieces }) => ({ weight, pieces: pieces.map((piece) => ({ ...piece, path })) }),
    );
    const drawn = (width: number): Float32Array =>
      new Float32Array(chunks * positions * width).map(() => Math.random() - 0.5);
    const state = new Map(
      [...layer.reads, ...layer.leaves, ...layer.inputs].map(({ register, width }) => [
        register,
        drawn(width),
      ]),
    );
    const loading = process.cpuUsage();
    const prepared = await kernels.prepareLayer(layer, placed, angles);
    await prepared.run({
      chunks,
      positions,
      state,
      scratch: new Uint8Array(prepared.scratchBytes(chunks, positions)),
    });
    return process.cpuUsage(loading).user / 1e6;
  };
  const times = { layer: await seconds(layers[0]), head: await seconds(layers.at(-1)) };
  kernels.close();
  return { ...times, vocabulary: forward.vocabulary };
}
