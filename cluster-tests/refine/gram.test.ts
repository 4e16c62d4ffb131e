/**
 * Goal: the Gram matrices of a layer are Σ x xᵀ of the weighted tokens, with the same bits for any threads, micro-batches
 * and instruction sets.
 * Method: the sums are computed here once more, in binary64.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import {
  gramOffset,
  readCounts,
  sumsBytes,
  viewStatistics,
} from '../../daemon/core/importance/statistics.ts';
import { withAttentionGram } from '../../daemon/core/models/forward/attention-gram.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { ropeAnglesOf } from '../../daemon/core/models/forward/rope-angles.ts';
import { spansOf, triangle, withGram } from '../../daemon/core/models/forward/with-gram.ts';
import type { Layer } from '../../daemon/core/models/forward.ts';
import { openLayers } from '../forward/large-layers.ts';
import { Random } from '../oracle/sample-rows.ts';
import { gramInIntegers } from '../reference/matmul.ts';
import { addonPath, root } from '../support/built.ts';

const [CHUNKS, POSITIONS] = [3, 37];
const TOKENS = CHUNKS * POSITIONS;
const random = new Random(44);
const bells = (length: number): Float32Array => Float32Array.from({ length }, () => random.bell());
type Opened = Awaited<ReturnType<typeof openLayers>>;

/** @param micro-batch chunks at a time */
async function sumsOf(
  layer: Layer,
  state: Readonly<Record<string, Float32Array>>,
  {
    isa,
    threads = 1,
    ubatch = CHUNKS,
    model,
    angles = model?.angles ?? [],
  }: { isa?: string; threads?: number; ubatch?: number; model?: Opened; angles?: Opened['angles'] },
): Promise<Buffer> {
  const kernels = loadForward({ addonPath, threads, isa, planRegisters });
  try {
    const weights = model === undefined ? [] : layer.weights.map(model.placed);
    const prepared = await kernels.prepareLayer(layer, weights, angles);
    const scratch = new Uint8Array(prepared.scratchBytes(ubatch, POSITIONS)).fill(0xff);
    const sums = Buffer.alloc(sumsBytes(layer.statistics));
    for (let chunk = 0; chunk < CHUNKS; chunk += ubatch) {
      const own = Object.entries(state).map(([register, all]) => {
        const numbers = all.length / CHUNKS;
        return [register, all.slice(chunk * numbers, (chunk + ubatch) * numbers)] as const;
      });
      await prepared.run({
        chunks: ubatch,
        positions: POSITIONS,
        state: new Map(own),
        scratch,
        sums,
      });
    }
    return sums;
  } finally {
    kernels.close();
  }
}

const gramIn = ({ statistics }: Layer, sums: Buffer): Float32Array =>
  new Float32Array(sums.buffer, gramOffset(statistics));

function layerOf(columns: number, span?: number): Layer {
  return {
    operations: [{ kind: 'moments', from: 'x', statistic: 0, hidden: 'hidden' }],
    statistics: [{ names: [], matrices: 1, columns, span, moments: { tensors: [], matrices: 1 } }],
    reads: [
      { register: 'hidden', width: 2 },
      { register: 'x', width: columns },
    ],
    ...{ weights: [], registers: new Map(), leaves: [], inputs: [], multiplications: 0 },
  };
}

test.each([
  { columns: 96 },
  { columns: 1056 },
  { columns: 1056, split: 512 },
  { columns: 8192 + 96 },
])('Gram matrices equal the weighted sums of input products: %j', async ({ columns, split }) => {
  const state = { x: bells(TOKENS * columns), hidden: bells(TOKENS * 2) };
  const layer = layerOf(columns, split);
  const found = gramIn(layer, await sumsOf(layer, state, {}));
  expect(found[0]).toBe(TOKENS);
  const weighted = (token: number, column: number): number => {
    const [a = 0, b = 0] = state.hidden.subarray(2 * token);
    return (state.x[token * columns + column] ?? 0) / Math.sqrt((a * a + b * b) / 2 + 2 ** -20);
  };
  let [at, first] = [1, 0];
  for (const span of spansOf(columns, split)) {
    const drawn = Array.from({ length: 300 }, () => [random.below(span), random.below(span)]);
    for (const pair of [...drawn, [0, 0], [span - 1, 0], [span - 1, span - 1]]) {
      const [row, column] = [Math.max(...pair), Math.min(...pair)];
      const terms = Array.from(
        { length: TOKENS },
        (_, t) => weighted(t, first + row) * weighted(t, first + column),
      );
      const wanted = terms.reduce((sum, term) => sum + term);
      // Each factor is rounded to 16 bits.
      const bound = terms.reduce((sum, term) => sum + Math.abs(term), 0) / 2 ** 7;
      expect(Math.abs((found[at + (row * (row + 1)) / 2 + column] ?? 0) - wanted)).toBeLessThan(
        bound,
      );
    }
    at += (span * (span + 1)) / 2;
    first += span;
  }
  expect(at).toBe(found.length);
});

test.each(['I8', 'I16'] as const)(
  'Gram matrices in %s match the reference bit for bit',
  async (precision) => {
    // More columns than one work item has lines.
    const columns = 864;
    const x = bells(TOKENS * columns);
    const operations = [{ kind: 'moments', from: 'x', statistic: 0 } as const];
    const layer = { ...layerOf(columns), operations, precision };
    const state = { x, hidden: bells(TOKENS * 2) };
    const sums = await sumsOf(layer, state, {});
    expect(sums.equals(await sumsOf(layer, state, { isa: 'scalar', threads: 3, ubatch: 1 }))).toBe(
      true,
    );
    const picked = [0, 23, 24, 127, 128, 143, 500, 767, 768, 863];
    const tokens = Array.from({ length: TOKENS }, (_, token) => {
      return Float32Array.from(picked, (column) => x[token * columns + column] ?? 0);
    });
    const wanted = Array.from({ length: CHUNKS }, (_, chunk) => {
      return gramInIntegers(tokens.slice(chunk * POSITIONS, (chunk + 1) * POSITIONS), precision);
    }).reduce((sum, own) => sum.map((number, at) => Math.fround(number + (own[at] ?? 0))));
    const found = picked.flatMap((row, at) =>
      picked.slice(0, at + 1).map((column) => gramIn(layer, sums)[1 + triangle(row) + column]),
    );
    expect(found).toEqual(wanted);
  },
);

test("an MoE layer's Gram matrices are deterministic, and do not affect its other results", async () => {
  const model = await openLayers(`${root}/fixtures/published/qwen35-moe`, POSITIONS);
  const [plain] = model.forward.layers;
  if (plain === undefined) throw new Error('the model has layers');
  const layer = withGram(plain);
  const state = { hidden: bells(TOKENS * model.forward.hiddenWidth) };
  const sums = await sumsOf(layer, state, { model });
  const before = await sumsOf(plain, state, { model });
  expect(sums.subarray(0, before.length).equals(before)).toBe(true);

  const kernels = loadForward({ addonPath, threads: 1, planRegisters });
  kernels.close();
  for (const isa of kernels.isas) {
    const again = await sumsOf(layer, state, { model, isa, threads: 3, ubatch: 1 });
    expect(again.equals(sums), isa).toBe(true);
  }

  const found: Record<string, number[]> = {};
  let at = 0;
  for (const { statistic, counts } of viewStatistics(layer.statistics, sums)) {
    const { moments, columns } = statistic;
    if (moments === undefined) continue;
    const each = 1 + (columns * (columns + 1)) / 2;
    const tokens = Array.from(
      { length: moments.matrices },
      (_, n) => gramIn(layer, sums)[at + n * each] ?? 0,
    );
    expect(tokens).toEqual(moments.matrices === 1 ? [TOKENS] : readCounts(counts));
    found[moments.tensors.join(' ').replace(/blk\.0\.|\.weight/g, '')] = tokens;
    at += moments.matrices * each;
  }
  expect(Object.entries(found).map(([names, { length }]) => `${names}: ${length}`)).toEqual([
    'attn_qkv attn_gate ssm_beta ssm_alpha: 1',
    'ssm_out: 1',
    'ffn_gate_exps ffn_up_exps ffn_gate_shexp ffn_up_shexp: 1',
    'ffn_down_exps: 6',
    'ffn_down_shexp: 1',
  ]);
});

const published = ['llama3', 'ministral3-fp8', 'mistral', 'qwen2', 'qwen3', 'qwen3-moe', 'smollm3'];
const sources = ['tiny-gemma4', 'tiny-gemma4-e', ...published.map((name) => `published/${name}`)];

test.each(sources)('%s: every matrix that is quantized has Gram matrices', async (name) => {
  const { forward } = await openLayers(`${root}/fixtures/${name}`, POSITIONS);
  for (const layer of [...forward.layers, forward.head]) {
    const matrices = layer.weights.filter(
      ({ isKeptF32, shape: [columns = 0] }) => !isKeptF32 && columns % 32 === 0,
    );
    const wanted = matrices.flatMap(({ tensor, joined }) => [tensor, joined ?? []].flat());
    const found = withGram(layer).statistics.flatMap(({ moments }) => moments?.tensors ?? []);
    expect(found.toSorted()).toEqual(wanted.toSorted());
  }
});

test('refuses Gram matrices that are too large for a file', () => {
  const layer: Layer = {
    ...layerOf(2 ** 17),
    operations: [{ kind: 'collect', from: 'x', statistic: 0 }],
    statistics: [{ names: ['w'], matrices: 1, columns: 2 ** 17 }],
    weights: [{ tensor: 'w', type: 'BF16', isKeptF32: false, shape: [2 ** 17, 1] }],
  };
  expect(() => withGram(layer)).toThrow('too large to refine');
});

test('experts too large for individual Gram matrices use a shared one', async () => {
  const { forward } = await openLayers(`${root}/fixtures/published/qwen3-moe`, POSITIONS);
  const layer = forward.layers[0] ?? expect.unreachable();
  const refined = (matrices: number): string[] => {
    const statistics = layer.statistics.map((each) =>
      each.names.join().includes('down_exps') ? { ...each, matrices, columns: 2048 } : each,
    );
    const all = withGram({ ...layer, statistics }).statistics;
    return all.flatMap(({ moments }) => moments?.tensors ?? []).filter((name) => /exps/.test(name));
  };
  const shared = ['blk.0.ffn_gate_exps.weight', 'blk.0.ffn_up_exps.weight'];
  expect(refined(128)).toEqual([...shared, 'blk.0.ffn_down_exps.weight']);
  expect(refined(256)).toEqual(shared);
});

test.each([
  { size: 0.5, energy: 25 },
  { size: 1000, energy: 100 },
])(
  'a first token of magnitude $size weighs as much as $energy of 512 ordinary tokens',
  async ({ size, energy }) => {
    const x = Float32Array.from({ length: TOKENS * 32 }, (_, at) =>
      (at >> 5) % POSITIONS ? 1 : size,
    );
    const operations = [{ kind: 'moments', from: 'x', statistic: 0 } as const];
    const layer = withAttentionGram({ ...layerOf(32), operations });
    const found = gramIn(layer, await sumsOf(layer, { x, hidden: bells(TOKENS * 2) }, {}));
    expect(Number(found[1]) / CHUNKS).toBeCloseTo((energy * POSITIONS) / 512 + POSITIONS - 1, 1);
  },
);

test.each([false, true])(
  "query and key heads get each other's Gram matrices, before RoPE (paired: %s)",
  async (isPaired) => {
    // All queries and keys are equal before RoPE, and a query sees two keys. So every sample is the same.
    const [query, key, base] = [[0.1, 0.2, -0.3, 0.4], [0.5, -0.2, 0.3, 0.7], 4];
    const rotate = (
      [a = 0, b = 0, c = 0, d = 0]: readonly number[],
      position: number,
    ): number[] => {
      const [fast, slow] = [position, position / Math.sqrt(base)];
      const { cos, sin } = Math;
      return [
        a * cos(fast) - c * sin(fast),
        b * cos(slow) - d * sin(slow),
        c * cos(fast) + a * sin(fast),
        d * cos(slow) + b * sin(slow),
      ];
    };
    const rowsOf = (row: readonly number[]): Float32Array =>
      Float32Array.from(
        Array.from({ length: TOKENS }, (_, at) => rotate(row, at % POSITIONS)).flat(),
      );
    const statistics = layerOf(4).statistics.map((each) => ({ ...each, headWidth: 4 }));
    const attention = {
      queries: 'q',
      keys: 'k',
      width: 4,
      window: 2,
      scale: 1,
      table: 0,
      isPaired,
    };
    const layer: Layer = {
      ...layerOf(4),
      operations: [{ kind: 'head moments', ...attention, queryStatistic: 0, keyStatistic: 1 }],
      statistics: [...statistics, ...statistics],
      reads: ['q', 'k'].map((register) => ({ register, width: 4 })),
    };
    const angles = [ropeAnglesOf({ width: 4, base }, POSITIONS)];
    const found = gramIn(
      layer,
      await sumsOf(layer, { q: rowsOf(query), k: rowsOf(key) }, { angles }),
    );
    const difference = rotate(key, -1).map((earlier, at) => (key[at] ?? 0) - earlier);
    for (const [side, halves] of [difference, query].entries()) {
      const sample = isPaired ? [0, 2, 1, 3].map((at) => halves[at] ?? 0) : halves;
      const products = sample.flatMap((a, row) => sample.slice(0, row + 1).map((b) => a * b));
      const sums = [...found.subarray(side * (1 + triangle(4)) + 1).subarray(0, triangle(4))];
      const samples = Math.round((sums[0] ?? 0) / (products[0] ?? 0));
      expect(samples).toBeGreaterThan(CHUNKS);
      expect(sums).toEqual(products.map((product) => expect.closeTo(samples * product, 4)));
    }
  },
);

test('per-head Gram matrices are deterministic', async () => {
  const model = await openLayers(`${root}/fixtures/published/llama3`, POSITIONS);
  const layer = withAttentionGram(withGram(model.forward.layers[0] ?? expect.unreachable()));
  const state = { hidden: bells(TOKENS * model.forward.hiddenWidth) };
  const sums = await sumsOf(layer, state, { model });
  expect(gramIn(layer, sums).at(-1)).toBeGreaterThan(0);
  const again = await sumsOf(layer, state, { model, isa: 'scalar', threads: 3, ubatch: 1 });
  expect(again.equals(sums)).toBe(true);
});

test.each(sources)('%s: heads have Gram matrices unless they have a norm', async (name) => {
  const { forward } = await openLayers(`${root}/fixtures/${name}`, POSITIONS);
  for (const [at, layer] of forward.layers.entries()) {
    const hasNorm = layer.weights.some(({ tensor }) => tensor.includes('attn_q_norm'));
    const found = withAttentionGram(layer).statistics.flatMap(
      ({ moments }) => moments?.tensors ?? [],
    );
    expect(found).toEqual(hasNorm ? [] : [`blk.${at}.attn_q.weight`, `blk.${at}.attn_k.weight`]);
  }
});
