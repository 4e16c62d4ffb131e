/**
 * Recognizes the blocks of an output in an existing file with a different header.
 *
 *   wanted output + header and journal that are there ──▶ previousOutput ──▶ offset and digest of its extents
 *
 * Nothing is taken on trust: the journal names the output by its id, which covers the header and the units. If
 * the wanted units and the existing header give that id, the existing blocks are the wanted ones. The same goes
 * for the units of the output's draft.
 */

import { assert } from '../../util/assert.ts';
import type { PlacedTensor } from '../gguf/layout.ts';
import { type GgufFile, parseGguf } from '../gguf/reader.ts';
import { withoutLastOnes } from '../gguf/tensor-size.ts';
import type { Sha256 } from '../ids/unit-id.ts';
import { outputId } from '../ids/unit-id.ts';
import type { MappedOutput } from './assembly-map.ts';
import { draftExtents } from './draft-output.ts';
import { readExtentJournal } from './extent-journal.ts';
import { type OutputExtentIndex, outputExtents } from './extent-list.ts';

/** A file that an earlier run has started or finished. */
interface FoundOutput {
  /** Everything in front of the data, padding included. */
  readonly header: Uint8Array;
  readonly gguf: GgufFile;
  readonly journal: Uint8Array;
  /** The download that the run continues. Unverified blocks of any other do not count. */
  readonly download?: string | undefined;
}

/** An extent that is there already. */
export interface PreviousExtent {
  /** Index among the extents that are wanted. */
  readonly extent: OutputExtentIndex;
  /** Its offset in the existing file. */
  readonly offset: number;
  readonly bytes: number;
  readonly digest: Uint8Array;
}

export interface PreviousOutput {
  /** The output that the existing file was to become. */
  readonly output: MappedOutput;
  /** In ascending order of their offset there. */
  readonly extents: readonly PreviousExtent[];
  /** Whether they depend on a download that has not been verified yet. */
  readonly isUnverified: boolean;
}

/** Undefined if the file has other blocks. */
export function previousOutput(
  sha256: Sha256,
  wanted: MappedOutput,
  found: FoundOutput,
): PreviousOutput | undefined {
  const own = withUnitsOf(sha256, wanted, found);
  if (own !== undefined || wanted.draft === undefined) return own;
  const extents = outputExtents(draftExtents(wanted.draft, [...wanted.extents]));
  const draft = withUnitsOf(sha256, { ...wanted, extents }, found);
  // The seed covers the kernels.
  const { arithmetic } = wanted;
  return draft && { ...draft, output: { ...draft.output, ...(arithmetic && { arithmetic }) } };
}

function withUnitsOf(
  sha256: Sha256,
  wanted: MappedOutput,
  { header, gguf, journal, download }: FoundOutput,
): PreviousOutput | undefined {
  const offsets = offsetsIn(gguf, wanted);
  if (offsets === undefined) return undefined;
  const places = wanted.extents
    .map((extent, index) => ({ ...extent, extent: index, offset: offsets[index] ?? 0 }))
    .sort((a, b) => a.offset - b.offset);
  const { fileBytes } = gguf;
  const id = outputId(sha256, header, fileBytes, places);
  const read = readExtentJournal(sha256, journal, id, places.length, download);
  if (read === undefined) return undefined;
  const extents = outputExtents(places).flatMap(({ extent, offset, bytes }, index) => {
    const digest = read.extents.get(index);
    return digest === undefined ? [] : [{ extent, offset, bytes, digest }];
  });
  const output = {
    file: wanted.file,
    layout: { header, fileBytes },
    extents: outputExtents(places),
    id,
  };
  const { arithmetic, isUnverified } = read;
  const named = arithmetic === undefined ? output : { ...output, arithmetic };
  return { output: named, extents, isUnverified };
}

/** Whether a file has the tensors of an output, of the same types and shapes: else it can have none of its blocks. */
export function hasTensorsOf(
  there: GgufFile,
  output: Pick<MappedOutput, 'file' | 'layout'>,
): boolean {
  return movesIn(there, output) !== undefined;
}

/** The offset of each extent in a file with the same tensors; undefined if its tensors differ. */
function offsetsIn(there: GgufFile, output: MappedOutput): number[] | undefined {
  const found = movesIn(there, output);
  if (found === undefined) return undefined;
  const { tensors, moved } = found;
  let index = 0;
  return output.extents.map(({ offset }) => {
    while (offset >= endOf(tensors[index])) index++;
    return offset + (moved[index] ?? 0);
  });
}

/** The tensors of an output, and the distance of each from its offset in a file with the same tensors. */
function movesIn(
  there: GgufFile,
  { file, layout }: Pick<MappedOutput, 'file' | 'layout'>,
): { readonly tensors: readonly PlacedTensor[]; readonly moved: readonly number[] } | undefined {
  const parsed = parseGguf(file, layout.fileBytes, layout.header);
  assert(parsed.kind === 'gguf', 'an output has its whole header');
  const { tensors } = parsed.gguf;
  const known = new Map(there.tensors.map((tensor) => [tensor.name, tensor]));
  const moved = tensors.flatMap((tensor) => {
    const found = known.get(tensor.name);
    return found !== undefined && isAlike(found, tensor) ? [found.offset - tensor.offset] : [];
  });
  const isSame = known.size === tensors.length && moved.length === tensors.length;
  return isSame ? { tensors, moved } : undefined;
}

function isAlike(a: PlacedTensor, b: PlacedTensor): boolean {
  const shapeOf = ({ shape }: PlacedTensor): string => withoutLastOnes(shape).join();
  return a.type === b.type && shapeOf(a) === shapeOf(b);
}

function endOf(tensor: PlacedTensor | undefined): number {
  assert(tensor !== undefined, 'every run lies in a tensor');
  return tensor.offset + tensor.bytes;
}
