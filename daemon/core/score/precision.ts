/** Sets the arithmetic of the matmuls in the passes of a search or a score. */

import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { isIntegerPrecision, type Precision } from '../models/forward/description.ts';
import type { Forward, IntegerPrecision, Layer, Weight } from '../models/forward.ts';

// Their error is at least 20 times that of I8. Types that can hold a trained grid exactly are not among them.
const LOW_BIT_TYPES: ReadonlySet<BlockTypeName> = new Set([
  ...(['IQ1_S', 'IQ1_M', 'IQ2_XXS', 'IQ2_XS', 'IQ2_S', 'IQ3_XXS', 'IQ3_S'] as const),
  ...(['Q2_K', 'Q3_K', 'IQ4_XS', 'IQ4_NL', 'Q4_K'] as const),
]);

/** Matmuls with BF16 round their inputs, and those with blocks do not: so a pass computes all in one way. */
export function inPrecision(precision: Precision, forward: Forward): Forward {
  if (isIntegerPrecision(precision)) {
    // A probe can round only weights that count as F32 or BF16.
    const widened = withWeights(forward, (weight) =>
      weight.type === 'F16' ? countedAs('F32', weight) : weight,
    );
    return inIntegers(precision, widened);
  }
  const isChanged = ({ type, isKeptF32, shape }: Weight): boolean =>
    precision === 'F32' ? type === 'BF16' : type !== 'BF16' && !isKeptF32 && shape.length >= 2;
  return withWeights(forward, (weight) =>
    isChanged(weight) ? countedAs(precision, weight) : weight,
  );
}

export function inIntegers(precision: IntegerPrecision, forward: Forward): Forward {
  const layers = forward.layers.map((layer) => ({ ...layer, precision }));
  return { ...forward, layers, head: { ...forward.head, precision } };
}

/** The layers of a file multiply in this precision where quantizing has added a far larger error. */
export function withLowBitPrecision(
  precision: IntegerPrecision,
  file: Forward,
  source: Forward,
): Forward {
  const isLowBit = ({ type, blocks = type, joinedBlocks = blocks }: Weight): boolean =>
    LOW_BIT_TYPES.has(blocks) && LOW_BIT_TYPES.has(joinedBlocks);
  // A file may have copied the blocks of such a source.
  if (source.layers.some(({ weights }) => weights.some(isLowBit))) return file;
  const change = (weight: Weight): Weight => (isLowBit(weight) ? { ...weight, precision } : weight);
  return { ...file, layers: withWeights(file, change).layers };
}

/** A probe multiplies its rounding errors by this, so that the noise of I8 does not drown them. */
export function probeGainOf(precision: Precision): number {
  return precision === 'I8' ? 2 : 1;
}

export function withProbeGain(probeGain: number, forward: Forward): Forward {
  if (probeGain === 1) return forward;
  const change = (weight: Weight): Weight => ({ ...weight, probeGain });
  const { embedding, ...changed } = withWeights(forward, change);
  const lookups = embedding.lookups.map((lookup) => ({ ...lookup, table: change(lookup.table) }));
  return { ...changed, embedding: { ...embedding, lookups } };
}

/** llama.cpp multiplies blocks of 256 weights by Q8_K, and other blocks by Q8_0 or Q8_1. */
export function roundingInput(weight: Weight): Weight {
  const { quantized, blockElements } = blockTypes[weight.blocks ?? weight.type];
  return quantized ? { ...weight, inputBlock: blockElements === 256 ? 256 : 32 } : weight;
}

function countedAs(type: Weight['type'], weight: Weight): Weight {
  return { ...weight, type, blocks: weight.blocks ?? weight.type };
}

export function withWeights(forward: Forward, change: (weight: Weight) => Weight): Forward {
  const of = (layer: Layer): Layer => ({ ...layer, weights: layer.weights.map(change) });
  const embedding = { ...forward.embedding, layer: of(forward.embedding.layer) };
  return { ...forward, embedding, layers: forward.layers.map(of), head: of(forward.head) };
}
