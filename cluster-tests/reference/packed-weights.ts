/** The reference for kernels/transfer/packed-weights.h. Network tests use it in place of the addon. */

const GROUP_BYTES = 16;
const PACKED_BYTES = 12;
const WORD_BYTES = 4;
const EXCEPTION_BYTES = WORD_BYTES + GROUP_BYTES;
// The upper half of the exponent, in both weights of a word.
const SPARE = 0x7800_7800;
const SIGNS = 0x8000_8000 | 0;
// Other types have far more, and are given up early.
const EXCEPTION_SHARE_MAX = 1 / 16;
const GROUPS_MIN = 64;
// In weights; a prime, so that the samples come from all columns.
const SAMPLE_STRIDE = 251;

const viewOf = ({ buffer, byteOffset, byteLength }: Uint8Array): DataView =>
  new DataView(buffer, byteOffset, byteLength);

/** @returns fewer bytes, or undefined if these do not look like BF16 weights */
export function packWeights(bytes: Uint8Array): Uint8Array | undefined {
  const groups = bytes.length / GROUP_BYTES;
  if (!Number.isInteger(groups) || groups < GROUPS_MIN) return undefined;
  let end = WORD_BYTES + groups * PACKED_BYTES;
  const packed = new Uint8Array(end + Math.floor(EXCEPTION_SHARE_MAX * groups) * EXCEPTION_BYTES);
  const [from, into] = [viewOf(bytes), viewOf(packed)];
  const base = findBase(from);
  into.setInt32(0, base, true);
  for (let group = 0; group < groups; group++) {
    if (packGroup(from, into, group, base)) continue;
    if (end === packed.length) return undefined;
    into.setUint32(end, group, true);
    copyGroup(from, group * GROUP_BYTES, into, end + WORD_BYTES);
    end += EXCEPTION_BYTES;
  }
  return packed.subarray(0, end);
}

/** @throws if `packed` does not stand for as many bytes as `bytes` has */
export function unpackWeights(packed: Uint8Array, bytes: Uint8Array): void {
  const groups = bytes.length / GROUP_BYTES;
  const end = WORD_BYTES + groups * PACKED_BYTES;
  const exceptions = (packed.length - end) / EXCEPTION_BYTES;
  if (!Number.isInteger(groups) || !Number.isInteger(exceptions) || exceptions < 0)
    throw new Error('packed weights have the wrong length');
  const [from, into] = [viewOf(packed), viewOf(bytes)];
  const base = from.getInt32(0, true);
  for (let group = 0; group < groups; group++) unpackGroup(from, into, group, base);
  for (let at = end; at < packed.length; at += EXCEPTION_BYTES) {
    const group = from.getUint32(at, true);
    if (group >= groups) throw new Error('packed weights reach past their block');
    copyGroup(from, at + WORD_BYTES, into, group * GROUP_BYTES);
  }
}

/** The lowest of the 16 exponents, in both weights of a word. */
function findBase(weights: DataView): number {
  let largest = 15;
  for (let at = 0; at < weights.byteLength; at += 2 * SAMPLE_STRIDE) {
    largest = Math.max(largest, (weights.getUint16(at, true) >> 7) & 0xff);
  }
  return (largest - 15) * 0x0080_0080;
}

/** @returns false if the group is an exception */
function packGroup(from: DataView, into: DataView, group: number, base: number): boolean {
  const at = group * GROUP_BYTES;
  const a = (from.getInt32(at, true) - base) | 0;
  const b = (from.getInt32(at + 4, true) - base) | 0;
  const c = (from.getInt32(at + 8, true) - base) | 0;
  const d = (from.getInt32(at + 12, true) - base) | 0;
  const carried = d | ((d & SIGNS) >>> 4);
  const to = WORD_BYTES + group * PACKED_BYTES;
  into.setInt32(to, a | ((carried << 11) & SPARE), true);
  into.setInt32(to + 4, b | ((carried << 7) & SPARE), true);
  into.setInt32(to + 8, c | ((carried << 3) & SPARE), true);
  return ((a | b | c | d) & SPARE) === 0;
}

function unpackGroup(from: DataView, into: DataView, group: number, base: number): void {
  const at = WORD_BYTES + group * PACKED_BYTES;
  const a = from.getInt32(at, true);
  const b = from.getInt32(at + 4, true);
  const c = from.getInt32(at + 8, true);
  const carried = ((a & SPARE) >> 11) | ((b & SPARE) >> 7) | ((c & SPARE) >> 3);
  const d = (carried & ~SPARE) | ((carried << 4) & SIGNS);
  const to = group * GROUP_BYTES;
  into.setInt32(to, ((a & ~SPARE) + base) | 0, true);
  into.setInt32(to + 4, ((b & ~SPARE) + base) | 0, true);
  into.setInt32(to + 8, ((c & ~SPARE) + base) | 0, true);
  into.setInt32(to + 12, (d + base) | 0, true);
}

function copyGroup(from: DataView, at: number, into: DataView, to: number): void {
  for (let word = 0; word < GROUP_BYTES; word += WORD_BYTES) {
    into.setInt32(to + word, from.getInt32(at + word));
  }
}
