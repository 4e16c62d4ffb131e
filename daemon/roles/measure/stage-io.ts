/**
 * Serializes the registers at a layer boundary in wire order.
 *
 *   registers of a boundary, (positions × width) each ──▶ one blob a chunk ──▶ registers
 *
 * binary32, little endian, register after register as the boundary lists them.
 */

/** The same memory as bytes. */
export function bytesOfNumbers(numbers: Float32Array): Uint8Array {
  return new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength);
}

/** Copies a blob into its registers. */
export function scatter(blob: Uint8Array, into: readonly Float32Array[]): void {
  let at = 0;
  for (const numbers of into) {
    bytesOfNumbers(numbers).set(blob.subarray(at, at + numbers.byteLength));
    at += numbers.byteLength;
  }
}

/** The registers as one blob; a single register is not copied. */
export function gather(from: readonly Float32Array[]): Uint8Array {
  const [only] = from;
  if (from.length === 1 && only !== undefined) return bytesOfNumbers(only);
  const blob = new Uint8Array(from.reduce((sum, { byteLength }) => sum + byteLength, 0));
  let at = 0;
  for (const numbers of from) {
    blob.set(bytesOfNumbers(numbers), at);
    at += numbers.byteLength;
  }
  return blob;
}
