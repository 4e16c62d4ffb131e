/**
 * Says what has changed between two states of a release.
 *
 *   two lockfiles + changed header keys ──▶ findChange ──▶ `changes` of the lockfile ──▶ card/card-changes.ts
 *   two lockfiles ──▶ describeChanges ──▶ the title of a commit
 */

import {
  HEADER_PARTS,
  type HeaderPart,
  type LockedChange,
  type LockedOutput,
  type PureLock,
} from '../../../proto/formats/lockfile.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { isDerivedKey } from '../plan/header-changes.ts';
import { describeHeaderParts } from './card/card-changes.ts';
import { namedFiles, rowsOf } from './card/card-rows.ts';

type Lock = Omit<PureLock, 'files'>;

export function hasSameTensors(one: LockedOutput, other: LockedOutput): boolean {
  return canonicalJson(one.tensors) === canonicalJson(other.tensors);
}

/** The types of `before` that `after` lacks. */
export function listDropped(before: PureLock, after: PureLock): string[] {
  const names = new Set(rowsOf(after).map(({ name }) => name));
  return rowsOf(before).flatMap(({ name }) => (names.has(name) ? [] : name));
}

/** What has become of the outputs that both have. */
function compareOutputs(before: Lock, after: Lock) {
  const earlier = new Map(before.outputs.map((output) => [output.file, output]));
  const pairs = after.outputs.flatMap((output) => {
    const old = earlier.get(output.file);
    return old === undefined ? [] : { old, output, isRemade: !hasSameTensors(old, output) };
  });
  const remade = pairs.flatMap(({ output, isRemade }) => (isRemade ? output.file : []));
  return {
    remade: namedFiles(after).flatMap(({ name, files }) =>
      files.some((file) => remade.includes(file)) ? name : [],
    ),
    hasOtherHeaders: pairs.some(
      ({ old, output, isRemade }) => !isRemade && old.sha256 !== output.sha256,
    ),
  };
}

/** Undefined for a key that only describes the file, such as the name of its maker. */
function partOf(key: string): HeaderPart | undefined {
  if (key.startsWith('tokenizer.chat_template')) return 'template';
  if (key.startsWith('tokenizer.')) return 'tokenizer';
  if (key.startsWith('general.sampling.')) return 'sampling';
  return key.startsWith('general.') || isDerivedKey(key) ? undefined : 'settings';
}

/** Files that were made again have replaced their old headers, so only the lockfiles can tell. */
function listLockedParts(before: Lock, after: Lock): (HeaderPart | undefined)[] {
  const templateOf = ({ options, source }: Lock): string =>
    options.chatTemplate ??
    canonicalJson(source.files.filter(({ file }) => file.includes('chat_template')));
  if (templateOf(before) !== templateOf(after)) return ['template'];
  const [old, now] = [before.options.overrideKv, after.options.overrideKv];
  const overrides = new Set(old).symmetricDifference(new Set(now));
  return [
    before.tokenizer === after.tokenizer ? undefined : 'tokenizer',
    ...[...overrides].map((text) => partOf(text.replace(/=.*/s, ''))),
  ];
}

/**
 * What makes files that were downloaded from `before` out of date; undefined if nothing does.
 * @param keys the header keys that differ, if the old headers are known
 */
export function findChange(
  before: Lock,
  after: Lock,
  keys: readonly string[] | undefined,
): Omit<LockedChange, 'date'> | undefined {
  const { remade, hasOtherHeaders } = compareOutputs(before, after);
  const found = hasOtherHeaders ? (keys?.map(partOf) ?? listLockedParts(before, after)) : [];
  const headers = HEADER_PARTS.filter((part) => found.includes(part));
  if (remade.length + headers.length === 0) return undefined;
  // This also covers the types that later batches bring back.
  const isAll = rowsOf(after).every(({ name }) => remade.includes(name));
  return {
    ...(remade.length > 0 && { tensors: isAll ? 'all' : remade }),
    ...(headers.length > 0 && { headers }),
  };
}

/** @param before undefined for a first release */
export function describeChanges(before: PureLock | undefined, after: PureLock): string {
  if (before === undefined) {
    const names = rowsOf(after).map(({ name }) => name);
    return `Release ${after.model.name}: ${names.join(', ')}`;
  }
  const { remade, hasOtherHeaders } = compareOutputs(before, after);
  const recorded = after.changes?.slice(before.changes?.length) ?? [];
  const parts = describeHeaderParts(recorded) ?? 'the headers';
  const { repository, commit } = after.source;
  const listed = (verb: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${verb} ${names.join(', ')}`];
  const changes = [
    ...listed('add', listDropped(after, before)),
    ...listed('remove', listDropped(before, after)),
    ...listed('quantize again:', remade),
    ...(hasOtherHeaders ? [`update ${parts}, with the same tensors`] : []),
    ...(commit && commit !== before.source.commit
      ? [`follow ${repository}@${commit.slice(0, 12)}`]
      : []),
  ];
  const title = changes.join('; ') || 'update the model card';
  return `${title.charAt(0).toUpperCase()}${title.slice(1)}`;
}
