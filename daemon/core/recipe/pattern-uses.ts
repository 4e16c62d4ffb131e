/**
 * Finds the patterns of an output that have no effect on a model, and why.
 *
 *   model + RecipeOutput ──▶ idlePatterns ──▶ a notice for each of them
 */

import { FaultError } from '../../../proto/fault.ts';
import { blockTypes } from '../gguf/block-types.ts';
import { mayBeQuantized, outputTensor, tokenEmbedding } from '../models/categories.ts';
import type { ModelShape, ModelTensor } from '../models/family.ts';
import { recipeFaults } from './faults.ts';
import { nearestNames } from './nearest-names.ts';
import { compileOverrides, firstMatches } from './overrides.ts';
import type { RecipeOutput } from './recipe.ts';
import type { RecipeOptions } from './type-rules.ts';

type NamedTensor = Pick<ModelTensor, 'name' | 'aliases' | 'shape'>;

interface PatternModel {
  readonly shape: ModelShape;
  readonly tensors: readonly NamedTensor[];
}

const LAYER = /blk\\?\.\d+(?=\\?\.)/g;

/** @throws FaultError badPattern */
export function idlePatterns(
  { shape: model, tensors }: PatternModel,
  { ftype, options }: RecipeOutput,
): string[] {
  const overrides = compileOverrides(options.tensorTypes, tensors);
  if (overrides.length > 0 && !blockTypes[ftype.type].quantized) {
    return [`patterns have no effect on ${ftype.name}`];
  }
  const free = tensors.filter(
    ({ name, shape }) => mayBeQuantized(name, shape, model) && !isForced(name, options),
  );
  const deciding = new Set(free.flatMap((tensor) => firstMatches(overrides, tensor)));
  return options.tensorTypes.flatMap(({ pattern }, index) => {
    const own = overrides.slice(index, index + 1);
    if (own.some((override) => deciding.has(override))) return [];
    const quoted = `pattern ${JSON.stringify(pattern)}`;
    if (tensors.some((tensor) => firstMatches(own, tensor).length > 0)) {
      return [
        `${quoted} has no effect: the tensors it matches are never quantized, or match an earlier pattern`,
      ];
    }
    return [describeUnmatched(pattern, tensors)];
  });
}

/**
 * A recipe may be meant for other models too, but a pattern on the command line is meant for this one. Its layer may be
 * missing, since lists of patterns come from files with more layers.
 * @throws FaultError noMatch if a pattern matches no tensor
 */
export function checkPatternsMatch(
  tensors: readonly NamedTensor[],
  patterns: RecipeOptions['tensorTypes'],
): void {
  const byName = new Map(patterns.map((each) => [each.pattern.replace(LAYER, 'blk.[0-9]+'), each]));
  for (const [inAnyLayer, { pattern, type }] of byName) {
    const own = compileOverrides([{ pattern: inAnyLayer, type }], tensors);
    if (tensors.some((tensor) => firstMatches(own, tensor).length > 0)) continue;
    throw new FaultError(recipeFaults.noMatch, { why: describeUnmatched(pattern, tensors) });
  }
}

function describeUnmatched(pattern: string, tensors: readonly NamedTensor[]): string {
  const [near] = nearestNames(pattern, partsOf(tensors));
  const question = near === undefined ? '' : `; did you mean ${near}?`;
  return `pattern ${JSON.stringify(pattern)} matches no tensor${question}`;
}

/** What people write: attn_v of blk.0.attn_v.weight. */
function partsOf(tensors: readonly NamedTensor[]): string[] {
  return [...new Set(tensors.map(({ name }) => name.replace(/^blk\.\d+\.|\.weight$/g, '')))];
}

/** Whether an option names the tensor, before any pattern is tried. */
function isForced(name: string, options: RecipeOptions): boolean {
  if (name === tokenEmbedding) return options.tokenEmbeddingType !== undefined;
  return (
    name === outputTensor && (options.outputTensorType !== undefined || options.leaveOutputTensor)
  );
}
