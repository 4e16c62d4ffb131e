/**
 * Plans each output file of a run, including its header, before any block exists.
 *
 *   Model + RecipeOutputs + options ──▶ planOutputs ──▶ OutputPlan[] ──▶ plan.ts
 */

import type { Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { alignmentOf } from '../gguf/copy-plan.ts';
import { cutTensors, type PartLimit } from '../gguf/cut-parts.ts';
import { type LayoutTensor, layoutGguf, mergeMetadata, quantizedOrder } from '../gguf/layout.ts';
import { DIMENSIONS_MAX } from '../gguf/limits.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import { keepPhi3Mark } from '../gguf/phi3-mark.ts';
import { withoutLastOnes } from '../gguf/tensor-size.ts';
import { SCALED_KEY } from '../importance/channel-scales.ts';
import { REFINING } from '../importance/gram.ts';
import type { Importance } from '../importance/importance.ts';
import { type Compat, importanceKeys } from '../importance/importance-keys.ts';
import type { TypeAssignment } from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import { mtpLayerNumbers } from '../models/from-gguf/drop-mtp.ts';
import { hasQuantizedExperts } from '../models/from-gguf/gguf-checkpoint.ts';
import type { Requantizing } from '../models/from-gguf/gguf-source.ts';
import { withoutProvenance } from '../models/from-gguf/provenance.ts';
import { sourceType } from '../models/row-groups.ts';
import { estimateData } from '../recipe/estimate.ts';
import { type Ftype, parseFtype } from '../recipe/ftypes.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import { type OverflowOptions, withSafeTypes } from '../recipe/safe-types.ts';
import { isImproved, type Steps } from '../recipe/steps.ts';
import { planFaults } from './faults.ts';
import { fitOverrides } from './key-overrides.ts';
import { chooseOutputTypes, type TypeInputs } from './output-types.ts';
import type { OutputRequest } from './plan.ts';
import { cutBy, cutShards, type Shard } from './shards.ts';

export interface OutputPlan extends OutputRequest {
  /** The name in the recipe; the same for every part of a split output. */
  readonly name: string;
  readonly ftype: Ftype;
  /** For the tensor data, without header and padding. */
  readonly bitsPerWeight: number;
  /** Tensors whose rows are not whole blocks of the wanted type. */
  readonly fallbacks: number;
  /** Notices for the user about the output. */
  readonly notices: readonly Notice[];
}

/** The options that all outputs of a run share. */
export interface OutputOptions extends OverflowOptions {
  /** `--allow-requantize`: tensors that are quantized already may change their type. */
  readonly allowRequantize: boolean;
  /** Whether the run has mixes or refined outputs besides the planned ones; such a run may requantize Q8_0. */
  readonly hasImprovedOutputs?: boolean;
  /** Whether experts that are MXFP4 stay so: without `--allow-requantize`, unless said otherwise. */
  readonly leavesPackedExperts?: boolean;
  /** `--keep-split`: an output is split where its source is. */
  readonly keepSplit: boolean;
  /** `--split-max-size`, `--split-max-tensors`: outputs of more than `above` bytes are split. */
  readonly parts?: { readonly limit: PartLimit; readonly above: number };
  /** Whether parts are in a folder that has the output's name. */
  readonly partFolders?: boolean;
  /** `--override-kv`, in the order they were given. */
  readonly overrides: readonly KeyValue[];
  readonly importance: Importance | undefined;
  readonly compat: Compat;
  /** The name of the only output, without its extension; by default it consists of model and type. */
  readonly stem?: string;
  /** `--dry-run`: missing importance causes a notice, not a fault. */
  readonly dryRun: boolean;
}

// The version of the block layouts, as llama.cpp counts them.
const QUANTIZATION_VERSION = 2;

/**
 * The outputs that llama-quantize would make of the converted model, one for each of the recipe.
 * @param modelName prefixes each file name: `<modelName>-<output's name>.gguf`
 * @throws FaultError if a type cannot be made, or a rule cannot be applied
 */
export function planOutputs(
  model: Model,
  modelName: string,
  outputs: readonly RecipeOutput[],
  options: OutputOptions,
): OutputPlan[] {
  const { keepSplit, importance } = options;
  if (keepSplit && model.shards === undefined) throw new FaultError(planFaults.nothingSplit);
  checkNames(outputs, options);
  const native = nativeType(model.tensors);
  const tensors = (keepSplit ? model.tensors : quantizedOrder(model.tensors)).map(trimShapes);
  const inputs = typeInputsOf(model, tensors, outputs, options);
  const modelKeys = [...model.general, ...model.parameters, ...model.vocabulary];
  const overrides = keepPhi3Mark(modelKeys, fitOverrides(options.overrides, modelKeys));
  const importanceText = importance === undefined ? [] : importanceKeys(importance, options.compat);
  const padding = options.compat === 'llama-quantize' ? { dimensions: DIMENSIONS_MAX } : {};
  return outputs.flatMap((output) => {
    const { name, ftype } = output;
    const { assignments, tied, notices } = chooseOutputTypes(output, inputs);
    const metadata = mergeMetadata(
      [
        ...inheritedKeys(model, ftype, options.compat),
        ...model.parameters,
        ...model.vocabulary,
        quantizationVersion,
        ...(ftype.name === 'COPY' ? fileTypeOfCopy(model, native) : [fileType(ftype)]),
      ],
      [...overrides, ...importanceText, ...stepKeys(output), ...(model.overrides ?? [])],
    );
    const stem = options.stem ?? `${modelName}-${name}`;
    const planOf = (shard: Shard): OutputPlan => ({
      ...outputPlan(
        shard.file,
        ftype,
        shard.tensors,
        shard.pick(assignments),
        shard.metadata,
        padding,
      ),
      name,
      notices,
      isRefined: output.refine,
      isScaled: output.scale,
      keepsGrid: isImproved(output),
      tied,
    });
    const partOf = (shard: Shard): OutputPlan => ({
      ...planOf(shard),
      file: options.partFolders === true ? `${stem}/${shard.file}` : shard.file,
    });
    if (keepSplit) return cutShards(stem, tensors, metadata, model.shards).map(partOf);
    const [only] = cutShards(stem, tensors, metadata, undefined);
    assert(only !== undefined, 'what is not split is one file');
    const whole = planOf(only);
    const parts = partsOf(whole, metadata, options);
    return parts.length > 1 ? cutBy(stem, tensors, metadata, parts).map(partOf) : [whole];
  });
}

/** The names of the outputs that cannot be made without an imatrix. It is quick, since it lays out no header. */
export function listNeedingImatrix(
  model: Model,
  outputs: readonly RecipeOutput[],
  options: Omit<TypeOptions, 'importance'>,
): string[] {
  const tensors = quantizedOrder(model.tensors).map(trimShapes);
  const inputs = typeInputsOf(model, tensors, outputs, {
    ...options,
    importance: undefined,
    dryRun: true,
  });
  return outputs.flatMap((output) =>
    chooseOutputTypes(output, inputs).lacksImportance ? output.name : [],
  );
}

type TypeOptions = Omit<OutputOptions, 'keepSplit' | 'overrides' | 'compat'>;

function typeInputsOf(
  model: Model,
  tensors: readonly ModelTensor[],
  outputs: readonly RecipeOutput[],
  options: TypeOptions,
): TypeInputs {
  const { leavesPackedExperts = !options.allowRequantize && !hasQuantizedExperts(model) } = options;
  const native = nativeType(model.tensors);
  return {
    ...options,
    shape: model.shape,
    tensors: tensors.map((tensor) => ({
      name: tensor.name,
      aliases: tensor.aliases,
      shape: tensor.shape,
      sourceType: storedType(tensor, native),
    })),
    leavesPackedExperts,
    requantizing: requantizingOf(outputs, options),
  };
}

/** New blocks are no longer the work of whoever published a GGUF source. llama-quantize keeps that name anyway. */
function inheritedKeys(model: Model, ftype: Ftype, compat: Compat): readonly KeyValue[] {
  const isRequantized = model.shards !== undefined && ftype.name !== 'COPY';
  return isRequantized && compat === 'none' ? withoutProvenance(model.general) : model.general;
}

/** Only a run of plain types follows llama-quantize, which requantizes nothing unless it is told to. */
function requantizingOf(outputs: readonly RecipeOutput[], options: TypeOptions): Requantizing {
  if (options.allowRequantize) return 'all';
  const hasImproved = outputs.some((output) => isImproved(output) || output.weighsEmbeddings);
  return hasImproved || options.hasImprovedOutputs ? 'Q8_0' : 'none';
}

function trimShapes(tensor: ModelTensor): ModelTensor {
  const { shape, writtenShape } = tensor;
  const written = writtenShape && { writtenShape: withoutLastOnes(writtenShape) };
  return { ...tensor, shape: withoutLastOnes(shape), ...written };
}

/** How many tensors each part of an output has; one part where it is not split. */
function partsOf(
  { layout }: OutputPlan,
  metadata: readonly KeyValue[],
  { parts }: OutputOptions,
): number[] {
  if (parts === undefined || layout.fileBytes <= parts.above) return [layout.tensors.length];
  const cut = cutTensors(layout.tensors, parts.limit, alignmentOf(metadata));
  return cut.map(({ length }) => length);
}

/**
 * The output of a plain conversion: every tensor in the order of the checkpoint, of one type save
 * for those that a converted file always holds as F32. MXFP4 stays so, but in an F32 file.
 * @throws FaultError if `ftype` packs its elements in blocks
 */
export function planConversion(
  model: Model,
  file: string,
  ftype: Ftype,
  probed?: OverflowOptions['probed'],
): OutputPlan {
  if (blockTypes[ftype.type].quantized) {
    throw new FaultError(planFaults.notPlain, { why: ftype.name });
  }
  const isKept = (tensor: ModelTensor): boolean => isPacked(tensor) && ftype.type !== 'F32';
  const stated = model.tensors.some(isKept) ? parseFtype('MXFP4_MOE') : ftype;
  const usual = model.tensors.map((tensor): TypeAssignment => {
    if (isKept(tensor)) return { type: 'MXFP4', reason: 'kept' };
    if (isInteger(tensor)) return { type: 'I32', reason: 'kept' };
    return { type: tensor.keepF32 ? 'F32' : ftype.type, reason: 'default' };
  });
  const tensors = model.tensors.map((one) => ({ name: one.name, sourceType: sourceType(one) }));
  const safe = withSafeTypes(file, usual, tensors, { importance: undefined, probed });
  const metadata = [
    ...model.general,
    ...withFileType(model.parameters, fileType(stated)),
    quantizationVersion,
    ...model.vocabulary,
  ];
  return {
    ...outputPlan(file, ftype, model.tensors, safe.assignments, metadata),
    notices: safe.notices,
  };
}

/** The position of the key in files of llama.cpp's own converter: after those about norms, experts and heads. */
function withFileType(parameters: readonly KeyValue[], type: KeyValue): KeyValue[] {
  const before = /\.(?:attention\.(?:layer_norm_rms_epsilon|value_length)|expert_used_count)$/;
  const at = parameters.findLastIndex(({ key }) => before.test(key)) + 1;
  return [...parameters.slice(0, at), type, ...parameters.slice(at)];
}

function checkNames(outputs: readonly RecipeOutput[], { stem }: OutputOptions): void {
  if (stem !== undefined && outputs.length > 1) {
    throw new FaultError(planFaults.duplicateType, {
      why: stem,
      hint: 'give a directory as --out',
    });
  }
  const names = new Set<string>();
  for (const { name } of outputs) {
    // Some file systems are case-insensitive.
    const folded = name.toUpperCase();
    if (names.has(folded)) throw new FaultError(planFaults.duplicateType, { why: name });
    names.add(folded);
  }
}

/** The type of a tensor in a lossless file; for a GGUF its own type. */
function storedType(tensor: ModelTensor, native: BlockTypeName): BlockTypeName {
  if (tensor.source.kind === 'gguf') return tensor.source.dtype;
  if (isPacked(tensor)) return 'MXFP4';
  if (isInteger(tensor)) return 'I32';
  return tensor.keepF32 ? 'F32' : native;
}

function isPacked({ source }: ModelTensor): boolean {
  return source.kind === 'checkpoint' && source.dtype === 'MXFP4';
}

function isInteger({ source }: ModelTensor): boolean {
  return source.kind === 'checkpoint' && (source.dtype === 'I32' || source.dtype === 'I64');
}

/** The type the model's matrices have in a conversion that loses nothing. */
function nativeType(tensors: readonly ModelTensor[]): BlockTypeName {
  // Nemotron has the router of its MTP layer in F32, and llama.cpp's converter rounds it to the type of the others.
  const drafting = mtpLayerNumbers({ tensors }).map((layer) => `blk.${layer}.ffn_gate_inp.weight`);
  const dtypes = new Set(
    tensors.flatMap(({ name, keepF32, source }) =>
      keepF32 || drafting.includes(name) || source.kind !== 'checkpoint' ? [] : [source.dtype],
    ),
  );
  for (const own of ['MXFP4', 'I32', 'I64'] as const) dtypes.delete(own);
  const [only] = dtypes;
  return dtypes.size === 1 && only !== undefined ? only : 'F32';
}

export const quantizationVersion: KeyValue = {
  key: 'general.quantization_version',
  value: { type: 'u32', value: QUANTIZATION_VERSION },
};

function stepKeys({ refine, scale }: Steps): KeyValue[] {
  const refining: KeyValue[] = [
    { key: 'quantd.refine.method', value: { type: 'string', value: REFINING.method } },
    { key: 'quantd.refine.version', value: { type: 'u32', value: REFINING.version } },
  ];
  const scaling: KeyValue = { key: SCALED_KEY, value: { type: 'u32', value: 4 } };
  return [...(refine ? refining : []), ...(scale ? [scaling] : [])];
}

function fileType({ id }: Ftype): KeyValue {
  return { key: 'general.file_type', value: { type: 'u32', value: id } };
}

/** The value in the source, if it has one; for a checkpoint that of its lossless conversion. */
function fileTypeOfCopy(
  { fileType: stated, shards, tensors }: Model,
  native: BlockTypeName,
): KeyValue[] {
  if (stated !== undefined) return [stated];
  return shards === undefined
    ? [fileType(parseFtype(tensors.some(isPacked) ? 'MXFP4_MOE' : native))]
    : [];
}

function outputPlan(
  file: string,
  ftype: Ftype,
  tensors: readonly ModelTensor[],
  assignments: readonly TypeAssignment[],
  metadata: readonly KeyValue[],
  padding: Pick<LayoutTensor, 'dimensions'> = {},
): OutputPlan {
  const types = new Map<string, BlockTypeName>();
  const placed = tensors.map(({ name, shape, writtenShape = shape }, index) => {
    const type = assignments[index]?.type ?? ftype.type;
    types.set(name, type);
    return { name, shape: writtenShape, ...padding, type };
  });
  return {
    file,
    name: ftype.name,
    ftype,
    types,
    layout: layoutGguf({ metadata, tensors: placed, alignment: alignmentOf(metadata) }),
    bitsPerWeight: estimateData(tensors, assignments).bitsPerWeight,
    fallbacks: assignments.filter(({ reason }) => reason === 'fallback').length,
    notices: [],
  };
}
