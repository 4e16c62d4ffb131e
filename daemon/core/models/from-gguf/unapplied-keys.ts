/**
 * Finds a key of a GGUF that changes what llama.cpp computes, and that the family's forward pass does not read.
 *
 * The rules come from setting each key that libllama's loader knows in a file of each family, and comparing the logits.
 * cluster-tests/forward/unapplied-keys.test.ts repeats that for these keys. Plain types keep all keys, and so stay right.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { familyOfGguf } from '../families.ts';
import type { Model } from '../family.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { gatingFunctions } from '../kit/scored-experts.ts';
import { ropeTensorsOf } from './gguf-checkpoint.ts';

/** With this key, weights are stored after a Hadamard rotation, which llama.cpp applies to their inputs too. */
const ROTATION = 'prism.hadamard.version';

interface Rule {
  /** Without the architecture prefix. */
  readonly key: string;
  /** Those with which llama.cpp reads the key. By default these are all that have RoPE. */
  readonly architectures?: readonly string[];
  /** Whether the value is the one that the forward pass assumes. */
  readonly isUsual: (facts: GgufMetadata, key: string, architecture: string) => boolean;
}

const is =
  (...usual: readonly number[]): Rule['isUsual'] =>
  (facts, key) =>
    usual.includes(facts.number(key));

/** A factor without a type means linear scaling. The type `none` turns it off, except in Spark's sliding layers. */
const isUnscaled: Rule['isUsual'] = (facts, key, architecture) =>
  (facts.text('rope.scaling.type') === 'none' && !architecture.startsWith('spark')) ||
  is(0, 1)(facts, key, architecture);

const RULES: readonly Rule[] = [
  { key: 'rope.scaling.factor', isUsual: isUnscaled },
  {
    key: 'rope.scale_linear',
    isUsual: (facts, ...rest) => facts.states('rope.scaling.factor') || isUnscaled(facts, ...rest),
  },
  { key: 'rope.scaling.attn_factor', isUsual: is(1) },
  { key: 'rope.dimension_count', isUsual: (facts, key) => facts.number(key) === facts.headDim },
  {
    key: 'rope.dimension_count_swa',
    isUsual: (facts, key) =>
      !facts.states('attention.sliding_window') ||
      facts.number(key) ===
        facts.number(
          'attention.key_length_swa',
          facts.number('rope.dimension_count', facts.headDim),
        ),
  },
  {
    key: 'rope.freq_base_swa',
    architectures: ['gpt-oss', 'muse-glimmer'],
    isUsual: (facts, key) => facts.number(key) === facts.number('rope.freq_base'),
  },
  // For text, the position in the fourth section is 0.
  { key: 'rope.dimension_sections', isUsual: (facts, key) => !facts.list(key)[3] },
  {
    key: 'rope.scaling.finetuned',
    architectures: ['granite'],
    isUsual: (facts, key) => facts.flag(key, true),
  },
  { key: 'attention.sliding_window', architectures: ['lfm2'], isUsual: is(0) },
  { key: 'attention.sliding_window_pattern', architectures: ['gpt-oss'], isUsual: is(2) },
  {
    key: 'expert_gating_func',
    architectures: ['flint', 'glm-dsa', 'glm4moe', 'glm5-next', 'lfm2moe', 'minimax-m2'],
    isUsual: is(0, gatingFunctions.sigmoid),
  },
];

/** @returns the same object if quantd computes the model as llama.cpp does, or cannot run it anyway */
export function markUnappliedKey(model: Model): Model {
  try {
    const unappliedKey = findUnappliedKey(model);
    return unappliedKey === undefined ? model : { ...model, unappliedKey };
  } catch (error) {
    // A forward pass reports the faulty value itself, and plain types do not need it.
    if (error instanceof FaultError) return model;
    throw error;
  }
}

function findUnappliedKey(model: Model): string | undefined {
  const family = familyOfGguf(model);
  if (family === undefined) return undefined;
  if (model.general.some(({ key }) => key === ROTATION)) return ROTATION;
  // Which keys a family reads depends on whether a tensor has the RoPE factors, but not on their values.
  const hasFactors = model.tensors.some(({ name }) => name === ropeTensorsOf(model)[0]);
  const facts = new GgufMetadata(model, hasFactors ? new Float32Array(0) : undefined);
  family.configOf(facts);
  const read = new Set(facts.readKeys);
  const { architecture } = model.shape;
  const isIgnored = ({ key, architectures }: Rule): boolean =>
    facts.states(key) &&
    !read.has(key) &&
    (architectures?.includes(architecture) ?? read.has('rope.freq_base'));
  const rule = RULES.find(
    (each) => isIgnored(each) && !each.isUsual(facts, each.key, architecture),
  );
  return rule && `${architecture}.${rule.key}`;
}
