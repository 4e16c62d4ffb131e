/**
 * Says what has changed between two states of a release.
 *
 *   two lockfiles ──▶ describeChanges ──▶ the title of a commit
 */

import type { LockedOutput, PureLock } from '../../../proto/formats/lockfile.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { rowsOf } from './card/card-rows.ts';

export function hasSameTensors(one: LockedOutput, other: LockedOutput): boolean {
  return canonicalJson(one.tensors) === canonicalJson(other.tensors);
}

/** The types of `before` that `after` lacks. */
export function listDropped(before: PureLock, after: PureLock): string[] {
  const names = new Set(rowsOf(after).map(({ name }) => name));
  return rowsOf(before).flatMap(({ name }) => (names.has(name) ? [] : name));
}

/** @param before undefined for a first release */
export function describeChanges(before: PureLock | undefined, after: PureLock): string {
  const rows = rowsOf(after);
  if (before === undefined)
    return `Release ${after.model.name}: ${rows.map(({ name }) => name).join(', ')}`;
  const earlier = new Map(before.outputs.map((output) => [output.file, output]));
  const pairs = after.outputs.flatMap((output) => {
    const old = earlier.get(output.file);
    return old === undefined || old.sha256 === output.sha256 ? [] : { old, output };
  });
  const remade = pairs.flatMap(({ old, output }) =>
    hasSameTensors(old, output) ? [] : output.file,
  );
  const remadeTypes = rows.filter(({ files }) => files.some((file) => remade.includes(file)));
  const { repository, commit } = after.source;
  const listed = (verb: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [`${verb} ${names.join(', ')}`];
  const changes = [
    ...listed('add', listDropped(after, before)),
    ...listed('remove', listDropped(before, after)),
    ...listed(
      'quantize again:',
      remadeTypes.map(({ name }) => name),
    ),
    ...(pairs.length > remade.length ? ['update the headers, with the same tensors'] : []),
    ...(commit && commit !== before.source.commit
      ? [`follow ${repository}@${commit.slice(0, 12)}`]
      : []),
  ];
  const title = changes.join('; ') || 'update the model card';
  return `${title.charAt(0).toUpperCase()}${title.slice(1)}`;
}
