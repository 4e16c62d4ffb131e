/**
 * Finds where two releases differ, from inputs to outputs.
 *
 *   the lockfile + that of the rebuilt release ──▶ compareLocks ──▶ findings; none if they are equal
 *
 * It compares what was made, not who made it.
 */

import { LOCK_FILE, type LockedOutput, type PureLock } from '../../../../proto/formats/lockfile.ts';
import { canonicalJson } from '../../ids/canonical.ts';
import { PICTURE_FILE } from '../card/card-chart.ts';
import { CARD_FILE } from '../card/card-text.ts';
import { OLLAMA_FILES } from '../card/ollama-files.ts';
import { releaseFaults } from '../faults.ts';
import { type Finding, faulty, warning } from '../findings.ts';
import { headerRulesOf, otherHeaders } from '../header-rules.ts';
import { RECIPE_FILE } from '../shell.ts';

// In the order in which one follows from the other.
const PLAIN_FIELDS = [
  'model',
  'tokenizer',
  'options',
  'calibration',
  'moments',
] as const satisfies readonly (keyof PureLock)[];

// Another version may word them differently; their facts are compared in the lockfile.
const WRITTEN_FILES: ReadonlySet<string> = new Set([
  CARD_FILE,
  PICTURE_FILE,
  '.gitattributes',
  'calibration/MANIFEST.json',
  RECIPE_FILE,
  ...OLLAMA_FILES,
]);

// Showing more of a value would not help.
const VALUE_CHARACTERS_MAX = 120;

type Made = Omit<PureLock, 'schema' | 'quantd' | 'contracts'>;

/** Warnings are files that another version has written differently, and headers. */
export function compareLocks(released: PureLock, rebuilt: PureLock): Finding[] {
  const [wanted, again] = [withCardAsFile(released), withCardAsFile(rebuilt)];
  const headers = compareHeaders(wanted, again);
  const made = headers.length === 0 ? again : withHeadersOf(wanted, again);
  const differences = [...compareMade(madeOf(wanted, made), madeOf(made, wanted)), ...headers];
  if (isSameProducer(wanted, made)) return differences;
  const written = [wanted, made].map(({ files }) =>
    files.filter(({ file }) => WRITTEN_FILES.has(file)),
  );
  const reworded = compareFiles(written[0] ?? [], written[1] ?? []);
  return [
    ...differences,
    ...reworded.map(({ detail }) => warning(releaseFaults.otherWords, detail)),
  ];
}

/** Versions before 0.3.0 list the whole card among the files. */
function withCardAsFile({ card, ...lock }: PureLock): PureLock {
  if (card === undefined) return lock;
  return { ...lock, files: [...lock.files, { file: CARD_FILE, bytes: 0, sha256: card }] };
}

/** Reports headers of other rules once, for all outputs. */
function compareHeaders(wanted: PureLock, made: PureLock): Finding[] {
  const own = headerRulesOf(made);
  if (headerRulesOf(wanted) === own) return [];
  const headers = new Map(made.outputs.map(({ file, header }) => [file, header]));
  const differs = wanted.outputs.some(
    ({ file, header }) => (headers.get(file) ?? header) !== header,
  );
  return differs ? [otherHeaders(wanted, own)] : [];
}

/** Then only the tensors of an output are compared, each by its digest. */
function withHeadersOf(wanted: PureLock, made: PureLock): PureLock {
  const known = new Map(wanted.outputs.map((output) => [output.file, output]));
  const outputs = made.outputs.map((output) => {
    const { bytes, sha256, header } = known.get(output.file) ?? output;
    return { ...output, bytes, sha256, header };
  });
  return { ...made, outputs };
}

function isSameProducer(one: PureLock, other: PureLock): boolean {
  return one.quantd === other.quantd && headerRulesOf(one) === headerRulesOf(other);
}

/** Leaves out who made it, and for another version the fields that only one of them has. */
function madeOf(whole: PureLock, other: PureLock): Made {
  const { schema, quantd, contracts, ...lock } = whole;
  if (isSameProducer(whole, other)) return lock;
  const { tokenizer, ...made } = lock;
  const known = new Set(other.source.files.map(({ file }) => file));
  const sources = lock.source.files.filter(({ file }) => known.has(file));
  return {
    ...made,
    source: { ...lock.source, files: sources },
    // Another version may score in another way.
    outputs: lock.outputs.map(({ score, overflows, ...output }) => output),
    files: lock.files.filter(({ file }) => !WRITTEN_FILES.has(file)),
  };
}

function compareMade(wanted: Made, made: Made): Finding[] {
  if (canonicalJson(wanted) === canonicalJson(made)) return [];
  const findings = [
    ...compareFiles(wanted.source.files, made.source.files, 'source'),
    ...compareFiles(wanted.base?.files ?? [], made.base?.files ?? [], 'base'),
    ...PLAIN_FIELDS.flatMap((field) => compareValues(wanted[field], made[field], field)),
    ...compareValues(wanted.imatrix, made.imatrix, 'imatrix', made.imatrix?.file),
    ...compareOutputs(wanted.outputs, made.outputs),
    ...compareFiles(wanted.files, made.files),
  ];
  // Only the order of a list, or the origin of the source, can differ now.
  return findings.length > 0 ? findings : compareValues(wanted, made, 'lock');
}

type Digested = PureLock['files'][number];

function compareFiles(
  wanted: readonly Digested[],
  made: readonly Digested[],
  folder?: string,
): Finding[] {
  const have = new Map(made.map((entry) => [entry.file, entry]));
  const known = new Set(wanted.map(({ file }) => file));
  const named = (file: string): string => (folder === undefined ? file : `${folder}/${file}`);
  return [
    ...wanted.flatMap(({ file, sha256 }) => {
      const found = have.get(file);
      if (found?.sha256 === sha256) return [];
      return [
        differs(named(file), found === undefined ? 'it was not made' : other(found.sha256, sha256)),
      ];
    }),
    ...made
      .filter(({ file }) => !known.has(file))
      .map(({ file }) => differs(named(file), 'the lockfile does not have it')),
  ];
}

function compareOutputs(wanted: readonly LockedOutput[], made: readonly LockedOutput[]): Finding[] {
  const have = new Map(made.map((output) => [output.file, output]));
  const inside = wanted.flatMap((output) => {
    const found = have.get(output.file);
    return found === undefined ? [] : compareInside(output, found);
  });
  const reported = new Set(inside.map(({ detail }) => detail.file));
  return [
    ...inside,
    ...compareFiles(wanted, made).filter(({ detail }) => !reported.has(detail.file)),
  ];
}

/** Header and tensors of one output, whichever differ. */
function compareInside(wanted: LockedOutput, made: LockedOutput): Finding[] {
  const { file } = wanted;
  const have = new Map(made.tensors.map(([name, type, sha256]) => [name, { type, sha256 }]));
  const header = wanted.header === made.header ? [] : [differs(file, 'its header differs')];
  const tensors = wanted.tensors.flatMap(([tensor, type, sha256]) => {
    const found = have.get(tensor);
    if (found?.type === type && found.sha256 === sha256) return [];
    const why =
      found === undefined
        ? 'it was not made'
        : found.type === type
          ? other(found.sha256, sha256)
          : `${found.type}, ${type} in the lockfile`;
    return [faulty(releaseFaults.madeOther, { file, tensor, why })];
  });
  return [...header, ...tensors];
}

/** The first place where two values of the lockfile differ. */
function compareValues(wanted: unknown, made: unknown, key: string, file = LOCK_FILE): Finding[] {
  const place = firstDifference(wanted, made, key);
  if (place === undefined) return [];
  const why = `${shown(place.made)}, ${shown(place.wanted)} in the lockfile`;
  return [faulty(releaseFaults.madeOther, { file, key: place.key, why })];
}

interface Difference {
  readonly key: string;
  readonly wanted: unknown;
  readonly made: unknown;
}

function firstDifference(wanted: unknown, made: unknown, key: string): Difference | undefined {
  if (isObject(wanted) && isObject(made)) {
    for (const name of new Set([...Object.keys(wanted), ...Object.keys(made)])) {
      const found = firstDifference(wanted[name], made[name], `${key}.${name}`);
      if (found !== undefined) return found;
    }
    return undefined;
  }
  return textOf(wanted) === textOf(made) ? undefined : { key, wanted, made };
}

/** Lists too: their keys are their indexes. */
function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

function textOf(value: unknown): string {
  return value === undefined ? 'nothing' : canonicalJson(value);
}

function shown(value: unknown): string {
  const text = textOf(value);
  return text.length > VALUE_CHARACTERS_MAX ? `${text.slice(0, VALUE_CHARACTERS_MAX)}…` : text;
}

function other(made: string, wanted: string): string {
  return `SHA-256 ${made}, ${wanted} in the lockfile`;
}

function differs(file: string, why: string): Finding {
  return faulty(releaseFaults.madeOther, { file, why });
}
