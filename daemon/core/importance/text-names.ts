/**
 * Decides how imatrix files and outputs name the calibration texts.
 *
 *   name, SHA-256 of a text ──▶ datasetsOf ──▶ imatrix.datasets, quantize.imatrix.dataset
 *
 * Files are published, and the name of a private text may reveal as much as its content. So users decide
 * whether their names are written; the digest identifies texts without them.
 */

import type { KeyValue } from '../gguf/metadata.ts';

const DIGITS = 8;

// Stored matrices may also name quantd-default.txt, which was never a user's text.
const HIDDEN = /^(private(-[0-9a-f]{8})?|quantd-default\.txt|)$/;

/** The file of `--calibration default`. */
export const DEFAULT_DATASET = 'quantd-default-2.jsonl';

interface Text {
  readonly name: string;
  readonly sha256: string;
}

/** @param isNamed if the text ships with quantd, or the user wants its name to be written */
export function datasetsOf(texts: readonly Text[], isNamed: boolean): string[] {
  return texts.map(({ name, sha256 }) => (isNamed ? name : `private-${sha256.slice(0, DIGITS)}`));
}

/** The same for a matrix of which only the names are known. */
export function hideNames(datasets: readonly string[]): string[] {
  return datasets.map((name) => (isHidden(name) ? name : 'private'));
}

export function isHidden(name: string): boolean {
  return name === DEFAULT_DATASET || HIDDEN.test(name);
}

// SHA-256 of the texts that have shipped with quantd.
const OWN_TEXTS: ReadonlySet<string> = new Set([
  '37b8a0f963e89b939b60bf9a6c8d2bc31947ff2ef6c232f904d8cd40ca2bc4a6',
  'f13a5439b6d63471d292fb03b04a4da7bf2fc2b12a03332e8940b5c34be4422f',
]);
const TEXT_FILE = /^calibration\/(?!MANIFEST\.json$)/;

/** Whether a file of a release is one of the user's own texts. */
export function isUsersText({ file, sha256 }: { file: string; sha256: string }): boolean {
  return TEXT_FILE.test(file) && !OWN_TEXTS.has(sha256);
}

/** The texts that a matrix or an output names. */
export function namedTexts(metadata: readonly KeyValue[]): string[] {
  return metadata
    .filter(({ key }) => key === 'quantize.imatrix.dataset' || key === 'imatrix.datasets')
    .flatMap(({ value }) => (value.type === 'array' ? [...value.value] : [value.value]))
    .map(String)
    .filter((name) => !isHidden(name));
}

/** What a release and its outputs call a given matrix, whose own name may come from a text. */
export function matrixName(model: string, given = ''): string {
  return `${model}-imatrix.${/\.(dat|imatrix)$/i.test(given) ? 'dat' : 'gguf'}`;
}
