/** The port of the kernel that merges an adapter. Re-exported by index.ts. */

/** A matrix whose entry (i, j) is values[i · step + j · rankStep]. */
export interface MergeFactor {
  readonly values: Float32Array;
  readonly step: number;
  readonly rankStep: number;
}

/** Adds scale · Σⱼ left(row, j) · right(column, j) to each element (docs/internals/adapters.md). */
export interface MergeJob {
  /** `rows` rows of `columns` elements, which are replaced by the results. */
  readonly bytes: Uint8Array;
  /** F32, F16 or BF16. */
  readonly element: string;
  readonly rows: number;
  readonly columns: number;
  readonly rank: number;
  readonly scale: number;
  readonly left: MergeFactor;
  readonly right: MergeFactor;
  /** DoRA: the length that each row gets. */
  readonly magnitudes?: Float32Array | undefined;
}

export interface MergeKernels {
  /** Runs on the addon's own threads; rejects only on a bug. */
  merge(job: MergeJob): Promise<void>;
}
