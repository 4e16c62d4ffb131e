/** Helpers for byte strings that every layer needs. */

/** Joins them into new bytes. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** The same for integers, such as token ids. */
export function joinNumbers(parts: readonly Int32Array[]): Int32Array {
  const bytes = parts.map((part) => new Uint8Array(part.buffer, part.byteOffset, part.byteLength));
  return new Int32Array(joinBytes(bytes).buffer);
}
