/**
 * Goal: models with latent attention, residual streams or tables by token get all that others get.
 * Method: whole releases of the tiny fixtures, beside llama.cpp and beside those of a cluster.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Connection } from '../../cli/client/daemon.ts';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { meansOf } from '../imatrix/write-imatrix.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { published } from '../published/families.ts';
import { besideLlama, isFar, scoresOf } from '../score/llama-score.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { sampleCases, soakTest } from '../support/soak.ts';

const names = sampleCases(['glm-dsa', 'deepseek4', 'qwen4-exp'], ['deepseek4']);
/** Longer than a block of DeepSeek V4's largest ratio. */
const TEXT = { chunks: 2, ctx: 136 };
const CALIBRATION = ['--calibration', 'default', '--chunks', '2', '--ctx', `${TEXT.ctx}`];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Connection;
const at = (...parts: string[]): string => join(scratch.path, ...parts);
const run = (...args: string[]) => mustRunQuantd(args, { data: at('data') });
const quantizing = (name: string, out: string): string[] => [
  ...['quantize', join(published, name), '--name', 'm', '--out', at(out, name), ...CALIBRATION],
  ...['--type', 'IQ2_XS,Q4_K_M', '--refine', '--json'],
];
const made = (name: string, type: string): string => at('alone', name, `m-${type}.gguf`);

const converted = (name: string): string => at(`${name}.gguf`);

beforeAll(async () => {
  scratch = await makeScratch('mixtures');
  daemon = await connectQuantd(at('data'));
  for (const name of names) {
    await run(...quantizing(name, 'alone'));
    await run('convert', join(published, name), '--type', 'BF16', '--out', converted(name));
  }
});
afterAll(async () => {
  await endDaemons();
  await daemon.close();
  await scratch.remove();
});

async function tensorsOf(file: string): Promise<Map<string, Buffer>> {
  const { tensors } = await readGguf(file);
  return new Map(tensors.map(({ name, bytes }) => [name, Buffer.from(bytes)]));
}

async function differing(one: string, other: string): Promise<string[]> {
  const [left, right] = await Promise.all([tensorsOf(one), tensorsOf(other)]);
  expect([...left.keys()]).toEqual([...right.keys()]);
  return [...left].filter(([name, bytes]) => !right.get(name)?.equals(bytes)).map(([name]) => name);
}

describe.skipIf(whyNoOracle() !== undefined)('compared with llama.cpp', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  test.each(names)('%s: blocks quantized with the imatrix match', async (name) => {
    const matrix = await tensorsOf(made(name, 'imatrix'));
    const floats = (tensor: string) =>
      new Float32Array(Uint8Array.from(matrix.get(tensor) ?? []).buffer);
    const importance = [...matrix.keys()].flatMap((key) => {
      const [, tensor] = /^(.*)\.in_sum2$/.exec(key) ?? [];
      return tensor
        ? { name: tensor, weights: meansOf(floats(key), floats(`${tensor}.counts`)) }
        : [];
    });
    for (const [type, ftype] of Object.entries({ IQ2_XS: 20, Q4_K_M: 15 })) {
      // It refuses experts in MXFP4, and two bits for what no matrix covers, unless it is told their types.
      const tensorTypes = (await readGguf(made(name, type))).tensors
        .filter(
          (tensor) =>
            tensor.type === blockTypes.MXFP4.id ||
            (type === 'IQ2_XS' && !matrix.has(`${tensor.name}.counts`)),
        )
        .map((tensor) => ({ pattern: `^${tensor.name}$`, type: tensor.type }));
      const output = at('theirs.gguf');
      await oracle.quantize({ input: converted(name), output, ftype, importance, tensorTypes });
      expect(await differing(made(name, type), output), type).toEqual([]);
    }
  });

  test.each(names)('%s: scores match', async (name) => {
    // llama.cpp would round the input of a router in BF16, as DeepSeek V4 has it.
    const [wide, narrow] = [at(`${name}-F32.gguf`), at(`${name}-Q4_K_M.gguf`)];
    await run('convert', join(published, name), '--type', 'F32', '--out', wide);
    await run('quantize', wide, '--type', 'Q4_K_M', '--out', narrow);
    const files = [wide, narrow];
    const text = ['--chunks', `${TEXT.chunks}`, '--ctx', `${TEXT.ctx}`, '--json'];
    const events = parseEvents(await run('score', join(published, name), ...files, ...text));
    const [whole, ...scores] = scoresOf(events);
    expect(whole?.all.kld.value).toBe(0);
    const figures = await besideLlama(wide, scores, TEXT);
    expect(figures.length).toBeGreaterThan(0);
    expect(figures.filter(isFar)).toEqual([]);
  });
});

test.each(names)('%s: refinement skips per-head matmuls', async (name) => {
  const refined = await differing(made(name, 'Q4_K_M'), made(name, 'Q4_K_M_R'));
  expect(refined).toContain('blk.1.ffn_down_shexp.weight');
  expect(refined.filter((tensor) => /attn_([kv]_b|output_a)/.test(tensor))).toEqual([]);
});

soakTest('a cluster produces the same imatrix, refined files and mix as one machine', async () => {
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b' }]);
  const mix = ['--size', 'Q4_K_M'];
  await run(...quantizing('qwen4-exp', 'alone'), ...mix);
  for (const name of names) {
    const more = name === 'qwen4-exp' ? mix : [];
    await startRun([...quantizing(name, 'together'), ...more], coordinator.data).done;
    const files = readdirSync(at('alone', name)).filter((file) => file.endsWith('.gguf'));
    expect(files.length).toBeGreaterThanOrEqual(4 + more.length);
    for (const file of files) {
      const [alone, together] = ['alone', 'together'].map((out) =>
        readFileSync(at(out, name, file)),
      );
      expect(together?.equals(alone ?? Buffer.alloc(0)), `${name} ${file}`).toBe(true);
    }
  }
});

test('refuses chunks so long that the attention indexer would drop keys', async () => {
  const args = ['imatrix', join(published, 'glm-dsa'), '--chunks', '1', '--out', at('long.gguf')];
  const { stderr } = await runQuantd([...args, '--ctx', '513'], { data: at('data') });
  expect(stderr).toContain('QD-5424');
  await run(...args, '--ctx', '512');
});
