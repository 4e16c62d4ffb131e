/**
 * Presents a GGUF of a known family as a checkpoint, so that it can be calibrated.
 *
 *   Model (gguf-model.ts) + rope_freqs.weight ──▶ ggufCheckpoint ──▶ Checkpoint ──▶ forwardOf
 *
 * Both give bit-identical sums.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { remedies, step } from '../../../../proto/remedy.ts';
import {
  type Checkpoint,
  isSourceDtype,
  type SourceFile,
  type UnusableTensor,
} from '../../checkpoint/checkpoint.ts';
import { mergeShards } from '../../checkpoint/shard-index.ts';
import { withoutLastOnes } from '../../gguf/tensor-size.ts';
import { isOfExperts } from '../categories.ts';
import { familyNamed, familyOfGguf } from '../families.ts';
import type { Model, ModelTensor } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { ggufModelFaults } from '../gguf-faults.ts';
import { hasOlderAttention } from './older-forms.ts';

/** As ModelFamily.ropeTensors. */
export function ropeTensorsOf({ shape }: Model): readonly string[] {
  return familyNamed(shape.architecture)?.ropeTensors ?? ['rope_freqs.weight'];
}

export function describeUnapplied(key: string): string {
  return `${key} changes what llama.cpp computes, and quantd does not apply it`;
}

/** Why a GGUF has no family. */
export function describeUnsupported(model: Model): string {
  return hasOlderAttention(model)
    ? 'its attention has attn_kv_b, as in files from before April 2025; quantd needs attn_k_b and attn_v_b, so use a newer GGUF'
    : `unsupported architecture ${model.shape.architecture}`;
}

/** Why a GGUF cannot be measured; undefined if it can. */
export function whyNotMeasured(model: Model): string | undefined {
  if (familyOfGguf(model) === undefined) return describeUnsupported(model);
  if (model.isBidirectionalDecoder) return 'its attention is bidirectional';
  if (model.unappliedKey !== undefined) return describeUnapplied(model.unappliedKey);
  return whyTooLossy(model);
}

/** Why a GGUF cannot stand for its model; undefined if it has at least 8 bits wherever the original has. */
export function whyTooLossy(model: Model): string | undefined {
  const isMxfp4Original = !hasQuantizedExperts(model);
  const isPrecise = ({ name, dtype }: UnusableTensor): boolean =>
    dtype === 'MXFP4'
      ? isMxfp4Original && isOfExperts(name)
      : isSourceDtype(dtype) || dtype === 'Q8_0' || dtype === 'I32';
  const lossy = model.tensors.flatMap(storedTensor).find((tensor) => !isPrecise(tensor));
  return lossy && `${lossy.name} is ${lossy.dtype}, which has lost too much precision`;
}

/** Whether a GGUF has experts in MXFP4 although its family is published with more bits. */
export function hasQuantizedExperts(model: Model): boolean {
  const hasMxfp4 = model.tensors.some(
    ({ name, source }) => source.kind === 'gguf' && source.dtype === 'MXFP4' && isOfExperts(name),
  );
  const family = hasMxfp4 ? familyOfGguf(model) : undefined;
  return family !== undefined && !family.hasMxfp4Experts;
}

/** What scores are measured against, if that is not the original weights. */
export function quantizedReference(model: Model): 'Q8_0' | undefined {
  const hasQ8 = model.tensors.some(
    ({ source }) => source.kind === 'gguf' && source.dtype === 'Q8_0',
  );
  return hasQ8 && whyTooLossy(model) === undefined ? 'Q8_0' : undefined;
}

/**
 * @param model of a known family, quantized or not
 * @throws FaultError QD-3302 when its metadata lacks what a forward pass needs
 */
export function ggufCheckpoint(
  model: Model,
  files: readonly SourceFile[],
  factors: Float32Array | undefined,
): Checkpoint {
  checkForm(model);
  const facts = new GgufMetadata(model, factors);
  const config = familyNamed(model.shape.architecture, facts)?.configOf(facts);
  const derived = ropeTensorsOf(model);
  const stored = model.tensors.filter(({ name }) => !derived.includes(name)).flatMap(storedTensor);
  const { tensors, unusable } = mergeShards([stored], undefined);
  return {
    isGguf: true,
    config: config ?? {},
    generationConfig: undefined,
    tokenizer: {},
    tokenizerConfig: {},
    chatTemplates: [],
    files,
    tensors,
    unusable,
  };
}

/** Rejects intact files that the forward pass cannot run, so that they are not called damaged. */
function checkForm({ tensors }: Model): void {
  const names = tensors.map(({ name }) => name);
  const ofOllama = names.find((name) => /^(?:v|a|mm)\.|\.ssm_dt$/.test(name));
  if (ofOllama !== undefined) {
    const what = "the file is in Ollama's own format, which llama.cpp does not load either";
    const hint = "use a GGUF that was made for llama.cpp, or the model's checkpoint";
    throw new FaultError(
      { ...ggufModelFaults.badFact, what },
      { tensor: ofOllama, remedies: [step(hint)] },
    );
  }
  // The factor of an expert's result can go into its routing weight, unless a bias is added first.
  const hasBiases = names.some((name) => name.endsWith('.ffn_down_exps.bias'));
  const scale = names.find((name) => name.endsWith('_exps.scale'));
  if (hasBiases && scale !== undefined) {
    const what = 'quantd cannot run experts that have both biases and scale tensors';
    const hint = 'measure the file with llama-perplexity or llama-imatrix';
    const kind = { ...modelFaults.unknownTensor, what, remedies: [remedies.quickFile] };
    throw new FaultError(kind, { tensor: scale, hint });
  }
}

/** As a checkpoint would list it. */
function storedTensor({ name, shape, source }: ModelTensor): UnusableTensor[] {
  if (source.kind !== 'gguf') return [];
  const { dtype, parts } = source;
  return parts.map((range) => ({
    ...range,
    name,
    dtype,
    shape: withoutLastOnes(shape).toReversed(),
  }));
}
