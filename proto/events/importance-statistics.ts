/**
 * The numbers of `--show-statistics`, as plain JSON.
 *
 *   daemon/core/importance/show-statistics.ts ──▶ ImportanceStatistics ──▶ cli/views/statistics-view.ts
 *
 * All but `stats` are computed from the mean squares of columns that some token has reached.
 */

/** The numbers of today's llama-imatrix, by their names in a file; docs/internals/imatrix.md has the formulas. */
export interface EntryStats extends Partial<Distances> {
  readonly sum_sq: number;
  readonly mean: number;
  readonly elements: number;
  readonly std_deviation: number;
  readonly skewness: number;
  readonly kurtosis: number;
  readonly h_norm: number;
}

/** From the same tensor in the nearest earlier layer. */
export interface Distances {
  readonly gain: number;
  readonly l2_dist: number;
  readonly cossim: number;
  readonly pearson: number;
  readonly covariance: number;
}

export interface TensorStatistics {
  readonly tensor: string;
  /** Absent if the tensor belongs to no layer. */
  readonly layer?: number;
  /** The number of such columns, over all slices. */
  readonly columns: number;
  readonly sum: number;
  readonly least: number;
  readonly most: number;
  readonly mean: number;
  /** The root of the mean squared distance from the mean. */
  readonly deviation: number;
  /** Per cent of the columns above 1e-5. */
  readonly active: number;
  /** In bits, of the columns' shares of the sum. */
  readonly entropy: number;
  /** The entropy as per cent of what equal columns would have. */
  readonly evenness: number;
  /** Per cent of the columns more than one deviation above the mean. */
  readonly outliers: number;
  /** The cosine with the same tensor one layer before; absent if that has another size or does not exist. */
  readonly similarity?: number;
  readonly stats: EntryStats;
}

/** Means over a layer's tensors, weighted by their number of columns. */
export interface LayerStatistics {
  readonly layer: number;
  readonly sum: number;
  readonly outliers: number;
  /** These over the tensors that have them. */
  readonly similarity?: number;
  readonly stats: Partial<Distances>;
}

export interface ImportanceStatistics {
  readonly file: string;
  readonly datasets: readonly string[];
  readonly chunks: number;
  readonly chunkSize: number;
  /** Sorted by layer, then by name; those outside of layers last. */
  readonly tensors: readonly TensorStatistics[];
  readonly layers: readonly LayerStatistics[];
}
