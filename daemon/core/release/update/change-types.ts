/**
 * Adds types to the request of a release, removes some, or postpones them to a later batch.
 *
 *   the lockfile's options ──▶ withoutTypes ──▶ withAdditions ──▶ a request for the whole release
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import {
  RECIPE_SCHEMA,
  type RecipeFileOutput,
  recipeFile,
} from '../../../../proto/formats/recipe-file.ts';
import type { MixSize, QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { blockTypes } from '../../gguf/block-types.ts';
import { parseTypeName } from '../../recipe/ftypes.ts';
import { refinedName } from '../../recipe/refined.ts';
import { rowsOf } from '../card/card-rows.ts';
import { updateFaults } from './faults.ts';

type Typed = Pick<QuantizeRequest, 'types' | 'sizes' | 'recipe'>;

/** One entry of a request: a type, a size to search a mix for, or an output of its recipe. */
export type Entry =
  | { readonly kind: 'type'; readonly name: string; readonly type: string }
  | { readonly kind: 'size'; readonly name: string; readonly size: MixSize }
  | { readonly kind: 'stated'; readonly name: string; readonly output: RecipeFileOutput };

/**
 * Mixes come first, since a release that has any is calibrated and scored for them.
 * @param sizeNames the name of the mix of each size
 */
export function listEntries(request: Typed, sizeNames: readonly string[] = []): Entry[] {
  const { types, sizes = [], recipe } = request;
  const stated = recipe && 'plain' in recipe ? recipeFile.parse(recipe.plain).output : [];
  return [
    ...sizes.map((size, at): Entry => ({ kind: 'size', name: sizeNames[at] ?? 'a mix', size })),
    ...stated.map(
      (output): Entry => ({ kind: 'stated', name: output.name ?? output.ftype, output }),
    ),
    ...types.map((type): Entry => ({ kind: 'type', name: parseTypeName(type).name, type })),
  ];
}

/** The request with only these entries. */
export function withEntries<Request extends Typed>(
  request: Request,
  entries: readonly Entry[],
): Request {
  const sizes = entries.flatMap((entry) => (entry.kind === 'size' ? entry.size : []));
  const output = entries.flatMap((entry) => (entry.kind === 'stated' ? entry.output : []));
  const plain = request.recipe && 'plain' in request.recipe ? request.recipe.plain : undefined;
  return {
    ...request,
    types: entries.flatMap((entry) => (entry.kind === 'type' ? entry.type : [])),
    sizes: sizes.length === 0 ? undefined : sizes,
    recipe:
      output.length === 0 ? undefined : { plain: { recipe: RECIPE_SCHEMA, ...plain, output } },
  };
}

/** Compares names as users type them: in any case, and with either separator before a suffix. */
const fold = (name: string): string => name.toUpperCase().replaceAll('-', '_');

/**
 * The names of the outputs that the user means. A type also stands for its mix, if the release has only that.
 * @param published may still have a type that an interrupted command has removed from `lock`
 * @param onAbsent for a valid type that neither has, since that command may also have finished
 * @throws FaultError unknownType
 */
export function findNames(
  lock: PureLock,
  typed: readonly string[],
  published: PureLock | undefined,
  onAbsent: (notice: string) => void,
): string[] {
  const names = [...new Set([lock, published ?? lock].flatMap(rowsOf).map(({ name }) => name))];
  return typed.flatMap((text) => {
    const find = (wanted: string) => names.find((name) => fold(name) === fold(wanted));
    const found = find(text) ?? find(`${text}_MIXR`);
    if (found !== undefined) return found;
    const hint = `it has ${names.join(', ')}`;
    if (!isTypeName(text)) throw new FaultError(updateFaults.unknownType, { why: text, hint });
    onAbsent(`the release has no ${text} to remove; ${hint}`);
    return [];
  });
}

function isTypeName(text: string): boolean {
  try {
    parseTypeName(text);
    return true;
  } catch (error) {
    if (error instanceof FaultError) return false;
    throw error;
  }
}

/** The entries of a release without some of its outputs. The twins of `--refine` become entries of their own. */
export function listRemaining(lock: PureLock, removed: readonly string[]): Entry[] {
  const names = rowsOf(lock).map(({ name }) => name);
  const entries = listEntries(lock.options);
  const twins = entries.flatMap((entry): Entry[] => {
    const name = refinedName(entry.name);
    if (!names.includes(name) || entries.some((other) => other.name === name)) return [];
    if (entry.kind !== 'stated') return [{ kind: 'type', name, type: name }];
    const scale = name.endsWith('_MIXR') && { scale: true };
    return [{ ...entry, name, output: { ...entry.output, name, refine: true, ...scale } }];
  });
  return [...entries, ...twins].filter(({ name }) => !removed.includes(name));
}

/**
 * What `--add` asks for. In a release that has refined mixes, a type stands for the best file of its size.
 * @throws FaultError unknownFtype
 */
export function listAdded(lock: PureLock, sizes: readonly MixSize[], isPlain: boolean): Entry[] {
  const names = rowsOf(lock).map(({ name }) => fold(name));
  const isBest = !isPlain && names.some((name) => name.endsWith('_MIXR'));
  const entries = sizes.map((size): Entry => {
    const refine = isBest && ({ refine: true } as const);
    if (!('type' in size)) return { kind: 'size', name: 'a mix', size: { ...size, ...refine } };
    const { name, ftype } = parseTypeName(size.type);
    const isLossy = blockTypes[ftype.type].quantized && ftype.type !== 'Q8_0';
    const type = isBest && isLossy && name === ftype.name ? `${name}_MIXR` : name;
    return { kind: 'type', name: type, type };
  });
  return entries.filter(({ name }) => !names.includes(fold(name)));
}
