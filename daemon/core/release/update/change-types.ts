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
import { step } from '../../../../proto/remedy.ts';
import type { MixSize, QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { blockTypes } from '../../gguf/block-types.ts';
import { DEFAULT_FILES, DEFAULT_TYPE, findDefaultFile } from '../../recipe/best.ts';
import {
  BEST_SUFFIX,
  ESTIMATED_SUFFIX,
  MIX_SUFFIX,
  OLD_DEFAULT_SUFFIX,
  parseTypeName,
} from '../../recipe/ftypes.ts';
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

/** Users type names in any case. */
const fold = (name: string): string => name.toUpperCase();

const isBestName = (name: string): boolean =>
  BEST_SUFFIX.test(name) || name.endsWith(ESTIMATED_SUFFIX);

/** The refined or estimated mixes of a type's size among these names. */
function listBest(names: readonly string[], type: string): string[] {
  return names.filter(
    (name) => isBestName(name) && fold(name.replace(MIX_SUFFIX, '')) === fold(type),
  );
}

/**
 * The names of the outputs that the user means. A type also stands for its refined mixes, if the release has only those.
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
    const named = names.filter((name) => fold(name) === fold(text));
    const found = named.length > 0 ? named : listBest(names, text);
    if (found.length > 0) return found;
    const hint = `it has ${names.join(', ')}`;
    if (!isTypeName(text))
      throw new FaultError(updateFaults.unknownType, { why: text, remedies: [step(hint)] });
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
 * What `--add` asks for. In a release that has refined or estimated mixes, a type stands for the best file of its size.
 * @throws FaultError unknownFtype
 */
export function listAdded(lock: PureLock, sizes: readonly MixSize[], isPlain: boolean): Entry[] {
  const names = rowsOf(lock).map(({ name }) => name);
  const isBest = !isPlain && names.some(isBestName);
  const isEstimated = !names.some((name) => BEST_SUFFIX.test(name));
  const steps = isEstimated ? ({ estimated: true } as const) : ({ refine: true } as const);
  const bestNames = (type: string) =>
    isEstimated ? [type + ESTIMATED_SUFFIX] : nameBest(type, names);
  const entries = sizes.flatMap((size): Entry | Entry[] => {
    if (!('type' in size))
      return { kind: 'size', name: 'a mix', size: { ...size, ...(isBest && steps) } };
    const { name, ftype } = parseTypeName(size.type);
    const isLossy = blockTypes[ftype.type].quantized && ftype.type !== 'Q8_0';
    const types = isBest && isLossy && name === ftype.name ? bestNames(name) : [name];
    return types.map((type) => ({ kind: 'type', name: type, type }));
  });
  return entries.filter(({ name }) => !names.map(fold).includes(fold(name)));
}

/** The best files of a type's size, in a release that has these outputs. */
function nameBest(type: string, names: readonly string[]): readonly string[] {
  if (names.includes(type + OLD_DEFAULT_SUFFIX)) return [];
  const needsDefault = type === DEFAULT_TYPE && findDefaultFile(names) === undefined;
  return needsDefault ? DEFAULT_FILES : [`${type}_MIXR`];
}

/** The entries that a new release takes from this one. It must not inherit a default download that is scaled. */
export function listLayouts(lock: PureLock): Entry[] {
  const entries = listRemaining(lock, []);
  return entries.flatMap((entry) => {
    if (entry.kind !== 'stated' || entry.name !== DEFAULT_TYPE + OLD_DEFAULT_SUFFIX) return entry;
    const { scale, ...unscaled } = entry.output;
    return DEFAULT_FILES.filter((name) => entries.every((other) => other.name !== name)).map(
      (name): Entry => ({
        kind: 'stated',
        name,
        output: { ...(name.endsWith('_MIXR') ? entry.output : unscaled), name },
      }),
    );
  });
}
