/**
 * Pattern uses: which patterns of an output do nothing for a model, and why.
 *
 *   model + RecipeOutput ──▶ idlePatterns ──▶ a sentence for each of them
 */

import { blockTypes } from '../gguf/block-types.ts';
import { mayBeQuantized, outputTensor, tokenEmbedding } from '../models/categories.ts';
import type { ModelShape } from '../models/family.ts';
import { nearestNames } from './nearest-names.ts';
import { compileOverrides } from './overrides.ts';
import type { RecipeOutput } from './recipe.ts';
import type { RecipeOptions } from './type-rules.ts';

interface NamedTensor {
  readonly name: string;
  readonly shape: readonly number[];
}

interface PatternModel {
  readonly shape: ModelShape;
  readonly tensors: readonly NamedTensor[];
}

/** @throws FaultError badPattern */
export function idlePatterns(
  { shape: { architecture }, tensors }: PatternModel,
  { ftype, options }: RecipeOutput,
): string[] {
  const overrides = compileOverrides(options.tensorTypes);
  if (overrides.length > 0 && !blockTypes[ftype.type].quantized) {
    return [`patterns do nothing in a file of ${ftype.name}`];
  }
  const found = overrides.map(() => false);
  const decides = overrides.map(() => false);
  for (const tensor of tensors) {
    let isFree =
      mayBeQuantized(tensor.name, tensor.shape, architecture) && !isForced(tensor.name, options);
    for (const [index, { expression }] of overrides.entries()) {
      if (!expression.test(tensor.name)) continue;
      found[index] = true;
      if (isFree) decides[index] = true;
      isFree = false;
    }
  }
  return options.tensorTypes.flatMap(({ pattern }, index) => {
    if (decides[index] === true) return [];
    const quoted = `pattern ${JSON.stringify(pattern)}`;
    if (found[index] === true) {
      return [`${quoted} decides nothing: what it matches is kept, or named before it`];
    }
    const [near] = nearestNames(pattern, partsOf(tensors));
    const question = near === undefined ? '' : `; did you mean ${near}?`;
    return [`${quoted} matches no tensor${question}`];
  });
}

/** What people write: attn_v of blk.0.attn_v.weight. */
function partsOf(tensors: readonly NamedTensor[]): string[] {
  return [...new Set(tensors.map(({ name }) => name.replace(/^blk\.\d+\.|\.weight$/g, '')))];
}

/** Whether an option names the tensor, before any pattern is asked. */
function isForced(name: string, options: RecipeOptions): boolean {
  if (name === tokenEmbedding) return options.tokenEmbeddingType !== undefined;
  return (
    name === outputTensor && (options.outputTensorType !== undefined || options.leaveOutputTensor)
  );
}
