/**
 * Accumulates the losses for the perplexity, as exact integers like every other sum.
 *
 *   (largest, sum, target's logit) of each token ──▶ losses of the second half of each chunk ──▶ sums
 *
 * A token counts if at least half a chunk precedes it and one token follows it, as in llama-perplexity.
 * Numbers: kernels/contract/DET-1.md, "Perplexity".
 */

import { assert } from '../../util/assert.ts';
import { addFixed, writeFixed } from '../importance/fixed-point.ts';
import { COUNT_BYTES, countsOffset, gramOffset, SUM_BYTES } from '../importance/statistics.ts';
import { lossStatistic } from '../models/forward/measured-model.ts';
import { ln } from '../models/forward/rope-angles.ts';
import type { Statistic } from '../models/forward.ts';

const NUMBERS_A_TOKEN = 3;

export class LossSums {
  readonly #positions: number;
  readonly #sums = new Uint8Array(SUM_BYTES * lossStatistic.columns);
  #count = 0n;

  constructor(positions: number) {
    this.#positions = positions;
  }

  /** @param losses (chunks × positions × 3) */
  add(losses: Float32Array | undefined): void {
    assert(losses !== undefined, 'the head leaves its losses');
    const perChunk = this.#positions * NUMBERS_A_TOKEN;
    for (let start = 0; start < losses.length; start += perChunk) {
      this.#addChunk(losses.subarray(start, start + perChunk));
    }
  }

  #addChunk(losses: Float32Array): void {
    let sum = 0;
    let squares = 0;
    for (let at = Math.floor(this.#positions / 2); at < this.#positions - 1; at++) {
      const [largest = 0, exponentials = 0, target = 0] = losses.subarray(
        at * NUMBERS_A_TOKEN,
        (at + 1) * NUMBERS_A_TOKEN,
      );
      const loss = ln(exponentials) + largest - target;
      sum += loss;
      squares += loss * loss;
      this.#count++;
    }
    const fixed = new Uint8Array(SUM_BYTES * lossStatistic.columns);
    writeFixed([lossStatistic], Float64Array.of(Math.max(0, sum), squares), fixed);
    addFixed(this.#sums, fixed);
  }

  /**
   * The layer's own sums and counts, each followed by those of the losses.
   * @param statistics of `own`
   */
  join(statistics: readonly Statistic[], own: Uint8Array): Uint8Array {
    const sumsEnd = countsOffset(statistics);
    const joined = new Uint8Array(own.length + this.#sums.length + COUNT_BYTES);
    joined.set(own.subarray(0, sumsEnd));
    joined.set(this.#sums, sumsEnd);
    const countsEnd = gramOffset(statistics);
    const at = countsEnd + this.#sums.length;
    joined.set(own.subarray(sumsEnd, countsEnd), sumsEnd + this.#sums.length);
    new DataView(joined.buffer).setBigUint64(at, this.#count, true);
    joined.set(own.subarray(countsEnd), at + COUNT_BYTES);
    return joined;
  }
}
