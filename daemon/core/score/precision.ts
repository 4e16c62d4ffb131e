/** Sets the arithmetic of the matmuls in the passes of a search or a score. */

import { blockTypes } from '../gguf/block-types.ts';
import type { Forward, IntegerPrecision, Layer, Weight } from '../models/forward.ts';

/** A score must resolve the error of a Q8_0, which is smaller than the noise of I8. */
export const SCORE_PRECISION: IntegerPrecision = 'I16';
export const PROBE_PRECISION: IntegerPrecision = 'I8';

export function inIntegers(precision: IntegerPrecision, forward: Forward): Forward {
  const layers = forward.layers.map((layer) => ({ ...layer, precision }));
  return { ...forward, layers, head: { ...forward.head, precision } };
}

/** A probe multiplies its rounding errors by this, so that the noise of I8 does not drown them. */
export const PROBE_GAIN = 2;

export function withProbeGain(forward: Forward): Forward {
  const change = (weight: Weight): Weight => {
    // A probe can round only weights that count as F32 or BF16.
    const widened = weight.type === 'F16' ? countedAs('F32', weight) : weight;
    return { ...widened, probeGain: PROBE_GAIN };
  };
  const { embedding, ...changed } = withWeights(forward, change);
  const lookups = embedding.lookups.map(({ table, ...lookup }) => {
    return { ...lookup, table: { ...table, probeGain: PROBE_GAIN } };
  });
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
