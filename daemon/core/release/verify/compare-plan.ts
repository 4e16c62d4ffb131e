/**
 * Checks that a release's outputs are what its recipe makes of the source.
 *
 *   outputs planned from the source + lockfile ──▶ compareTypes, compareHeaders ──▶ findings
 */

import type { LockedOutput, PureLock } from '../../../../proto/formats/lockfile.ts';
import type { Sha256 } from '../../ids/unit-id.ts';
import { mergedDigests } from '../../lora/merged-files.ts';
import type { OutputPlan } from '../../plan/outputs.ts';
import { releaseFaults } from '../faults.ts';
import { type Finding, faulty } from '../findings.ts';

type Planned = Pick<OutputPlan, 'file' | 'layout' | 'types'>;

/** Whether outputs with the planned tensors also have the planned headers. */
export function compareHeaders(
  planned: readonly Planned[],
  outputs: readonly LockedOutput[],
  sha256: Sha256,
): Finding[] {
  const locked = new Map(outputs.map((output) => [output.file, output]));
  return planned.flatMap(({ file, layout }) => {
    const { bytes, header } = locked.get(file) ?? {};
    if (bytes !== layout.fileBytes) {
      return [differs(file, `expected ${layout.fileBytes} bytes, found ${bytes}`)];
    }
    const isSame = sha256(layout.header).toHex() === header;
    return isSame ? [] : [differs(file, 'its metadata or their order differ')];
  });
}

/** Whether the same files with the same tensors are planned, each tensor of the type that it has. */
export function compareTypes(
  planned: readonly Planned[],
  outputs: readonly LockedOutput[],
): Finding[] {
  const locked = new Map(outputs.map((output) => [output.file, output]));
  const known = new Set(planned.map(({ file }) => file));
  return [
    ...planned.flatMap((output) => compareOutput(output, locked.get(output.file))),
    ...outputs
      .filter(({ file }) => !known.has(file))
      .map(({ file }) => differs(file, 'the recipe makes no such file')),
  ];
}

function compareOutput(
  { file, layout, types }: Planned,
  locked: LockedOutput | undefined,
): Finding[] {
  if (locked === undefined) return [differs(file, 'the lockfile does not have it')];
  const have = new Map(locked.tensors.map(([name, type]) => [name, type]));
  const wanted = layout.tensors.flatMap(({ name }) => {
    const type = types.get(name);
    const found = have.get(name);
    if (found === type) return [];
    return [differs(file, `expected ${type}, found ${found ?? 'none'}`, name)];
  });
  const more = [...have.keys()].filter((name) => !types.has(name));
  return [...wanted, ...more.map((name) => differs(file, 'the recipe makes no such tensor', name))];
}

function differs(file: string, why: string, tensor?: string): Finding {
  const place = tensor === undefined ? { file } : { file, tensor };
  return faulty(releaseFaults.otherPlan, { ...place, why });
}

/** The digests by which units are known, as the lockfile has them. */
export function lockedDigests(
  { source, base, contracts }: Pick<PureLock, 'source' | 'base' | 'contracts'>,
  files: readonly { readonly file: string }[],
  sha256: Sha256,
): Map<string, string> {
  const known = base
    ? mergedDigests(sha256, contracts.merging ?? 1, digestsByFile(source), digestsByFile(base))
    : digestsByFile(source);
  // For a file that it does not list, the units get ids that nobody has signed.
  return new Map(files.map(({ file }) => [file, known.get(file) ?? 'unknown']));
}

const digestsByFile = ({ files }: PureLock['source']): Map<string, string> =>
  new Map(files.map(({ file, sha256 }) => [file, sha256]));

/** What can be checked of a source without hashing it: whether its files are there with their sizes. */
export function compareSource(
  lock: Pick<PureLock, 'source'>,
  files: readonly { readonly file: string; readonly bytes: number }[],
): Finding[] {
  const found = new Map(files.map(({ file, bytes }) => [file, bytes]));
  return lock.source.files.flatMap(({ file, bytes }) => {
    const have = found.get(file);
    if (have === bytes) return [];
    const why = have === undefined ? 'it is missing' : `${have} bytes, not ${bytes}`;
    return [faulty(releaseFaults.otherSource, { file, why })];
  });
}
