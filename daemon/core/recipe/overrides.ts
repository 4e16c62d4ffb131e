/**
 * Parses and applies type overrides, for tensors whose name matches a pattern.
 *
 *   "ffn_down=q8_0" ──▶ parseTensorTypeOption ──▶ TensorType ──▶ findOverride (in type-rules.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { PATTERN_CHARACTERS_MAX } from '../../../proto/formats/recipe-file.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import type { RecipeTensor } from '../models/categories.ts';
import { recipeFaults } from './faults.ts';
import { parseBlockType } from './ftypes.ts';
import { PatternSearch } from './pattern-search.ts';

export interface TensorType {
  /** Matches anywhere in the name unless it is anchored. */
  readonly pattern: string;
  readonly type: BlockTypeName;
  /** For people. */
  readonly why?: string;
}

export interface CompiledOverride {
  readonly expression: Pick<PatternSearch, 'steps' | 'test'>;
  readonly type: BlockTypeName;
  /** Set if it matches no name of the model, so that it may be meant for tensors fused otherwise. */
  readonly isForAliases: boolean;
}

type Named = Pick<RecipeTensor, 'name' | 'aliases'>;

/**
 * Reads the PATTERN=TYPE of `--tensor-type`. It splits at the last `=`, since patterns may contain one.
 * @throws FaultError badTensorTypeOption, badPattern, unknownBlockType
 */
export function parseTensorTypeOption(text: string): TensorType {
  const divider = text.lastIndexOf('=');
  if (divider <= 0 || divider === text.length - 1) {
    const why = JSON.stringify(text.slice(0, PATTERN_CHARACTERS_MAX));
    throw new FaultError(recipeFaults.badTensorTypeOption, { why });
  }
  return tensorTypeOf(text.slice(0, divider), text.slice(divider + 1));
}

/**
 * A pattern and a type as two texts, as a recipe's file has them.
 * @throws FaultError badPattern, unknownBlockType
 */
export function tensorTypeOf(pattern: string, type: string): TensorType {
  const lowered = lowerCase(pattern);
  compilePattern(lowered);
  return { pattern: lowered, type: parseBlockType(type) };
}

// For all patterns together: a few hundred patterns of the maximum complexity, or thousands of plain names.
const STEPS_MAX = 2 ** 20;
// As PatternSearch counts them: two anchors, the alternation and the match.
const FIXED_STEPS = 4;
const WHOLE_NAME = /^\^((?:\w|\\\.)+)\$$/;

/** @throws FaultError badPattern */
export function compileOverrides(
  tensorTypes: readonly TensorType[],
  tensors: readonly Named[],
): readonly CompiledOverride[] {
  let steps = 0;
  return tensorTypes.map(({ pattern, type }) => {
    const expression = compilePattern(lowerCase(pattern));
    steps += expression.steps;
    if (steps > STEPS_MAX) {
      const why = 'the patterns up to this one repeat too much together';
      throw new FaultError(recipeFaults.badPattern, { key: pattern, why });
    }
    return { expression, type, isForAliases: !tensors.some(({ name }) => expression.test(name)) };
  });
}

/** The first pattern that matches the tensor; of a fused tensor the first for each of its parts. */
export function firstMatches(
  overrides: readonly CompiledOverride[],
  { name, aliases = [name] }: Named,
): CompiledOverride[] {
  return aliases.flatMap(
    (alias) =>
      overrides.find(({ expression, isForAliases }) =>
        expression.test(isForAliases ? alias : name),
      ) ?? [],
  );
}

/** If the parts of a fused tensor are given several types, it gets the largest. */
export function findOverride(
  overrides: readonly CompiledOverride[],
  tensor: Named,
): BlockTypeName | undefined {
  return largestType(firstMatches(overrides, tensor).map(({ type }) => type));
}

export function largestType(types: readonly BlockTypeName[]): BlockTypeName | undefined {
  const size = (type: BlockTypeName): number =>
    blockTypes[type].blockBytes / blockTypes[type].blockElements;
  return types.toSorted((a, b) => size(b) - size(a))[0];
}

/** As llama-quantize does: tensor names have no capitals. `\S` becomes `\s`, there as here. */
export function lowerCase(pattern: string): string {
  return pattern.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
}

// Forms that JavaScript reads and C++, with which llama-quantize searches, rejects or reads differently: a
// pattern must not mean one thing there and another here.
const foreignForms: readonly (readonly [form: RegExp, reason: string])[] = [
  [/[^\x20-\x7e]/, 'it contains a character outside printable ASCII'],
  [/\(\?(?![:=!])/, 'of the (? forms only (?:, (?= and (?! can be used'],
  [/\[[^\]]*\[[:.=]/, 'classes such as [:digit:] cannot be used; write \\d or [0-9]'],
  [/\[\^?\]/, 'an empty set [] never matches'],
  [/\\(?:c|p|u\{)/, 'the escapes \\c, \\p and \\u{} cannot be used'],
];

function compilePattern(pattern: string): CompiledOverride['expression'] {
  const refuse = (why: string, cause?: unknown) =>
    new FaultError(
      recipeFaults.badPattern,
      { key: pattern.slice(0, PATTERN_CHARACTERS_MAX), why },
      { cause },
    );
  if (pattern.length === 0) throw refuse('it is empty');
  if (pattern.length > PATTERN_CHARACTERS_MAX) {
    throw refuse(`it is longer than ${PATTERN_CHARACTERS_MAX} characters`);
  }
  // A mix has such a pattern for each tensor, and is planned dozens of times.
  const name = WHOLE_NAME.exec(pattern)?.[1]?.replaceAll('\\.', '.');
  if (name !== undefined)
    return { steps: name.length + FIXED_STEPS, test: (text) => text === name };
  const foreign = foreignForms.find(([form]) => form.test(pattern));
  if (foreign !== undefined) throw refuse(foreign[1]);
  try {
    // The u asks for the strict grammar, which is close to that of C++: a lone { is an error.
    new RegExp(pattern, 'u');
    return new PatternSearch(pattern);
  } catch (error) {
    throw refuse(error instanceof Error ? error.message : 'it cannot be read', error);
  }
}
