/**
 * Benchmarks how many source bytes per second this machine quantizes, all threads together.
 *
 *   Kernels ──▶ rounds of small jobs on all threads ──▶ bytes a second
 *
 * The minimum time counts, since other programs can only add to it. So a machine never seems faster than it is,
 * and does not seem slow permanently because it was busy once.
 */

import { blockTypes } from '../../core/gguf/block-types.ts';
import type { Clock, Kernels } from '../../ports/index.ts';

// Fits the cache of one core, and takes a kernel well below 10 ms.
const ROWS = 32;
const COLUMNS = 1024;
const SOURCE_BYTES: number = ROWS * COLUMNS * 2;
// The most common type; slower than the plain types, and faster than the codebook types.
const TYPE = 'Q4_K';
const REPETITIONS_MIN = 20;
const JOBS_PER_THREAD = 4;
// On a machine as busy as this, more iterations would not help.
const MEASURE_MS_MAX = 1500;

/** @param cpuSeconds CPU time used by this process */
export async function benchmarkSpeed(
  kernels: Pick<Kernels, 'info' | 'quantize'>,
  clock: Clock,
  cpuSeconds?: () => number,
): Promise<number> {
  const { threads } = kernels.info;
  const source = syntheticSource(ROWS * COLUMNS);
  const startMs = clock.now();
  let leastMs = Number.POSITIVE_INFINITY;
  const startSeconds = cpuSeconds?.() ?? 0;
  let count = 0;
  // A single job could have a core to itself, which would count its hyperthread as another.
  const jobsEach = threads === 1 ? 1 : JOBS_PER_THREAD;
  while (count < REPETITIONS_MIN * threads) {
    count += jobsEach * threads;
    const roundMs = clock.now();
    await Promise.all(Array.from({ length: jobsEach * threads }, () => runJob(kernels, source)));
    leastMs = Math.min(leastMs, Math.max(clock.now() - roundMs, 1e-3) / jobsEach);
    if (clock.now() - startMs > MEASURE_MS_MAX) break;
  }
  // On a very busy machine every job has waited for a processor.
  const cpuMs = (1000 * ((cpuSeconds?.() ?? 0) - startSeconds)) / count;
  if (cpuMs > 0) leastMs = Math.min(leastMs, cpuMs);
  return Math.round((SOURCE_BYTES * threads * 1000) / leastMs);
}

async function runJob(kernels: Pick<Kernels, 'quantize'>, source: Uint8Array): Promise<void> {
  const { type, into } = target();
  await kernels.quantize({
    source,
    element: 'BF16',
    rows: ROWS,
    columns: COLUMNS,
    targets: [{ type, into }],
  });
}

function target(): { type: number; into: Uint8Array } {
  const { id, blockElements, blockBytes } = blockTypes[TYPE];
  return { type: id, into: new Uint8Array(((ROWS * COLUMNS) / blockElements) * blockBytes) };
}

/** BF16 numbers of both signs between 2^-7 and 2, in random order, like weights. */
export function syntheticSource(elements: number): Uint8Array {
  const source = new Uint8Array(2 * elements);
  let state = 1;
  for (let at = 0; at < source.length; at += 2) {
    // The generator MINSTD; any other would do.
    state = (state * 48_271) % 2_147_483_647;
    source[at] = state & 0xff;
    source[at + 1] = 0x3c | (state & 0x80) | ((state >> 9) & 0x03);
  }
  return source;
}
