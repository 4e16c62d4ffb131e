/**
 * GGUF checkpoint: a GGUF of a known family as the checkpoint that it was made of, to be measured.
 *
 *   Model (gguf-model.ts) + rope_freqs.weight ──▶ ggufCheckpoint ──▶ Checkpoint ──▶ forwardOf
 *
 * The sums of either are the same, to the bit.
 */

import type { Checkpoint, SourceFile, SourceTensor } from '../checkpoint/checkpoint.ts';
import { familyNamed } from './families.ts';
import type { Model, ModelTensor } from './family.ts';
import { GgufFacts } from './gguf-facts.ts';

/** What follows from the config where there is a checkpoint. */
export const ROPE_FACTORS = 'rope_freqs.weight';

/** Why a GGUF cannot be measured; undefined where it can. */
export function whyNotMeasured({ shape: { architecture }, tensors }: Model): string | undefined {
  if (familyNamed(architecture) === undefined) return `no family is called ${architecture}`;
  const packed = tensors.find((tensor) => plainTensor(tensor) === undefined);
  if (packed?.source.kind !== 'gguf') return undefined;
  return `${packed.name} is ${packed.source.dtype}`;
}

/**
 * @param model one that can be measured
 * @throws FaultError QD-3302 when its metadata lacks what a forward pass needs
 */
export function ggufCheckpoint(
  model: Model,
  files: readonly SourceFile[],
  factors: Float32Array | undefined,
): Checkpoint {
  const config = familyNamed(model.shape.architecture)?.configOf(new GgufFacts(model, factors));
  const tensors = model.tensors.flatMap((tensor) =>
    tensor.name === ROPE_FACTORS ? [] : (plainTensor(tensor) ?? []),
  );
  return {
    isGguf: true,
    config: config ?? {},
    generationConfig: undefined,
    tokenizer: {},
    tokenizerConfig: {},
    chatTemplates: [],
    files,
    tensors: new Map(tensors.map((tensor) => [tensor.name, tensor])),
    unusable: new Map(),
  };
}

/** As a checkpoint would have it; undefined where its numbers are packed. */
function plainTensor({ name, shape, source }: ModelTensor): SourceTensor | undefined {
  if (source.kind !== 'gguf') return undefined;
  const { dtype, parts } = source;
  const [range] = parts;
  if (dtype !== 'F32' && dtype !== 'F16' && dtype !== 'BF16') return undefined;
  return range && { ...range, name, dtype, shape: shape.toReversed() };
}
