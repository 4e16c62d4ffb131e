/**
 * Checks whether two tensors of a source are identical, such as an output head that repeats the embedding. Most
 * heads differ in their first rows. Bytes read from a hub are kept, not downloaded again.
 */

import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { Source } from '../../ports/index.ts';

// Few requests to a hub, and little memory.
const STEP_BYTES = 16 << 20;
// In each sample, two out of three numbers differ if one of the tensors was trained.
const SAMPLES = 3;
export const SAMPLE_BYTES: number = 1 << 16;

export interface Comparison {
  readonly signal?: AbortSignal;
  /** Whether sampling is enough, as in a dry run. */
  readonly isSampled: boolean;
  /** Called with the byte count before both tensors are read in full. */
  readonly onBegin?: (bytes: number) => void;
  /** Called with the number of bytes read. */
  readonly onBytes?: (bytes: number) => void;
}

export async function isSame(
  source: Pick<Source, 'read' | 'readAhead'>,
  one: SourceRange,
  other: SourceRange,
  { signal, isSampled, onBegin, onBytes }: Comparison,
): Promise<boolean> {
  if (one.bytes !== other.bytes) return false;
  if (one.file === other.file && one.offset === other.offset) return true;
  const read = async ({ file, offset }: SourceRange, at: number, bytes: number) => {
    const into = new Uint8Array(bytes);
    // A wrong byte only makes the tensors differ. The run then needs both, and checks their file.
    await (source.readAhead ?? source.read).call(source, file, offset + at, into, signal);
    return into;
  };
  const isSameAt = async (at: number, wanted: number): Promise<boolean> => {
    const bytes = Math.min(wanted, one.bytes - at);
    const [first, second] = await Promise.all([read(one, at, bytes), read(other, at, bytes)]);
    return Buffer.compare(first, second) === 0;
  };
  for (let sample = 0; sample < SAMPLES; sample++) {
    const last = Math.max(0, one.bytes - SAMPLE_BYTES);
    const at = Math.floor((sample * last) / (SAMPLES - 1));
    if (!(await isSameAt(at, SAMPLE_BYTES))) return false;
  }
  if (isSampled) return true;
  onBegin?.(2 * one.bytes);
  for (let at = 0; at < one.bytes; at += STEP_BYTES) {
    if (!(await isSameAt(at, STEP_BYTES))) return false;
    onBytes?.(2 * Math.min(STEP_BYTES, one.bytes - at));
  }
  return true;
}
