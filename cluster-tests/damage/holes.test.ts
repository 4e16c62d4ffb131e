/**
 * Goal: no command makes a file of weights that never arrived.
 * Method: the last shard of a checkpoint, and the GGUF made of it, have their size and a hole at the end.
 */

import { existsSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { copyFixture } from './case.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const model = copyFixture('tiny-gemma4-k');
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('holes');
});
afterAll(async () => {
  rmSync(model, { recursive: true });
  await scratch.remove();
});

/** As a download leaves it that reserves the space first. */
function cut(file: string): void {
  const { size } = statSync(file);
  truncateSync(file, Math.floor(size / 3));
  truncateSync(file, size);
}

test('reports a hole in a shard or a GGUF, and writes no output', { tags: 'long' }, async () => {
  const gguf = at('whole.gguf');
  await mustRunQuantd(['convert', model, '--type', 'BF16', '--out', gguf]);
  cut(gguf);
  cut(join(model, 'model-00002-of-00002.safetensors'));
  const commands = [
    ['quantize', model, '--type', 'Q8_0', '--out', at('quantized')],
    ['convert', model, '--type', 'BF16', '--out', at('converted.gguf')],
    ['imatrix', model, '--chunks', '2', '--ctx', '64', '--out', at('matrix.gguf')],
    ['quantize', gguf, '--type', 'Q8_0', '--out', at('requantized')],
    ['split', gguf, '--out', at('part')],
  ];
  for (const args of commands) {
    const run = await runQuantd([...args, '--json']);
    expect(run.code).toBe(4);
    const fault = { type: 'fault', code: 'QD-2115', tensor: expect.any(String) };
    expect(parseEvents(run).at(-1)).toMatchObject(fault);
  }
  for (const name of ['quantized', 'converted.gguf', 'matrix.gguf', 'requantized']) {
    expect(existsSync(at(name))).toBe(false);
  }
});
