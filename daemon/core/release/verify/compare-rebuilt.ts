/**
 * Finds where a rebuilt release differs from its lockfile.
 *
 *   both lockfiles ──▶ compareWhole, if this version made both; otherwise compareTensors ──▶ findings
 */

import { LOCK_FILE, type LockedOutput, type PureLock } from '../../../../proto/formats/lockfile.ts';
import { canonicalJson } from '../../ids/canonical.ts';
import { CARD_FILE } from '../card/card-text.ts';
import { releaseFaults } from '../faults.ts';
import { type Finding, faulty } from '../findings.ts';
import { pureFiles } from '../read-lock.ts';

const differs = (file: string, why: string, tensor?: string): Finding =>
  faulty(releaseFaults.madeOther, { file, tensor, why });

/** Names the most specific differences: tensors, else files, else fields of the lockfile. */
export function compareWhole(wanted: PureLock, made: PureLock): Finding[] {
  const tensors = compareTensors(wanted.outputs, made.outputs);
  if (tensors.length > 0) return tensors;
  const digests = new Map(pureFiles(made).map(({ file, sha256 }) => [file, sha256]));
  const files = pureFiles(wanted)
    .filter(({ file, sha256 }) => digests.get(file) !== sha256)
    .map(({ file, output }) =>
      differs(file, output ? 'its header differs' : 'its content differs'),
    );
  if (wanted.card !== made.card) files.push(differs(CARD_FILE, 'its signed section differs'));
  if (files.length > 0) return files;
  // The contracts have been checked before the run, and a development build may raise the schema.
  const { schema, contracts, ...fields } = { ...made, ...wanted };
  return (Object.keys(fields) as (keyof PureLock)[])
    .filter((key) => canonicalJson(wanted[key] ?? null) !== canonicalJson(made[key] ?? null))
    .map((key) => faulty(releaseFaults.madeOther, { file: LOCK_FILE, key }));
}

export function compareTensors(
  wanted: readonly LockedOutput[],
  made: readonly LockedOutput[],
): Finding[] {
  return wanted.flatMap(({ file, tensors }) => {
    const output = made.find((each) => each.file === file);
    if (output === undefined) return [differs(file, 'it was not made')];
    const [locked, found] = [describeTensors(tensors), describeTensors(output.tensors)];
    return [...new Set([...locked.keys(), ...found.keys()])].flatMap((tensor) => {
      const [one = 'none', other = 'none'] = [found.get(tensor), locked.get(tensor)];
      return one === other ? [] : [differs(file, `${one}, but ${other} in the lockfile`, tensor)];
    });
  });
}

function describeTensors(tensors: LockedOutput['tensors']): Map<string, string> {
  return new Map(tensors.map(([name, type, sha256]) => [name, `${type} with SHA-256 ${sha256}`]));
}
