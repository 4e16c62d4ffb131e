/**
 * Plans the mmproj files of a run, and names all companion files of a model.
 *
 *   the encoders as a Model + a type ──▶ planMmproj ──▶ OutputPlan ──▶ plan.ts
 */

import { FaultError } from '../../../proto/fault.ts';
import { MMPROJ_TYPES } from '../../../proto/requests/mmproj-types.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { layoutGguf } from '../gguf/layout.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import { modelFaults } from '../models/faults.ts';
import { u32 } from '../models/key-values.ts';
import { estimateData } from '../recipe/estimate.ts';
import { parseFtype } from '../recipe/ftypes.ts';
import { type OutputPlan, quantizationVersion } from './outputs.ts';

// llama.cpp, Ollama and LM Studio find companions by these prefixes.

export function mmprojFile(model: string, type: string): string {
  return `mmproj-${model}-${type}.gguf`;
}

export function headFile(model: string): string {
  return `mtp-${model}.gguf`;
}

/** Whether the file is of no use without another output. */
export function isCompanion(file: string, model: string): boolean {
  return file === headFile(model) || MMPROJ_TYPES.some((type) => file === mmprojFile(model, type));
}

/**
 * The file as llama.cpp's own converter writes it.
 * @throws FaultError QD-2310 for another type than it has
 */
export function planMmproj(encoders: Model, file: string, typeName: string): OutputPlan {
  const ftype = parseFtype(typeName);
  if (!MMPROJ_TYPES.some((type) => type === ftype.name)) {
    const why = `${ftype.name} is not one of ${MMPROJ_TYPES.join(', ')}`;
    throw new FaultError(modelFaults.noEncoders, { why, hint: 'use F16' });
  }
  const tensors = encoders.tensors.map((tensor) => ({
    name: tensor.name,
    shape: tensor.writtenShape ?? tensor.shape,
    type: typeOf(tensor, ftype.type),
  }));
  const metadata = [
    ...encoders.general,
    u32('general.file_type', ftype.id),
    ...encoders.parameters,
    quantizationVersion,
  ];
  const assignments = tensors.map(({ type }) => ({ type, reason: 'default' }) as const);
  return {
    file,
    name: `mmproj-${ftype.name}`,
    ftype,
    types: new Map(tensors.map(({ name, type }) => [name, type])),
    layout: layoutGguf({ metadata, tensors }),
    bitsPerWeight: estimateData(tensors, assignments).bitsPerWeight,
    fallbacks: 0,
    notices: [],
  };
}

function typeOf(
  { name, shape, keepF32, keepF16 }: ModelTensor,
  wanted: BlockTypeName,
): BlockTypeName {
  if (keepF16) return 'F16';
  // llama.cpp's convolutions support only F16 and F32.
  const isConvolution = /^(?:v\.patch_embd|mm\.patch_merger)\.weight/.test(name);
  if (keepF32 || (isConvolution && wanted !== 'F16')) return 'F32';
  return (shape[0] ?? 0) % blockTypes[wanted].blockElements === 0 ? wanted : 'F16';
}
