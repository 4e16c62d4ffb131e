/**
 * Assigns the block type of every tensor of an output.
 *
 *   model shape + tensors + ftype + options ──▶ assignTypes ──▶ one TypeAssignment per tensor
 *
 * The same types as llama-quantize gives, for every ftype. requirements.ts then checks which of them
 * quantd can make, so the rules also cover types without a kernel.
 * Read next: ftype-rules.ts (the tables) and docs/internals/types.md (the order in prose).
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import {
  type Category,
  categoryOf,
  isValueLike,
  mayBeQuantized,
  outputTensor,
  type RecipeTensor,
  type TypeAssignment,
  tokenEmbedding,
} from '../models/categories.ts';
import type { ModelShape } from '../models/family.ts';
import { type ExpertRule, expertRule } from './expert-rule.ts';
import { recipeFaults } from './faults.ts';
import { FtypeRules } from './ftype-rules.ts';
import type { Ftype } from './ftypes.ts';
import {
  type CompiledOverride,
  compileOverrides,
  findOverride,
  type TensorType,
} from './overrides.ts';

export interface RecipeOptions {
  /** `--tensor-type`, in the given order; the first pattern that matches wins. */
  readonly tensorTypes: readonly TensorType[];
  /** `--output-tensor-type`: for the output, and for the embedding if that is also the output. */
  readonly outputTensorType?: BlockTypeName;
  /** `--token-embedding-type`. */
  readonly tokenEmbeddingType?: BlockTypeName;
  /** `--leave-output-tensor`: output.weight keeps its source type. */
  readonly leaveOutputTensor: boolean;
  /** `--pure`: the default type everywhere, without exceptions. */
  readonly pure: boolean;
}

export const defaultOptions: RecipeOptions = {
  tensorTypes: [],
  leaveOutputTensor: false,
  pure: false,
};

export interface TypeRequest {
  readonly shape: ModelShape;
  /** In output order, which the counting rules depend on. */
  readonly tensors: readonly RecipeTensor[];
  readonly ftype: Ftype;
  readonly options: RecipeOptions;
  /** Whether there is an importance matrix; with one, some rules spend fewer bits. */
  readonly hasImportance: boolean;
}

interface Rules {
  readonly model: ModelShape;
  readonly ftype: Ftype;
  readonly options: RecipeOptions;
  readonly overrides: readonly CompiledOverride[];
  readonly tied: boolean;
  readonly ftypeRules: FtypeRules;
  readonly experts: ExpertRule | undefined;
}

/** The type for a tensor before its row length is checked. */
interface TypeChoice {
  readonly type: BlockTypeName;
  readonly reason: 'default' | 'mixture' | 'override';
}

/**
 * The type of each tensor, in the order of `tensors`; its rows are whole blocks of it.
 * @throws FaultError badPattern, rowDoesNotFit, layerUnknown, noExperts
 */
export function assignTypes(request: TypeRequest): readonly TypeAssignment[] {
  const { tensors, shape, ftype, options, hasImportance } = request;
  if (ftype.name === 'COPY') {
    return tensors.map(({ sourceType }) => ({ type: sourceType, reason: 'kept' }));
  }
  const tied = tensors.every(({ name }) => name !== outputTensor);
  const valueLike = tensors.filter(({ name }) => isValueLike(categoryOf(name))).length;
  const rules: Rules = {
    model: shape,
    ftype,
    options,
    overrides: compileOverrides(options.tensorTypes, tensors),
    tied,
    ftypeRules: new FtypeRules({ shape, hasImportance, valueLike, tied }, ftype),
    experts: expertRule(ftype, tensors),
  };
  return tensors.map((tensor) => assignType(tensor, rules));
}

function assignType(tensor: RecipeTensor, rules: Rules): TypeAssignment {
  const { name, shape, sourceType } = tensor;
  const { options, ftype } = rules;
  const left = options.leaveOutputTensor && name === outputTensor;
  if (left || !mayBeQuantized(name, shape, rules.model)) {
    return { type: sourceType, reason: 'kept' };
  }

  const category = categoryOf(name);
  const found = findOverride(rules.overrides, tensor);
  const forced = forcedType(name, category, found, options);
  // A type given for exactly this tensor has no fallback.
  if (forced !== undefined) return { type: fitting(forced, tensor), reason: 'override' };
  if (!blockTypes[ftype.type].quantized) return { type: ftype.type, reason: 'default' };
  const choice: TypeChoice =
    found === undefined ? ruledType(tensor, category, rules) : { type: found, reason: 'override' };
  return withFallback(choice, tensor);
}

function forcedType(
  name: string,
  category: Category,
  found: BlockTypeName | undefined,
  { tokenEmbeddingType, outputTensorType }: RecipeOptions,
): BlockTypeName | undefined {
  if (category === 'output') return outputTensorType;
  if (category !== 'embedding') return undefined;
  // Patterns apply to the second embedding, but not to that of the tokens.
  return name === tokenEmbedding || found === undefined ? tokenEmbeddingType : undefined;
}

function ruledType({ name, shape }: RecipeTensor, category: Category, rules: Rules): TypeChoice {
  const { ftype, options, tied, ftypeRules } = rules;
  if (options.pure) return { type: ftype.type, reason: 'default' };
  if (tied && category === 'embedding' && options.outputTensorType !== undefined) {
    return { type: options.outputTensorType, reason: 'override' };
  }
  const type = rules.experts?.(name) ?? ftypeRules.typeFor(name, shape, category);
  return { type, reason: type === ftype.type ? 'default' : 'mixture' };
}

function withFallback({ type, reason }: TypeChoice, tensor: RecipeTensor): TypeAssignment {
  if (isWholeBlocks(type, tensor)) return { type, reason };
  const smaller = fallbacks[type];
  if (smaller === undefined) throw misfit(type, tensor);
  const fallback = isWholeBlocks(smaller, tensor) ? smaller : 'F16';
  return { type: fallback, reason: 'fallback', fallbackFrom: type };
}

// The type of 32-element blocks with about as many bits; where even those do not fit, and for types that have
// such blocks themselves, F16. The few others have none and are rejected.
const fallbacks: Readonly<Partial<Record<BlockTypeName, BlockTypeName>>> = {
  Q4_0: 'F16',
  Q4_1: 'F16',
  Q5_0: 'F16',
  Q5_1: 'F16',
  Q8_0: 'F16',
  Q8_1: 'F16',
  IQ4_NL: 'F16',
  MXFP4: 'F16',
  IQ1_S: 'IQ4_NL',
  IQ1_M: 'IQ4_NL',
  IQ2_XXS: 'IQ4_NL',
  IQ2_XS: 'IQ4_NL',
  IQ2_S: 'IQ4_NL',
  IQ3_XXS: 'IQ4_NL',
  IQ3_S: 'IQ4_NL',
  IQ4_XS: 'IQ4_NL',
  TQ1_0: 'Q4_0',
  TQ2_0: 'Q4_0',
  Q2_0: 'Q4_0',
  Q2_K: 'Q4_0',
  Q3_K: 'Q4_0',
  Q4_K: 'Q5_0',
  Q5_K: 'Q5_1',
  Q6_K: 'Q8_0',
};

function fitting(type: BlockTypeName, tensor: RecipeTensor): BlockTypeName {
  if (!isWholeBlocks(type, tensor)) throw misfit(type, tensor);
  return type;
}

function isWholeBlocks(type: BlockTypeName, { shape }: RecipeTensor): boolean {
  const columns = shape[0];
  assert(columns !== undefined, 'a tensor that may be quantized has dimensions');
  return columns % blockTypes[type].blockElements === 0;
}

function misfit(type: BlockTypeName, { name, shape }: RecipeTensor): FaultError {
  const why = `${type} has blocks of ${blockTypes[type].blockElements}, a row has ${shape[0]}`;
  return new FaultError(recipeFaults.rowDoesNotFit, { tensor: name, why });
}
