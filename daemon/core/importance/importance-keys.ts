/**
 * Builds the metadata keys that describe the imatrix of a quantized file.
 *
 *   Importance + compat ──▶ importanceKeys ──▶ `quantize.imatrix.*`, the last keys of the file
 */

import { FaultError } from '../../../proto/fault.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import { utf8Bytes } from '../gguf/utf8.ts';
import { importanceFaults } from './faults.ts';
import type { Importance } from './importance.ts';
import { baseNameOf } from './importance-matrix.ts';

/**
 * `llama-quantize`: the header too is what that tool writes since v1.2.0. `none`: it contains no local path, so that the
 * same inputs give the same bytes wherever they are.
 */
export type Compat = 'none' | 'llama-quantize';

/** @throws FaultError unknownCompat */
export function parseCompat(text: string | undefined): Compat {
  if (text === undefined) return 'none';
  if (text === 'llama-quantize') return text;
  throw new FaultError(importanceFaults.unknownCompat, { why: JSON.stringify(text.slice(0, 64)) });
}

// llama-quantize truncates strings to 128 bytes with the terminator.
const TEXT_BYTES_MAX = 127;

/**
 * The keys, in their order.
 * @throws FaultError pathCutInside if llama-quantize would cut the path inside a character
 */
export function importanceKeys(
  { file, given, dataset, entries, chunks }: Importance,
  compat: Compat,
): KeyValue[] {
  const path = compat === 'llama-quantize' ? baseNameOf(given) : file;
  const name = (text: string): string => (compat === 'llama-quantize' ? text : baseNameOf(text));
  const text = (key: string, whole: string): KeyValue => {
    const value = cut(whole);
    if (compat !== 'none' && value !== whole && utf8Bytes(value) !== TEXT_BYTES_MAX) {
      throw new FaultError(importanceFaults.pathCutInside, { key });
    }
    return { key, value: { type: 'string', value } };
  };
  const number = (key: string, value: number): KeyValue => ({ key, value: { type: 'u32', value } });
  return [
    text('quantize.imatrix.file', path),
    ...(dataset === undefined ? [] : [text('quantize.imatrix.dataset', name(dataset))]),
    number('quantize.imatrix.entries_count', entries),
    ...(chunks > 0 ? [number('quantize.imatrix.chunks_count', chunks)] : []),
  ];
}

/** What the header of an output says about its imatrix; undefined if it names no text or no chunks. */
export function imatrixOfOutput(
  metadata: readonly KeyValue[],
): { readonly datasets: readonly string[]; readonly chunks: number } | undefined {
  const [dataset, chunks] = ['dataset', 'chunks_count'].map(
    (name) => metadata.find(({ key }) => key === `quantize.imatrix.${name}`)?.value.value,
  );
  if (typeof dataset !== 'string' || typeof chunks !== 'number') return undefined;
  return { datasets: [dataset], chunks };
}

/** The longest prefix of whole characters that fits. */
function cut(text: string): string {
  let kept = '';
  let bytes = 0;
  for (const character of text) {
    bytes += utf8Bytes(character) ?? 0;
    if (bytes > TEXT_BYTES_MAX) break;
    kept += character;
  }
  return kept;
}
