/**
 * Validates a split GGUF, whose parts are each a valid GGUF.
 *
 * Only the first part has the model's metadata; in every part, three keys say which one it
 * is and how many tensors there are in all. Format: docs/internals/gguf.md.
 */

import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { ggufFaults } from './faults.ts';
import type { KeyValue, MetadataValue } from './metadata.ts';

export interface SplitPart {
  /** Which part this is, from 0. */
  readonly part: number;
  readonly parts: number;
  /** Tensors of all parts together. */
  readonly tensors: number;
}

/** The facts about a part that are compared with the others. */
export interface PartFile {
  readonly file: string;
  readonly split: SplitPart | undefined;
  readonly tensors: readonly { readonly name: string }[];
}

/**
 * Which part of a split file this is; undefined for a whole one.
 * @param tensors number of tensors in this file
 * @throws FaultError QD-3120 if the keys contradict each other
 */
export function readSplit(
  file: string,
  metadata: ReadonlyMap<string, MetadataValue>,
  tensors: number,
): SplitPart | undefined {
  const parts = integerOf(file, metadata, 'split.count');
  // An older llama.cpp leaves the count as 0 in merged files.
  if (parts === undefined || parts === 0) return undefined;
  const part = integerOf(file, metadata, 'split.no');
  const total = integerOf(file, metadata, 'split.tensors.count');
  if (part === undefined || total === undefined) {
    const why = 'split.count is set without split.no or split.tensors.count';
    throw new FaultError(ggufFaults.badSplit, { file, why });
  }
  if (part < 0 || part >= parts) {
    throw new FaultError(ggufFaults.badSplit, { file, why: `part ${part} (from 0) of ${parts}` });
  }
  if (total < tensors) {
    const why = `${tensors} tensors in this part, ${total} in all`;
    throw new FaultError(ggufFaults.badSplit, { file, why });
  }
  return { part, parts, tensors: total };
}

function integerOf(
  file: string,
  metadata: ReadonlyMap<string, MetadataValue>,
  key: string,
): number | undefined {
  const value = metadata.get(key);
  if (value === undefined) return undefined;
  // Writers have used u16 and i32, so any small integer is accepted.
  if (value.type === 'u16' || value.type === 'i32' || value.type === 'u32') return value.value;
  throw new FaultError(ggufFaults.badSplit, { file, key, why: `it is of type ${value.type}` });
}

/**
 * Checks that the files are all parts of one split GGUF, in any order.
 * @throws FaultError QD-3120 for a part that is missing, given twice or of another model
 */
export function checkParts(files: readonly PartFile[]): void {
  const seen = new Map<number, string>();
  const names = new Map<string, string>();
  let first: SplitPart | undefined;
  for (const { file, split, tensors } of files) {
    if (split === undefined) {
      throw new FaultError(ggufFaults.badSplit, { file, why: 'it is a whole GGUF' });
    }
    first ??= split;
    checkSibling(file, split, first);
    const twin = seen.get(split.part);
    if (twin !== undefined) {
      throw new FaultError(ggufFaults.badSplit, { file, why: `it is the same part as ${twin}` });
    }
    seen.set(split.part, file);
    for (const { name } of tensors) {
      const other = names.get(name);
      if (other !== undefined) {
        throw new FaultError(ggufFaults.badSplit, { file, tensor: name, why: `also in ${other}` });
      }
      names.set(name, file);
    }
  }
  checkComplete(first, seen, names.size);
}

function checkSibling(file: string, split: SplitPart, first: SplitPart): void {
  if (split.parts === first.parts && split.tensors === first.tensors) return;
  const why =
    `it declares ${split.parts} parts and ${split.tensors} tensors, ` +
    `another part declares ${first.parts} and ${first.tensors}`;
  throw new FaultError(ggufFaults.badSplit, { file, why });
}

function checkComplete(
  first: SplitPart | undefined,
  seen: ReadonlyMap<number, string>,
  tensors: number,
): void {
  if (first === undefined) throw new FaultError(ggufFaults.badSplit, { why: 'there are no parts' });
  for (let part = 0; part < first.parts; part++) {
    if (seen.has(part)) continue;
    const why = `part ${part + 1} of ${first.parts} is missing`;
    throw new FaultError(ggufFaults.badSplit, { why, ...renamed(first, seen) });
  }
  if (tensors !== first.tensors) {
    const why = `the parts hold ${tensors} tensors instead of ${first.tensors}`;
    throw new FaultError(ggufFaults.badSplit, { why });
  }
}

/** The others are found by the name of the given part. */
function renamed({ parts }: SplitPart, seen: ReadonlyMap<number, string>): FaultDetail {
  const [[part, file] = []] = seen;
  if (part === undefined || file === undefined || seen.size > 1) return {};
  const numberOf = (number: number): string => String(number).padStart(5, '0');
  const ending = `-${numberOf(part + 1)}-of-${numberOf(parts)}.gguf`;
  if (file.endsWith(ending)) return {};
  const stem = file
    .replace(/\.gguf$/i, '')
    .replace(/[-._ ]*(?:part)?[-._ ]*\d+(?:[-._ ]*of[-._ ]*\d+)?$/i, '');
  const hint = `parts are found by their names; rename this one to ${stem || 'model'}${ending}, and the others likewise`;
  return { file, remedies: [step(hint)] };
}

/** The metadata by key. The keys are untrusted, so this is a Map, not a plain object. */
export function byKey(metadata: readonly KeyValue[]): ReadonlyMap<string, MetadataValue> {
  return new Map(metadata.map(({ key, value }) => [key, value]));
}
