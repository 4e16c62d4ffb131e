/**
 * Timed layer: measures the Gram matrices of one layer and refines all its matrices, on one thread.
 * For scripts/bench/bench-refine.mjs.
 */

import { readFileSync } from 'node:fs';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../../daemon/core/gguf/block-types.ts';
import { finishGram } from '../../daemon/core/importance/gram.ts';
import { sumsBytes } from '../../daemon/core/importance/statistics.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { withGram } from '../../daemon/core/models/forward/with-gram.ts';
import type { Layer } from '../../daemon/core/models/forward.ts';
import { openLayers } from '../forward/large-layers.ts';
import { numbersOf } from '../reference/small-layer.ts';

export { writeLargeLayers } from '../forward/large-layers.ts';

const [CHUNKS, POSITIONS] = [8, 512];

async function cpuSeconds(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1e6;
}

/**
 * CPU seconds, by what they were spent on.
 * @param types for rows that 256 divides, and for others
 */
export async function timeLayer(
  directory: string,
  addonPath: string,
  types: readonly [BlockTypeName, BlockTypeName],
): Promise<Record<'tokens' | 'matrix' | 'moments' | 'plain' | 'refined', number>> {
  const { forward, angles, placed } = await openLayers(directory, POSITIONS);
  const [first] = forward.layers;
  if (first === undefined) throw new Error('the model has layers');
  const layer = withGram(first);
  const sums = new Uint8Array(sumsBytes(layer.statistics)).fill(0);
  const executor = loadForward({ addonPath, threads: 1, planRegisters });
  const measure = async (each: Layer, into: Uint8Array): Promise<number> => {
    const prepared = await executor.prepareLayer(each, each.weights.map(placed), angles);
    const scratch = new Uint8Array(prepared.scratchBytes(CHUNKS, POSITIONS)).fill(1);
    const state = new Map([['hidden', numbersOf(1, CHUNKS * POSITIONS * forward.hiddenWidth)]]);
    return cpuSeconds(() =>
      prepared.run({ chunks: CHUNKS, positions: POSITIONS, state, scratch, sums: into }),
    );
  };
  const matrix = await measure(first, new Uint8Array(sumsBytes(first.statistics)));
  const withThem = await measure(layer, sums);
  executor.close();

  const finished = finishGram(layer.statistics, sums);
  const kernels = loadKernels({ addonPath, threads: 1 });
  const files = new Map<string, Buffer>();
  const seconds = { plain: 0, refined: 0 };
  for (const weight of layer.weights) {
    const [columns = 0, rowsOfMatrix = 1] = weight.shape;
    const type = types[columns % 256 === 0 ? 0 : 1];
    const own = finished.find(({ tensors }) => tensors.includes(weight.tensor));
    const squares = own?.matrices.map((finish) => finish()) ?? [];
    let row = 0;
    for (const { path, offset, rows } of placed(weight).pieces) {
      const moments = squares[squares.length === 1 ? 0 : Math.floor(row / rowsOfMatrix)];
      row += rows;
      if (moments === undefined) continue;
      const file = files.get(path) ?? readFileSync(path);
      files.set(path, file);
      const source = file.subarray(offset, offset + 2 * rows * columns);
      const job = {
        source,
        element: 'BF16',
        rows,
        columns,
        importance: new Float32Array(columns).fill(1),
      };
      const target = {
        type: blockTypes[type].id,
        into: new Uint8Array(rows * rowBytes(type, columns)),
      };
      seconds.plain += await cpuSeconds(() => kernels.quantize({ ...job, targets: [target] }));
      const refined = {
        ...job,
        moments,
        targets: [{ ...target, isRefined: true }],
      };
      seconds.refined += await cpuSeconds(() => kernels.quantize(refined));
    }
  }
  kernels.close();
  return { tokens: CHUNKS * POSITIONS, matrix, moments: withThem, ...seconds };
}
