/**
 * Decides whether a run of zeros in a weights file is a hole in a download.
 *
 *   beginning and end of the zeros, tensors ──▶ a hole in a download, or matrices of zeros
 *
 * A downloader that preallocates gives a file its full size, with zeros for everything that is missing.
 * Legitimate zeros start and end on a row boundary: an unused expert, rows of nonexistent tokens, a new layer.
 * Holes start and end anywhere.
 */

/** A tensor, by its offset in the file. */
export interface StoredTensor {
  readonly name: string;
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
  readonly rowBytes: number;
  /** Vectors, such as biases, are often zero. */
  readonly isMatrix: boolean;
}

// Weights beside the zeros may be zero too, or there may be padding up to the next tensor.
const NEAR_BYTES = 32;

/**
 * The tensor in which the zeros start or end at `byte`, in the middle of a row; undefined if a program may have
 * written them.
 * @param tensors those of the file
 */
export function tornAt(byte: number, tensors: readonly StoredTensor[]): string | undefined {
  const tensor = tensors.find(({ offset, bytes }) => offset < byte && byte < offset + bytes);
  if (tensor === undefined) return undefined;
  const { name, offset, rowBytes } = tensor;
  const behind = (byte - offset) % rowBytes;
  const near = Math.min(NEAR_BYTES, rowBytes / 64);
  return Math.min(behind, rowBytes - behind) <= near ? undefined : name;
}

/** Matrices that are completely between these bytes. */
export function matricesIn(from: number, to: number, tensors: readonly StoredTensor[]): string[] {
  return tensors
    .filter(({ offset, bytes, isMatrix }) => isMatrix && from <= offset && offset + bytes <= to)
    .map(({ name }) => name);
}
