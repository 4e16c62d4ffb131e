/** Collects what one layer returns for the chunks of a lease: sums, peaks, losses or a list of values for each token. */

import { sumsBytes } from '../../core/importance/statistics.ts';
import { countedOf, type MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { LossSums } from '../../core/score/loss-sums.ts';
import { accumulatedIn, isListing, isReduced, listOf } from '../../core/score/passes.ts';
import { encodePeaks } from '../../core/score/peaks.ts';
import type { LayerJob } from '../../ports/index.ts';
import { borrowZeros, returnBuffer } from '../../util/buffer-pool.ts';
import type { StageIo } from './stage-io.ts';
import type { Ubatch } from './ubatch.ts';

export class LayerSums {
  readonly #model: MeasuredModel;
  readonly #index: number;
  /** Sums of the layer's own statistics, or its list. */
  readonly #own: Uint8Array;
  readonly #losses: LossSums | undefined;

  private constructor(model: MeasuredModel, index: number, own: Uint8Array) {
    this.#model = model;
    this.#index = index;
    this.#own = own;
    this.#losses = model.loss?.layer === index ? new LossSums(model.positions) : undefined;
  }

  static async open(model: MeasuredModel, index: number, io: StageIo): Promise<LayerSums> {
    const statistics = model.listed ? accumulatedIn(model, index) : model.layers[index]?.statistics;
    const bytes = sumsBytes(statistics ?? []);
    return new LayerSums(model, index, (await io.pagedSums?.(index, bytes)) ?? borrowZeros(bytes));
  }

  /** The buffer in which the kernels accumulate. */
  get target(): Pick<LayerJob, 'sums'> {
    return isListing(this.#model, this.#index) ? {} : { sums: this.#own };
  }

  /** Called after each kernel call. */
  addLosses({ state }: Pick<LayerJob, 'state'>): void {
    this.#losses?.add(state.get(this.#model.loss?.register ?? ''));
  }

  /** Called when all chunks of the micro-batch have passed the layer. */
  addList(ubatch: Ubatch): void {
    const model = this.#model;
    if (model.listed === undefined || !isListing(model, this.#index)) return;
    const first = countedOf(model).first * model.listed.width;
    for (const [at, chunk] of ubatch.chunks.entries()) {
      const list = listOf(model, this.#own, chunk);
      const [all] = ubatch.views([model.listed], at);
      list.set(all?.subarray(first, first + list.length) ?? []);
    }
  }

  /** Stores them, and frees their buffer. @param chunks how many the lease has */
  async keep(io: StageIo, chunks: number): Promise<void> {
    const statistics = this.#model.layers[this.#index]?.statistics ?? [];
    const hasOnlyPeaks = isReduced(this.#model, this.#index);
    const sums = hasOnlyPeaks ? encodePeaks(statistics, this.#own, chunks) : this.#own;
    await io.keepSums(this.#index, this.#losses?.join(statistics, sums) ?? sums);
    returnBuffer(this.#own);
  }
}
