/**
 * Goal: in every type that holds a factor, folding multiplies a row's numbers by it.
 * Method: the kernels quantize random rows, and read them before and after.
 */

import { expect, test } from 'vitest';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { blockTypes, isBlockType, rowBytes } from '../../daemon/core/gguf/block-types.ts';
import { foldBlocks, holdsFactor } from '../../daemon/core/tune/fold.ts';
import { addonPath } from '../support/built.ts';

const [ROWS, COLUMNS] = [2, 512];
// Both are exact in every scale.
const FACTORS = Float32Array.of(2, 0.5);

test('folding scales the rows of every type', async () => {
  const kernels = loadKernels({ addonPath, threads: 1 });
  const convert = async (source: Uint8Array, element: string, type: keyof typeof blockTypes) => {
    const into = new Uint8Array(ROWS * rowBytes(type, COLUMNS));
    const importance = new Float32Array(COLUMNS).fill(1);
    const targets = [{ type: blockTypes[type].id, into }];
    const job = { source, element, rows: ROWS, columns: COLUMNS, importance, targets };
    expect((await kernels.quantize(job)).ok).toBe(true);
    return into;
  };
  const values = Float32Array.from({ length: ROWS * COLUMNS }, (_, at) => ((at * 37) % 101) - 50.5);
  const types = Object.keys(blockTypes).filter(isBlockType).filter(holdsFactor);
  expect(types.length).toBeGreaterThan(20);
  for (const type of types) {
    const blocks = await convert(new Uint8Array(values.buffer), 'F32', type);
    const read = async () => new Float32Array((await convert(blocks, type, 'F32')).buffer);
    const wanted = (await read()).map(
      (each, at) => each * (FACTORS[Math.floor(at / COLUMNS)] ?? 0),
    );
    foldBlocks({ type, bytes: blocks.length, factors: FACTORS }, 0, blocks);
    expect(await read(), type).toEqual(wanted);
  }
  kernels.close();
});
