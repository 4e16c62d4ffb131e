/**
 * Goal: refined blocks change the outputs of their rows less than llama.cpp's, with the same bytes everywhere.
 * Method: llama.cpp makes the plain blocks and reads both; outputs are computed here, in binary64.
 *
 * @module-tag long
 */

import { afterAll, describe, expect, test } from 'vitest';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../../daemon/core/gguf/block-types.ts';
import { isRefinable, splitGram, squareBytes } from '../../daemon/core/importance/gram.ts';
import { spansOf } from '../../daemon/core/models/forward/with-gram.ts';
import type { QuantizeJob } from '../../daemon/ports/index.ts';
import { joinBytes } from '../../proto/encoding/bytes.ts';
import { ggmlNumbers, whyNoGgml } from '../oracle/ggml.ts';
import { printLeftOut } from '../oracle/left-out-sets.ts';
import { Random } from '../oracle/sample-rows.ts';
import { finishGram } from '../reference/finish-gram.ts';
import { addonPath } from '../support/built.ts';

// More than the lanes of any instruction set, and no multiple of them.
const [ROWS, COLUMNS, TOKENS, SHARED] = [19, 512, 2048, 24];
const types = (Object.keys(blockTypes) as BlockTypeName[]).filter((type) => isRefinable(type));
const random = new Random(44);
const bells = (length: number, size = 1): Float32Array =>
  Float32Array.from({ length }, () => size * random.bell());
const dot = (a: Float32Array, b: Float32Array): number => {
  let sum = 0;
  for (let i = 0; i < a.length; i++) sum += (a[i] ?? 0) * (b[i] ?? 0);
  return sum;
};
const sumSquares = (values: readonly number[]): number => values.reduce((sum, x) => sum + x * x, 0);
const cut = (all: Float32Array, width: number): Float32Array[] =>
  Array.from({ length: all.length / width }, (_, at) => all.subarray(at * width, (at + 1) * width));

/** Tokens whose columns have a few causes in common. */
const causes = cut(bells(COLUMNS * SHARED, 0.3), SHARED);
const drawTokens = (length: number): Float32Array[] =>
  Array.from({ length }, () => {
    const shared = bells(SHARED);
    return Float32Array.from(causes, (own) => dot(own, shared) + random.bell());
  });

function gramOf(tokens: readonly Float32Array[]): Uint8Array {
  const columns = causes.map((_, column) => Float32Array.from(tokens, (x) => x[column] ?? 0));
  const sums = columns.flatMap((a, row) => columns.slice(0, row + 1).map((b) => dot(a, b)));
  const statistic = {
    names: [],
    matrices: 0,
    columns: COLUMNS,
    moments: { tensors: [], matrices: 1 },
  };
  const bytes = new Uint8Array(Float32Array.from([tokens.length, ...sums]).buffer);
  const square = new Uint8Array(2 * COLUMNS ** 2);
  const [span] = splitGram([statistic], bytes)[0]?.matrices[0] ?? [];
  if (span !== undefined) finishGram({ ...span, square });
  return square;
}

const weights = bells(ROWS * COLUMNS, 0.02);
const measured = drawTokens(TOKENS);
const moments = gramOf(measured);
const unseen = drawTokens(256);
const fastest = loadKernels({ addonPath, threads: 1 });
const opened = fastest.info.isas.map((isa) => loadKernels({ addonPath, threads: 1, isa }));
printLeftOut(fastest.info.isas);
afterAll(() => {
  for (const kernels of [fastest, ...opened]) kernels.close();
});

// IQ2 cannot be made without it.
const importanceOf = (type: BlockTypeName): Float32Array | undefined =>
  type.startsWith('IQ2') ? new Float32Array(COLUMNS).fill(1) : undefined;

/** Plain blocks without Gram matrices. */
async function make(
  type: BlockTypeName,
  given: Uint8Array | undefined,
  {
    values = weights,
    columns = COLUMNS,
    kernels = fastest,
    job = {} as Partial<QuantizeJob>,
    keepsGrid = false,
  } = {},
): Promise<Buffer> {
  const rows = values.length / columns;
  const into = Buffer.alloc(rows * rowBytes(type, columns));
  const source = new Uint8Array(values.slice().buffer);
  const targets = [{ type: blockTypes[type].id, isRefined: given !== undefined, keepsGrid, into }];
  const result = await kernels.quantize({
    source,
    element: 'F32',
    rows,
    columns,
    moments: given,
    importance: importanceOf(type),
    ...job,
    targets,
  });
  expect(result).toMatchObject({ ok: true, digests: [await kernels.sha256(into)] });
  return into;
}

const why = whyNoGgml();
if (why !== undefined) console.warn(`The comparison with llama.cpp is left out: ${why}.`);

describe.each(types)('%s', (type) => {
  test.skipIf(why !== undefined)("lowers every row's error on held-out tokens", async () => {
    const errorsOf = (blocks: Uint8Array): number[] => {
      const errors = ggmlNumbers(type, blocks, weights.length).map((x, i) => x - (weights[i] ?? 0));
      return cut(errors, COLUMNS).map((row) =>
        unseen.reduce((sum, x) => sum + dot(row, x) ** 2, 0),
      );
    };
    // oracle/quantizers*.test.ts shows that the plain blocks are llama.cpp's.
    const before = errorsOf(await make(type, undefined));
    const left = errorsOf(await make(type, moments)).map(
      (error, row) => error / (before[row] ?? 0),
    );
    expect(Math.max(...left)).toBeLessThan(0.85);
  });

  test('gives the same bytes for any instruction set and row split', async () => {
    const whole = await make(type, moments);
    for (const kernels of opened) {
      const parts = [weights.subarray(0, 2 * COLUMNS), weights.subarray(2 * COLUMNS)];
      const made = await Promise.all(
        parts.map((values) => make(type, moments, { values, kernels })),
      );
      expect(Buffer.concat(made).equals(whole), kernels.info.isa).toBe(true);
    }
  });

  test('gives the unrefined blocks for all-zero Gram matrices', async () => {
    const made = await make(type, new Uint8Array(moments.length));
    expect(made.equals(await make(type, undefined))).toBe(true);
  });

  test('gives finite blocks even for random bytes as Gram matrices', async () => {
    const source = await make(
      type,
      moments.map(() => random.bits()),
    );
    const targets = [{ type: blockTypes.F32.id, into: new Uint8Array(weights.byteLength) }];
    const job = { source, element: type, rows: ROWS, columns: COLUMNS, targets };
    expect((await fastest.quantize(job)).ok).toBe(true);
  });
});

const errorsIn = (type: BlockTypeName, blocks: Uint8Array, values = weights): Float32Array =>
  ggmlNumbers(type, blocks, values.length).map((x, at) => x - (values[at] ?? 0));

/** Squares of bfloat16, one below the other. */
function createSquares(
  rows: number,
  width: number,
  entry: (row: number, column: number) => number,
) {
  const numbers = Float32Array.from({ length: rows * width }, (_, at) =>
    entry(Math.floor(at / width), at % width),
  );
  return new Uint8Array(Uint16Array.from(new Uint32Array(numbers.buffer), (x) => x >>> 16).buffer);
}

const identity = createSquares(COLUMNS, COLUMNS, (row, column) => Number(row === column));

test.skipIf(why !== undefined).each(['Q2_K', 'Q4_K', 'Q5_K', 'Q6_K', 'IQ4_XS', 'Q4_1'] as const)(
  "refitting %s finds better scales than llama.cpp's, even if columns are independent",
  async (type) => {
    const plain = errorsIn(type, await make(type, undefined));
    const refitted = errorsIn(type, await make(type, identity));
    expect(dot(refitted, refitted) / dot(plain, plain)).toBeLessThan(0.995);
  },
);

describe('per-head rounding', () => {
  const [HEADS, WIDTH, RANK] = [2, 32, 3];
  const values = bells(HEADS * WIDTH * COLUMNS, 0.02);
  // What each row is multiplied with: the outputs of a head count in only a few directions.
  const partners = cut(bells(HEADS * WIDTH * RANK), RANK);
  const entry = (row: number, column: number): number => {
    const [own, other] = [partners[row], partners[row - (row % WIDTH) + column]];
    return own && other ? dot(own, other) / RANK : 0;
  };
  const damped = (row: number, column: number) =>
    entry(row, column) + (row % WIDTH === column ? 0.3 : 0);
  const headGram = {
    values: createSquares(HEADS * WIDTH, WIDTH, damped),
    width: WIDTH,
    firstRow: 0,
  };
  const round = (type: BlockTypeName, job: Partial<QuantizeJob>, more = {}): Promise<Buffer> =>
    make(type, identity, { values, job, ...more });

  function productError(type: BlockTypeName, blocks: Uint8Array): number {
    const errors = cut(errorsIn(type, blocks, values), COLUMNS);
    const terms = errors.flatMap((own, row) => {
      const head = errors.slice(row - (row % WIDTH)).slice(0, WIDTH);
      return head.map((other, column) => entry(row, column) * dot(own, other));
    });
    return terms.reduce((sum, term) => sum + term);
  }

  test.skipIf(why !== undefined).each(['Q4_K', 'IQ4_NL', 'IQ2_S'] as const)(
    'more than halves the error of the product in %s, even if a head is split',
    async (type) => {
      const alone = productError(type, await round(type, {}));
      expect(productError(type, await round(type, { headGram })) / alone).toBeLessThan(0.5);
      const parts = await Promise.all([
        round(type, { headGram }, { values: values.subarray(0, 45 * COLUMNS) }),
        round(
          type,
          { headGram: { ...headGram, firstRow: 45 } },
          { values: values.subarray(45 * COLUMNS) },
        ),
      ]);
      expect(productError(type, joinBytes(parts)) / alone).toBeLessThan(0.5);
    },
  );

  test('gives each row the same blocks with any instruction set, and when rows are interleaved', async () => {
    const [blocks, bytes] = [await round('Q4_K', { headGram }), rowBytes('Q4_K', COLUMNS)];
    const interleaved = partners.map((_, row) => {
      const source = row - (row % WIDTH) + (row % 2) * (WIDTH / 2) + ((row % WIDTH) >> 1);
      return blocks.subarray(source * bytes, (source + 1) * bytes);
    });
    for (const kernels of opened) {
      const made = await round('Q4_K', { headGram, headRows: WIDTH }, { kernels });
      expect(made.equals(joinBytes(interleaved)), kernels.info.isa).toBe(true);
    }
  });

  test('has no effect with all-zero Gram matrices', async () => {
    const zeros = { ...headGram, values: headGram.values.map(() => 0) };
    expect(await round('Q4_K', { headGram: zeros })).toEqual(await round('Q4_K', {}));
  });

  test.each(types)('makes valid %s from any bytes', async (type) => {
    const garbage = { ...headGram, values: headGram.values.map(() => random.bits()) };
    const source = await round(type, { headGram: garbage });
    const targets = [{ type: blockTypes.F32.id, into: new Uint8Array(values.byteLength) }];
    const job = { source, element: type, rows: HEADS * WIDTH, columns: COLUMNS, targets };
    expect((await fastest.quantize(job)).ok).toBe(true);
  });

  test('refuses rows beyond the last head', async () => {
    await expect(round('Q4_K', { headGram: { ...headGram, firstRow: 1 } })).rejects.toThrow(
      'too short',
    );
  });
});

test('a wide row is refined span by span', async () => {
  const columns = 8192 + 96;
  const spans = spansOf(columns);
  expect(spans).toEqual([4352, 3936]);
  const values = bells(columns, 0.02);
  // 1 on the diagonal, and beside it a number of each span's own.
  const squares = spans.map((span, at) => {
    const square = new Uint16Array(span * span).fill(0x3e00 + 0x80 * at);
    for (let row = 0; row < span; row++) square[row * (span + 1)] = 0x3f80;
    return new Uint8Array(square.buffer);
  });
  const parts = [values.subarray(0, spans[0]), values.subarray(spans[0])].map((part, at) =>
    make('Q4_0', squares[at], { values: part, columns: part.length }),
  );
  const whole = await make('Q4_0', joinBytes(squares), { values, columns });
  expect(whole.equals(Buffer.concat(await Promise.all(parts)))).toBe(true);
  expect(whole.equals(await make('Q4_0', undefined, { values, columns }))).toBe(false);
});

test('a job can request narrower spans of whole blocks', async () => {
  const columns = 2 * COLUMNS;
  const values = weights.subarray(0, columns);
  const split = (gramSpan: number): Promise<Buffer> =>
    make('Q4_K', joinBytes([moments, moments]), {
      values,
      columns,
      job: { gramSpan },
    });
  expect(await split(COLUMNS)).toEqual(await make('Q4_K', moments, { values }));
  for (const span of [0, 100, 16_384]) await expect(split(span)).rejects.toThrow('invalid span');
});

describe('scaled channels', () => {
  const channelFactors = Float32Array.from(
    { length: COLUMNS + ROWS },
    (_, at) => 0.5 + ((at * 7) % 13) / 4,
  );
  const factorOf = (at: number): number => channelFactors[at] ?? 0;
  const scaled = weights.map(
    (weight, at) =>
      Math.fround(weight * factorOf(at % COLUMNS)) * factorOf(COLUMNS + Math.floor(at / COLUMNS)),
  );

  test('give the same blocks as pre-scaled weights', async () => {
    const made = await make('Q4_K', undefined, { job: { channelFactors } });
    expect(made.equals(await make('Q4_K', undefined, { values: scaled }))).toBe(true);
  });

  test.skipIf(why !== undefined)(
    'are refined as well as with the Gram matrix of scaled tokens',
    async () => {
      const inverse = (x: Float32Array): Float32Array => x.map((value, at) => value / factorOf(at));
      const errorOf = (blocks: Uint8Array): number => {
        const errors = ggmlNumbers('Q4_K', blocks, scaled.length).map(
          (x, i) => x - (scaled[i] ?? 0),
        );
        const outputs = unseen
          .map(inverse)
          .flatMap((x) => cut(errors, COLUMNS).map((row) => dot(row, x)));
        return sumSquares(outputs);
      };
      const direct = errorOf(await make('Q4_K', gramOf(measured.map(inverse)), { values: scaled }));
      const made = await make('Q4_K', moments, { job: { channelFactors } });
      expect(errorOf(made) / direct).toBeCloseTo(1, 1);
      expect(errorOf(await make('Q4_K', moments, { values: scaled })) / direct).toBeGreaterThan(
        1.2,
      );
      for (const kernels of opened) {
        expect(
          (await make('Q4_K', moments, { job: { channelFactors }, kernels })).equals(made),
        ).toBe(true);
      }
    },
  );

  test.each([0, -1, Number.NaN, Infinity])('refuse a factor of %s', async (wrong) => {
    const job = { channelFactors: channelFactors.with(3, wrong) };
    await expect(make('Q4_K', undefined, { job })).rejects.toThrow('not positive and finite');
  });
});

test.skipIf(why !== undefined)(
  'Q4_0 preserves weights that are already on a 4-bit grid, and leaves other blocks unchanged',
  async () => {
    // Each block has levels from `low` to `high`, and both occur.
    const ranges = [8, 7, 6, 5, 4, 3, 2, 1].flatMap((low) =>
      [7, 4, 1, 0].map((high) => [-low, high]),
    );
    const onGrid = ranges.flatMap(([low = 0, high = 0], block) =>
      Array.from({ length: 32 }, (_, at) => ((block + 3) / 1024) * (low + (at % (high - low + 1)))),
    );
    const values = Float32Array.from([...onGrid, ...weights.subarray(0, COLUMNS)]);
    const [plain, kept] = [
      await make('Q4_0', undefined, { values }),
      await make('Q4_0', undefined, { values, keepsGrid: true }),
    ];
    const worstOf = (blocks: Buffer): number => {
      const numbers = ggmlNumbers('Q4_0', blocks, values.length);
      return Math.max(
        ...onGrid.map((value, at) => value && Math.abs((numbers[at] ?? 0) / value - 1)),
      );
    };
    // The precision of the scale.
    expect(worstOf(kept)).toBeLessThanOrEqual(2 ** -11);
    expect(worstOf(plain)).toBeGreaterThan(0.1);
    const others = rowBytes('Q4_0', onGrid.length);
    expect(kept.subarray(others).equals(plain.subarray(others))).toBe(true);
    await expect(make('Q4_K', undefined, { keepsGrid: true })).rejects.toThrow(
      'cannot keep a grid',
    );
  },
);

test('refuses a job that does not match its Gram matrices', async () => {
  await expect(make('Q8_0', moments)).rejects.toThrow('type cannot be refined');
  await expect(make('Q4_K', new Uint8Array(squareBytes(256)))).rejects.toThrow('wrong length');
});
