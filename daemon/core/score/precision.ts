/** Sets the arithmetic of the matmuls in the passes of a search or a score. */

import { blockTypes } from '../gguf/block-types.ts';
import { isIntegerPrecision, type Precision } from '../models/forward/description.ts';
import type { Forward, IntegerPrecision, Layer, Weight } from '../models/forward.ts';

/** Matmuls with BF16 round their inputs, and those with blocks do not: so a pass computes all in one way. */
export function inPrecision(precision: Precision, forward: Forward): Forward {
  if (isIntegerPrecision(precision)) {
    // A probe can round only weights that count as F32 or BF16.
    const widened = withWeights(forward, (weight) =>
      weight.type === 'F16' ? countedAs('F32', weight) : weight,
    );
    return inIntegers(precision, widened);
  }
  return withWeights(forward, (weight) =>
    weight.type === 'BF16' ? countedAs('F32', weight) : weight,
  );
}

export function inIntegers(precision: IntegerPrecision, forward: Forward): Forward {
  const layers = forward.layers.map((layer) => ({ ...layer, precision }));
  return { ...forward, layers, head: { ...forward.head, precision } };
}

/** A probe multiplies its rounding errors by this, so that the noise of I8 does not drown them. */
export const PROBE_GAIN = 2;

export function withProbeGain(forward: Forward): Forward {
  const change = (weight: Weight): Weight => ({ ...weight, probeGain: PROBE_GAIN });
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
