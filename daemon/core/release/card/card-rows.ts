/**
 * The outputs of a release as a reader sees them, each with all its parts.
 *
 *   lock ──▶ rowsOf ──▶ CardRow[]
 */

import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import type { GpuMemory } from '../../../../proto/requests/requests.ts';
import type { MadeFile } from '../../advice/best-file.ts';
import { isCompanion } from '../../plan/mmproj.ts';
import { ESTIMATED_SUFFIX } from '../../recipe/ftypes.ts';

export interface CardRow extends MadeFile {
  /** Paths in the release. */
  readonly files: readonly [string, ...string[]];
  /** What a recipe says of it. */
  readonly note: string | undefined;
  /** Whether its blocks are refined, and whether its channels are scaled. */
  readonly isRefined: boolean;
  readonly isScaled: boolean;
  /** The graphics card that a mix was made for. */
  readonly gpu?: GpuMemory | undefined;
}

/** The suffix of part names. */
export const PART_ENDING: RegExp = /-\d{5}-of-\d{5}\.gguf$/;

/** The largest first. */
export function rowsOf(lock: Pick<PureLock, 'model' | 'outputs' | 'options'>): CardRow[] {
  const nameOf = (file: string): string =>
    file
      .replace(/^.*\//, '')
      .replace(PART_ENDING, '.gguf')
      .slice(lock.model.name.length + 1, -'.gguf'.length);
  const stated = lock.options.recipe?.plain.output ?? [];
  const models = lock.outputs.filter(({ file }) => !isCompanion(file, lock.model.name));
  const rows = models.flatMap((first): CardRow[] => {
    const name = nameOf(first.file);
    const parts = models.filter(({ file }) => nameOf(file) === name);
    if (parts[0] !== first) return [];
    const bytes = parts.reduce((sum, part) => sum + part.bytes, 0);
    // The number of elements in a part is not known, but can be approximated from its size.
    const elements = parts.reduce((sum, part) => sum + part.bytes / part.bitsPerWeight, 0);
    const files = [first.file, ...parts.slice(1).map(({ file }) => file)] as const;
    const own = stated.find((output) => (output.name ?? output.ftype) === name);
    // The twins of `--refine` are in no recipe.
    const isRefined = own ? own.refine === true : /(_R|MIXR)$/.test(name);
    const isScaled = own ? own.scale === true : name.endsWith('MIXR');
    const { ftype, score, overflows, gpu } = first;
    const types = parts.flatMap(({ tensors }) => tensors);
    const bitsPerWeight = bytes / elements;
    const made = { name, ftype, score, overflows, types, bytes, bitsPerWeight };
    return [{ ...made, files, note: own?.note, isRefined, isScaled, gpu }];
  });
  return rows.sort((a, b) => b.bytes - a.bytes);
}

/** Whether a table has chosen its types. */
export function isEstimated({ name }: Pick<CardRow, 'name'>): boolean {
  return name.endsWith(ESTIMATED_SUFFIX);
}

export function isUnmeasured(row: CardRow): boolean {
  return isEstimated(row) && row.score === undefined;
}

/** The rows, and each companion under the name of its file. */
export function namedFiles(
  lock: Pick<PureLock, 'model' | 'outputs' | 'options'>,
): Pick<CardRow, 'name' | 'files'>[] {
  const companions = lock.outputs.filter(({ file }) => isCompanion(file, lock.model.name));
  return [
    ...rowsOf(lock),
    ...companions.map(({ file }) => ({ name: file, files: [file] as const })),
  ];
}

/** Whether this is a part that is beside the other outputs, not in a folder of its own. */
export function isFlatPart({ file }: { readonly file: string }): boolean {
  return !file.includes('/') && PART_ENDING.test(file.replace(/\.part$/, ''));
}
