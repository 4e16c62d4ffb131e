/** Lists the header keys that differ between another version's release and this version's output. */

import type { GgufFile } from '../../gguf/reader.ts';
import { releaseFaults } from '../faults.ts';
import { type Finding, warning } from '../findings.ts';

type Header = Pick<GgufFile, 'metadata' | 'encoded'>;

/** Keys that only one of two headers has, or whose values differ. */
export function otherKeys(found: Header, own: Header): string[] {
  const [theirs, ours] = [valuesOf(found), valuesOf(own)];
  return [...new Set([...theirs.keys(), ...ours.keys()])].filter((key) => {
    const [a, b] = [theirs.get(key), ours.get(key)];
    return !a || !b || a.type !== b.type || Buffer.compare(a.bytes, b.bytes) !== 0;
  });
}

function valuesOf({ metadata, encoded }: Header) {
  return new Map(
    metadata.map(({ key, value: { type } }, index) => {
      return [key, { type, bytes: encoded[index] ?? new Uint8Array(0) }];
    }),
  );
}

/** @param keys empty if the release's files are not here, or only the order of the keys differs */
export function otherHeaders(version: string, keys: readonly string[]): Finding {
  const which = keys.length === 0 ? '' : `; these keys differ: ${[...new Set(keys)].join(', ')}`;
  return warning(releaseFaults.otherHeaders, { why: `quantd ${version} wrote them${which}` });
}
