/**
 * Tracks the version of the rules that chose an output's metadata.
 *
 *   lockfile ──▶ headerRulesOf ──▶ other than HEADER_RULES: tensors are compared, headers are reported
 *   existing header + planned header ──▶ otherKeys ──▶ the keys that differ
 */

import { LOCK_FILE, type PureLock } from '../../../proto/formats/lockfile.ts';
import type { GgufFile } from '../gguf/reader.ts';
import { releaseFaults } from './faults.ts';
import { type Finding, warning } from './findings.ts';

/** Bump this when the same checkpoint gets a different header or different file names. */
export const HEADER_RULES = 5;

// Of 0.1.0, whose lockfiles do not record it.
const FIRST_RULES = 1;

// The list is for people; keys that affect the model's output come first.
const KEYS_NAMED_MAX = 12;

export function headerRulesOf({ contracts }: Pick<PureLock, 'contracts'>): number {
  return contracts.header ?? FIRST_RULES;
}

/** The finding that the headers of a release were written by other rules than `own`, and what they changed. */
export function otherHeaders(
  lock: Pick<PureLock, 'quantd' | 'contracts'>,
  own: number,
  keys: readonly string[] = [],
): Finding {
  const more = keys.length - KEYS_NAMED_MAX;
  const named = keys.slice(0, KEYS_NAMED_MAX).join(', ') + (more > 0 ? ` and ${more} more` : '');
  const why =
    `quantd ${lock.quantd} wrote them by version ${headerRulesOf(lock)} of the rules, ` +
    `this is ${own}${keys.length === 0 ? '' : `; what differs: ${named}`}`;
  return warning(releaseFaults.otherHeaders, { file: LOCK_FILE, key: 'contracts.header', why });
}

type Keys = Pick<GgufFile, 'metadata' | 'encoded'>;

/** Keys that only one of two headers has, or whose values differ; the tokenizer's first. */
export function otherKeys(found: Keys, planned: Keys): string[] {
  const own = valuesOf(planned);
  const differing = [...valuesOf(found)].flatMap(([key, value]) => {
    const other = own.get(key);
    own.delete(key);
    return other !== undefined && isSame(value, other) ? [] : [key];
  });
  const isTokenizers = (key: string): boolean => key.startsWith('tokenizer.');
  return [...differing, ...own.keys()].sort(
    (a, b) => Number(isTokenizers(b)) - Number(isTokenizers(a)),
  );
}

interface Value {
  readonly type: string;
  readonly bytes: Uint8Array;
}

function valuesOf({ metadata, encoded }: Keys): Map<string, Value> {
  return new Map(
    metadata.map(({ key, value: { type } }, index) => {
      return [key, { type, bytes: encoded[index] ?? new Uint8Array(0) }];
    }),
  );
}

function isSame(a: Value, b: Value): boolean {
  return a.type === b.type && Buffer.compare(a.bytes, b.bytes) === 0;
}
