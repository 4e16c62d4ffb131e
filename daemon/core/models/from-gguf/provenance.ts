/** Separates what the keys of a GGUF say about its model from what they say about that one file. */

import type { KeyValue } from '../../gguf/metadata.ts';

/** Where the file is published. For a file made from it, these are the addresses of its source. */
const ADDRESS = /^general\.(url|repo_url|doi|uuid)$/;
/** Who made the file, and how. */
const MAKING = /^(?:general\.quantized_by$|quantize\.imatrix\.|quantd\.refine\.)/;
/** Some publishers have a namespace of their own, such as `mradermacher.quantized_by`. */
const SIGNATURE = /^(?!general\.)([^.]+\.)quantized_(?:by|at|on)$/;

/** The keys for a file that is made from this one, so that it does not appear in the first publisher's name. */
export function withoutProvenance(keys: readonly KeyValue[]): KeyValue[] {
  const names = new Set(keys.map(({ key }) => key));
  const namespaces = keys.flatMap(({ key }) => SIGNATURE.exec(key)?.[1] ?? []);
  return keys.flatMap((entry) => {
    const { key } = entry;
    if (MAKING.test(key) || namespaces.some((prefix) => key.startsWith(prefix))) return [];
    if (!ADDRESS.test(key)) return [entry];
    const moved = key.replace(ADDRESS, 'general.source.$1');
    return names.has(moved) ? [] : [{ ...entry, key: moved }];
  });
}
