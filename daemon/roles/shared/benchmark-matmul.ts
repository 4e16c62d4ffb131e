/**
 * Benchmark products: times how fast this machine multiplies with matrices of bf16 and other weights.
 *
 *   Forward + where its weights lie ──▶ one product, timed ──▶ multiplications a second of a layer
 *   made-up weights in a file       ──▶ the same           ──▶ what machines tell each other
 *
 * Reads one matrix of a model, some MiB. The speed of quantizing tells little about that of
 * products: a CPU with tiles multiplies up to eight times as fast as one without, and quantizes
 * twice as fast. As in benchmark-types.ts the least time counts, on a busy machine that of the processors.
 */

import { LayerWriter } from '../../core/models/forward/layer-writer.ts';
import type { Forward, Layer, Weight } from '../../core/models/forward.ts';
import type { ForwardKernels, PlacedWeight } from '../../ports/index.ts';
import { syntheticSource } from './benchmark-speed.ts';
import { type BusyClock, timed } from './benchmark-types.ts';

// With more tokens, the product of a dense matrix is not faster.
const TOKENS = 512;
const TURNS = 3;
const TURNS_MS = 400;
// A disk reads so much in a moment.
const WEIGHT_BYTES_MAX: number = 64 * 1024 * 1024;
// A whole layer, with attention, norms, experts of few tokens and sums, does 0.7 of the
// multiplications that such a product alone does in the same time: docs/bench.md.
export const LAYER_SHARE = 0.7;

/** Undefined if every matrix of the model is too large. */
export async function benchmarkMatmul(
  { layers }: Forward,
  place: (weight: Weight) => PlacedWeight,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number | undefined> {
  const weight = layers.map(largestMatmul).find((found) => found !== undefined);
  if (weight === undefined) return undefined;
  const matmul = { placed: place(weight), tokens: TOKENS, turns: TURNS, turnsMs: TURNS_MS };
  return LAYER_SHARE * (await perSecond(matmul, kernels, clock));
}

// A matrix that fits the caches of one core, and tokens enough for every kernel's widest tile.
const SYNTHETIC_COLUMNS = 1024;
const SYNTHETIC_ROWS = 256;
const SYNTHETIC_TOKENS = 256;
// Short, since another program may have the core, and nobody wants to wait for a daemon to start.
const SYNTHETIC_RUNS = 20;
const SYNTHETIC_RUNS_MS = 100;

/** The content of the file for `benchmarkMultiplying`. */
export function multipliedWeights(): Uint8Array {
  return syntheticSource(SYNTHETIC_ROWS * SYNTHETIC_COLUMNS);
}

/** The speed that machines tell each other: see Hello.multiplicationsPerSecond. */
export async function benchmarkMultiplying(
  path: string,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number> {
  const shape = [SYNTHETIC_COLUMNS, SYNTHETIC_ROWS];
  const weight: Weight = { tensor: 'made', type: 'BF16', isKeptF32: false, shape };
  const placed = { weight, pieces: [{ path, offset: 0, rows: SYNTHETIC_ROWS }] };
  const matmul = {
    placed,
    tokens: SYNTHETIC_TOKENS,
    turns: SYNTHETIC_RUNS,
    turnsMs: SYNTHETIC_RUNS_MS,
  };
  return Math.round(await perSecond(matmul, kernels, clock));
}

interface TimedMatmul {
  readonly placed: PlacedWeight;
  readonly tokens: number;
  /** The most turns, and the milliseconds for them; but at least two turns. */
  readonly turns: number;
  readonly turnsMs: number;
}

/** Multiplications a second of a product with the matrix, by the fastest turn. */
async function perSecond(
  { placed, tokens, turns, turnsMs }: TimedMatmul,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number> {
  const { weight } = placed;
  const [columns = 0, rows = 1] = weight.shape;
  const writer = new LayerWriter(new Map([[weight.tensor, weight]]), '');
  writer.read('from', columns);
  writer.matmul('into', 'from', weight.tensor);
  writer.leave('into');
  const prepared = await kernels.prepareLayer(writer.finish(), [placed], []);
  try {
    const job = {
      chunks: 1,
      positions: tokens,
      state: new Map([
        ['from', new Float32Array(tokens * columns).fill(1)],
        ['into', new Float32Array(tokens * rows)],
      ]),
      scratch: new Uint8Array(prepared.scratchBytes(1, tokens)),
    };
    const startMs = clock.now();
    let leastMs = Number.POSITIVE_INFINITY;
    for (let turn = 0; turn < turns && (turn < 2 || clock.now() - startMs < turnsMs); turn++) {
      leastMs = Math.min(leastMs, await timed(clock, kernels.threads, () => prepared.run(job)));
    }
    return (tokens * columns * rows * 1000) / leastMs;
  } finally {
    prepared.close();
  }
}

function largestMatmul({ operations, weights }: Layer): Weight | undefined {
  const multiplied = new Set(
    operations.flatMap((operation) => (operation.kind === 'product' ? [operation.weight] : [])),
  );
  return weights
    .filter((weight) => multiplied.has(weight.tensor) && bytesOf(weight) <= WEIGHT_BYTES_MAX)
    .reduce<Weight | undefined>((largest, weight) => {
      return largest === undefined || bytesOf(weight) > bytesOf(largest) ? weight : largest;
    }, undefined);
}

/** An upper limit: no weight has more than four bytes an element. */
function bytesOf({ shape }: Weight): number {
  return shape.reduce((product, size) => product * size, 4);
}
