/** Finds the GGUF in a repository that `org/name:Q4_K_M` stands for. */

import { basename } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { hubFaults } from './hub-faults.ts';

const PART = /-(\d{5})-of-\d{5}(?=\.gguf$)/;
const COMPANION = /mmproj|imatrix\.gguf$|^mtp-/i;
const LISTED_MAX = 30;

/**
 * @param tag the type that ends the name of the file, or the whole name
 * @throws FaultError QD-2515 unless exactly one model has that tag
 */
export function taggedFile(files: readonly string[], tag: string): string {
  const models = files.filter(
    (file) =>
      file.endsWith('.gguf') &&
      !COMPANION.test(basename(file)) &&
      Number(PART.exec(file)?.[1] ?? 1) === 1,
  );
  // Ollama's default tag.
  const type = tag === 'latest' ? 'q4_k_m' : tag.toLowerCase().replace(/\.gguf$/, '');
  const endingIn = (end: string): string[] =>
    models.filter((file) => {
      const name = `-${basename(file.replace(PART, ''), '.gguf').toLowerCase()}`;
      return ['-', '.', '_'].some((separator) => name.endsWith(`${separator}${end}`));
    });
  // UD-Q4_K_M is a tag of its own, and stands for Q4_K_M only if there is no plain file.
  const [all, dynamic] = [endingIn(type), endingIn(`ud-${type}`)];
  const plain = all.filter((file) => !dynamic.includes(file));
  const [first, ...others] = plain.length > 0 ? plain : all;
  if (first !== undefined && others.length === 0) return first;
  const listed = (first === undefined ? models : [first, ...others]).slice(0, LISTED_MAX);
  const count = first === undefined ? 'no GGUF has' : 'several GGUFs have';
  throw new FaultError(hubFaults.fileMissing, {
    why: `${count} the tag ${tag}${listed.length > 0 ? `; choose from ${listed.join(', ')}` : ''}`,
    hint: 'specify the file: org/name/FILE.gguf',
  });
}
