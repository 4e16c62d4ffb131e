/**
 * Derives the recipe that reproduces the tensor types of a GGUF.
 *
 *   Model of a GGUF ──▶ recipeFrom ──▶ TOML
 */

import { FaultError } from '../../../proto/fault.ts';
import { RECIPE_SCHEMA } from '../../../proto/formats/recipe-file.ts';
import type { ShippedRecipe } from '../../../proto/reports/recipe-report.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { quantizedOrder } from '../gguf/layout.ts';
import { layerOf, mayBeQuantized } from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { sourceType } from '../models/row-groups.ts';
import { expertMixes, type Ftype, ftypes, parseFtype } from './ftypes.ts';
import type { TensorType } from './overrides.ts';
import { renderRecipe } from './render-recipe.ts';
import { assignTypes, defaultOptions } from './type-rules.ts';

interface Found {
  readonly name: string;
  readonly shape: readonly number[];
  readonly sourceType: BlockTypeName;
}

export function recipeFrom(model: Model): ShippedRecipe {
  const all = withStoredTypes(model);
  const isFree = ({ name, shape }: Found): boolean => mayBeQuantized(name, shape, model.shape);
  const stated = ftypeOf(model, all);
  const builtIn = [stated, ...expertMixes].find((ftype) => gives(ftype, model, all));
  const ftype = builtIn ?? patternFtype(model);
  // The file's own name belongs to its publisher.
  const output = builtIn
    ? { name: ftype.name, ftype: ftype.name }
    : { name: `${ftype.name}_CUSTOM`, ftype: ftype.name, tensors: patternsOf(all.filter(isFree)) };
  const fixed = all.filter((tensor) => !isFree(tensor) && blockTypes[tensor.sourceType].quantized);
  const text = [
    builtIn
      ? `# The file has the types of ${ftype.name}.`
      : '# The types of the file, tensor by tensor. They fit models with its names and number of layers.',
    '# A header does not tell the calibration: with another one the numbers differ.',
    ...(fixed.length === 0
      ? []
      : [`# ${fixed.length} tensors are quantized in the file that no recipe quantizes.`]),
    renderRecipe({ recipe: RECIPE_SCHEMA, output: [output] }),
  ].join('\n');
  return { ftype: ftype.name, text };
}

export function withStoredTypes({ tensors }: Model): (ModelTensor & Found)[] {
  return quantizedOrder(tensors).map((tensor) => ({ ...tensor, sourceType: sourceType(tensor) }));
}

/** The ftype of a recipe that lists the file's types. Patterns have no effect with an unquantized one. */
export function patternFtype(model: Model): Ftype {
  const stated = ftypeOf(model, withStoredTypes(model));
  return blockTypes[stated.type].quantized ? stated : parseFtype('Q8_0');
}

/** The ftype of a file without any quantized tensor. */
export function findFloatFtype(model: Model): Ftype | undefined {
  const tensors = withStoredTypes(model);
  if (tensors.some(({ sourceType: type }) => blockTypes[type].quantized)) return undefined;
  // Its header may claim otherwise.
  return ftypeOf({ ...model, fileType: undefined }, tensors);
}

/** What the file says; if that is not one of ours, the ftype of its largest tensor. */
function ftypeOf({ fileType }: Model, tensors: readonly Found[]): Ftype {
  const [largest] = tensors.toSorted((a, b) => elementsOf(b.shape) - elementsOf(a.shape));
  return (
    ftypes.find(({ id }) => id === fileType?.value.value) ??
    ftypes.find(({ type }) => type === largest?.sourceType) ??
    parseFtype('Q8_0')
  );
}

/** Whether the rules give these types, with an importance matrix and without. */
function gives(ftype: Ftype, { shape }: Model, tensors: readonly Found[]): boolean {
  try {
    return [false, true].every((hasImportance) =>
      assignTypes({ shape, tensors, ftype, options: defaultOptions, hasImportance }).every(
        ({ type }, index) => type === tensors[index]?.sourceType,
      ),
    );
  } catch (error) {
    if (error instanceof FaultError) return false;
    throw error;
  }
}

// Their numbers fit the longest pattern.
const LAYERS_NAMED_MAX = 64;

const QKV = '.attn_qkv.weight';

/**
 * In linear attention attn_qkv is an ordinary tensor, in full attention a fused one. If a model has both kinds
 * of layers and fuses the latter, one pattern for all layers would never reach attn_q, attn_k and attn_v.
 */
function hasQkvOfBothKinds(tensors: readonly Found[]): boolean {
  const layersWith = (end: string) =>
    new Set(tensors.filter(({ name }) => name.endsWith(end)).map(({ name }) => layerOf(name)));
  const linear = layersWith('.ssm_out.weight');
  return linear.size > 0 && [...layersWith(QKV)].some((layer) => !linear.has(layer));
}

/** For each name its rarer types with their layers, then the usual one for all others. */
export function patternsOf(tensors: readonly Found[]): TensorType[] {
  const names = new Map<string, Map<BlockTypeName, (number | undefined)[]>>();
  const mixed = hasQkvOfBothKinds(tensors);
  for (const { name, sourceType: type } of tensors) {
    const layer = layerOf(name);
    // Patterns cannot name capitals, nor should an untrusted name be read as a pattern.
    const plain = name.replace(/[^a-z0-9_]/g, (letter) => (letter === '.' ? '\\.' : '.'));
    const isPerLayer = layer === undefined || (mixed && name.endsWith(QKV));
    const pattern = `^${isPerLayer ? plain : plain.replace(/\d+/, '\\d+')}$`;
    names.getOrInsert(pattern, new Map()).getOrInsert(type, []).push(layer);
  }
  return [...names].flatMap(([pattern, types]) =>
    [...types]
      .sort(([, a], [, b]) => a.length - b.length)
      .flatMap(([type, layers], index) => {
        if (index === types.size - 1) return [{ pattern, type }];
        return Array.from({ length: Math.ceil(layers.length / LAYERS_NAMED_MAX) }, (_, part) => {
          const some = layers.slice(part * LAYERS_NAMED_MAX, (part + 1) * LAYERS_NAMED_MAX);
          return { pattern: pattern.replace('\\d+', `(${some.join('|')})`), type };
        });
      }),
  );
}
