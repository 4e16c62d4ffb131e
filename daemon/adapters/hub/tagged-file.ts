/** Finds the GGUF in a repository that `org/name:Q4_K_M` stands for. */

import { FaultError } from '../../../proto/fault.ts';
import {
  findPieces,
  findTagged,
  joinNames,
  listModelFiles,
} from '../../../proto/published-names.ts';
import { step } from '../../../proto/remedy.ts';
import { hubFaults } from './hub-faults.ts';

/**
 * @param tag the type in the name of the file, or the whole name
 * @throws FaultError QD-2515 unless exactly one model has that tag
 */
export function taggedFile(files: readonly string[], tag: string): string {
  const tagged = findTagged(files, tag);
  const [first, second] = tagged;
  if (first !== undefined && second === undefined) return first;
  const pieces = findPieces(files, tag);
  if (first === undefined && pieces.length > 0) {
    throw new FaultError(hubFaults.fileMissing, {
      why: `the GGUF with the tag ${tag} is cut into pieces, which llama.cpp cannot load either: ${joinNames(pieces)}`,
      remedies: [
        step('download the pieces, join them in this order with cat, and pass the result'),
      ],
    });
  }
  const listed = first === undefined ? listModelFiles(files) : tagged;
  const count = first === undefined ? 'no GGUF has' : 'several GGUFs have';
  throw new FaultError(hubFaults.fileMissing, {
    why: `${count} the tag ${tag}${listed.length > 0 ? `; choose from ${joinNames(listed)}` : ''}`,
    remedies: [step('specify the file: org/name/FILE.gguf')],
  });
}
