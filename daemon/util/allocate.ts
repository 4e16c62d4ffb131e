/** Memory that the caller fills completely. Clearing it first would cost the main thread as much as a copy. */
export function allocateUncleared(bytes: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer);
}
