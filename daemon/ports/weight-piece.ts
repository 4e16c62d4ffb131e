/** Where a forward pass finds the rows of a weight. Re-exported by index.ts. */

export type WeightPiece = MappedPiece | ComputedPiece;

/** Rows of a weight that no file has, such as merged ones. A prepared layer holds them in memory. */
export interface ComputedPiece {
  readonly rows: number;
  readonly bytes: number;
  /** @param offset from the start of the piece */
  read(offset: number, into: Uint8Array): Promise<void>;
}

/** Rows of a weight that are contiguous in a file. */
export interface MappedPiece {
  readonly path: string;
  /** Bytes. */
  readonly offset: number;
  /** 0 where it has the factors of the rows before it, back to the last such piece. */
  readonly rows: number;
  /** Throws if the file has changed. Set for files that other programs may write to. */
  readonly checkUnchanged?: () => Promise<void>;
}
