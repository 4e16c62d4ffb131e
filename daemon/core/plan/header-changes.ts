/** Compares the header of a finished file with the one that a run would give it. */

import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { GgufFile } from '../gguf/reader.ts';
import { parseKeyOverride } from './key-overrides.ts';

type Header = Pick<GgufFile, 'metadata' | 'encoded'>;
export type GivenSettings = Partial<
  Pick<QuantizeRequest, 'name' | 'metadata' | 'overrideKv' | 'by' | 'chatTemplate'>
>;

/** A search, a calibration or the version of quantd decides these, so no user has set them. */
const DERIVED = /^(general\.file_type$|split\.|quantize\.imatrix\.|quantd\.)/;

/** The keys whose values a request states. */
export function listSettings(given: GivenSettings): string[] {
  const { name, metadata = {}, overrideKv = [], by, chatTemplate } = given;
  return [
    ...(by === undefined ? [] : ['general.quantized_by']),
    ...(chatTemplate === undefined ? [] : ['tokenizer.chat_template']),
    ...(name === undefined ? [] : ['general.name']),
    ...Object.keys(metadata),
    ...overrideKv.map((text) => parseKeyOverride(text).key),
  ];
}

/** The keys of `before` that `after` lacks, or has with another value. */
export function listChangedKeys(before: Header, after: Header): string[] {
  const values = new Map(after.metadata.map(({ key }, at) => [key, after.encoded[at]]));
  return before.metadata.flatMap(({ key }, at) =>
    isSame(before.encoded[at], values.get(key)) ? [] : key,
  );
}

export function isDerivedKey(key: string): boolean {
  return DERIVED.test(key);
}

function isSame(one: Uint8Array | undefined, other: Uint8Array | undefined): boolean {
  return one?.length === other?.length && one?.every((byte, at) => byte === other?.[at]) === true;
}
