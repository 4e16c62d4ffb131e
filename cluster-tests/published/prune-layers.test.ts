/**
 * Goal: in llama.cpp, the layers of a pruned file compute what they did, or the pruning is refused before any work.
 * Method: the pruned layers are edited to do nothing, so the output must stay the same, in two builds of llama.cpp.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { provideProgram } from '../support/install/conda.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { published } from './families.ts';
import {
  type EditedGguf,
  readNumber,
  setKey,
  silenceLayers,
  stackLayers,
  writeGguf,
} from './silent-layers.ts';

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
// Longer than the fixtures' windows.
const TOKENS = range(48).map((index) => 5 + ((37 * index) % 200));
const TEXT = range(20).join(' ');
const TOLERANCE = 1e-3;
const NOT_IN_9222 = /^(deepseek4|flint|glm-dsa|glm5-next|lfm3|muse|qwen4|spark)/;
const ENCODER = /bert|embedding/;

/** By what follows the fixture's name. */
const variants: Readonly<Record<string, (gguf: EditedGguf) => EditedGguf>> = {
  'with 62 layers': (gguf) =>
    stackLayers(
      gguf,
      range(62).map((layer) => layer % 7),
    ),
  'with 28 layers': (gguf) => stackLayers(gguf, range(28).map(Math.sign)),
  'with 4 layers': (gguf) => stackLayers(gguf, [0, 1, 0, 1]),
  'with a period of 3': (gguf) => setKey(gguf, 'attention.sliding_window_pattern', 3),
  'with no list': (gguf) => setKey(gguf, 'attention.recurrent_layers'),
  'with a small top-k': (gguf) => setKey(gguf, 'attention.indexer.top_k', 4),
  'with no per-layer input': ({ metadata, tensors: all }) => {
    const tensors = all.filter(({ name }) => !/per_layer|\.(inp_gate|proj|post_norm)\./.test(name));
    return setKey({ metadata, tensors }, 'embedding_length_per_layer_input', 0);
  },
};

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('prune-layers');
  return scratch.remove;
});

const makePath = (): string => join(mkdtempSync(join(scratch.path, 'case-')), 'model.gguf');

async function convert(name: string): Promise<EditedGguf> {
  const [fixture = '', ...variant] = name.split(' ');
  const out = makePath();
  await mustRunQuantd([
    'quantize',
    join(published, fixture),
    '--type=F32',
    '--no-mtp',
    '--out',
    out,
  ]);
  const gguf = await readGguf(out);
  return variants[variant.join(' ')]?.(gguf) ?? gguf;
}

async function prune(gguf: EditedGguf, layers: string) {
  const [whole, pruned] = [makePath(), makePath()];
  await writeGguf(whole, silenceLayers(gguf, layers.split(',').map(Number)));
  const run = await runQuantd([
    'quantize',
    whole,
    '--type=F32',
    `--prune-layers=${layers}`,
    '--out',
    pruned,
  ]);
  return { ...run, whole, pruned };
}
type Pruning = Awaited<ReturnType<typeof prune>>;

function runProgram(program: string, name: string, file: string): Float32Array {
  const options = '-t 1 -c 256 -fa off -ctk f32 -ctv f32 --fit off --no-warmup --save-logits'.split(
    ' ',
  );
  if (ENCODER.test(name)) options.push('--embedding');
  const cwd = dirname(file);
  const env = { OMP_NUM_THREADS: '1', GGML_NO_BACKTRACE: '1' };
  execFileSync(program, ['-m', file, '-p', TEXT, ...options], { cwd, env, stdio: 'pipe' });
  const saved = `data/llamacpp-model${ENCODER.test(name) ? '-embeddings' : ''}.bin`;
  return new Float32Array(Uint8Array.from(readFileSync(join(cwd, saved))).buffer);
}

function measureDifference(expected: Float32Array, actual: Float32Array): number {
  const errors = expected.map((value, index) => Math.abs(value - Number(actual[index])));
  return Math.max(...errors) / Math.max(...expected.map(Math.abs));
}

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const older = provideProgram('llama.cpp=9222=cpu*', 'bin/llama-debug');
  const oracle = openOracle({ threads: 1 });
  afterAll(() => oracle.close());

  async function runOracle(name: string, file: string): Promise<Float32Array> {
    const [output] = await (ENCODER.test(name)
      ? oracle.embed(file, [TOKENS], 32)
      : oracle.logits(file, [TOKENS]));
    return output ?? expect.unreachable();
  }

  async function expectSameOutput(
    name: string,
    { code, stdout, stderr, whole, pruned }: Pruning,
  ): Promise<void> {
    expect(code, stderr).toBe(0);
    expect(
      measureDifference(await runOracle(name, whole), await runOracle(name, pruned)),
    ).toBeLessThan(TOLERANCE);
    if (older === undefined || NOT_IN_9222.test(name)) return;
    const expected = runProgram(older, name, whole);
    const runPruned = (): Float32Array => runProgram(older, name, pruned);
    // Its reason is not checked, since the program may exit before its log is written.
    if (`${stdout}${stderr}`.includes('needs a recent llama.cpp'))
      expect(runPruned).toThrow('Command failed');
    else expect(measureDifference(expected, runPruned())).toBeLessThan(TOLERANCE);
  }

  const accepted = [
    ['lfm2', '2'],
    ['lfm2-moe', '0'],
    ['nemotron35', '0,1'],
    ['granite4-h', '0'],
    ['muse-glimmer', '1'],
    ['deepseek4', '0'],
    ['glm5-next', '0'],
    ['gemma4-dense', '0'],
    ['gemma4-e-unused-kv with no per-layer input', '2'],
    ['qwen35', '1'],
  ] as const;
  test.each(accepted)('%s gives the same output without layers %s', async (name, layers) => {
    await expectSameOutput(name, await prune(await convert(name), layers));
  });

  const refused = [
    ['gemma3', '2', 1],
    ['deepseek3 with 28 layers', '27', 2],
    ['gemma3 with a period of 3', '0', 2],
    ['gemma3 with 62 layers', '61', 0],
    ['gpt-oss with 4 layers', '0', 2],
    ['smollm3', '1', 2],
    ['modernbert', '1', 1],
    ['embeddinggemma', '5', 0],
    ['qwen35 with no list', '1', 0],
    ['glm-dsa with a small top-k', '1', 2],
    ['flint', '2,3', 2],
  ] as const;
  test.each(refused)(
    '%s breaks without layers %s, so quantd refuses; its %i suggestions work',
    async (name, layers, count) => {
      const gguf = await convert(name);
      const { stderr } = await prune(gguf, layers);
      expect(stderr).toContain('QD-3305');
      const suggested = stderr.match(/(?<=--prune-layers\s+)[\d,]+/g) ?? [];
      expect(suggested).toHaveLength(count);
      for (const others of suggested) await expectSameOutput(name, await prune(gguf, others));

      const dropped = layers.split(',').map(Number);
      const silent = silenceLayers(gguf, dropped);
      const kept = range(readNumber(gguf, 'block_count')).filter(
        (layer) => !dropped.includes(layer),
      );
      const [whole, forced] = [makePath(), makePath()];
      await writeGguf(whole, silent);
      await writeGguf(forced, stackLayers(silent, kept));
      const expected = await runOracle(name, whole);
      const difference = await runOracle(name, forced).then(
        (actual) => measureDifference(expected, actual),
        () => Infinity,
      );
      expect(difference).toBeGreaterThan(TOLERANCE);
    },
  );

  const others =
    `bert deepseek3 glm4-moe granite granite-moe lfm3 llama3 minimax-m2 ministral3 nomic-bert phi3 qwen2
    qwen25-vl qwen3 qwen3-moe qwen3-next qwen3-vl qwen4-exp spark25`.split(/\s+/);
  const names = [...accepted, ...refused]
    .map(([name]) => name)
    .filter((name) => !/\d\d layers/.test(name));
  test.skipIf(isLeftToSoak('pruning every range of layers')).each([...names, ...others])(
    '%s: pruning any range of layers keeps the output, or is refused',
    { tags: 'soak' },
    async (name) => {
      const gguf = await convert(name);
      const layers = range(readNumber(gguf, 'block_count'));
      for (const first of layers) {
        for (const last of layers.slice(first)) {
          const pruning = await prune(gguf, layers.slice(first, last + 1).join());
          if (!pruning.stderr.includes('QD-3305')) await expectSameOutput(name, pruning);
        }
      }
    },
  );
});
