/**
 * Gives the same recommendation as a model card, before any file exists.
 *
 *   Model + memory ──▶ chooseType ──▶ ChoiceReport
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import {
  type ChoiceReport,
  type ChosenType,
  type FileLimits,
  type GpuChoice,
  isUsable,
  savesSpace,
  type TypeChoice,
} from '../../../proto/reports/choice.ts';
import type { GpuMemory, MemoryLimit } from '../../../proto/requests/requests.ts';
import { assert } from '../../util/assert.ts';
import { MIX } from '../calibration/text-blend.ts';
import { rowBytes } from '../gguf/block-types.ts';
import type { Importance } from '../importance/importance.ts';
import { parseCompat } from '../importance/importance-keys.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { quantizedReference } from '../models/from-gguf/gguf-checkpoint.ts';
import { ggufModelFaults } from '../models/gguf-faults.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { sourceType } from '../models/row-groups.ts';
import { mmprojFile } from '../plan/mmproj.ts';
import { type OutputPlan, planOutputs } from '../plan/outputs.ts';
import type { ModelSizes } from '../recipe/best.ts';
import { parseFtype } from '../recipe/ftypes.ts';
import { requirementsOf } from '../recipe/requirements.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { IQ_OR_K, qualityOf, verdicts } from './choice.ts';
import {
  cacheTypeOf,
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  memoryBytes,
  memoryOptions,
  onGpu,
  sizedFile,
} from './memory.ts';
import { spareBytes } from './memory-limit.ts';
import { llamaLine, modelArguments, useOf } from './model-use.ts';
import { adviseOnRoom } from './more-room.ts';
import { BANDWIDTH, neededRamGb, type Placement, placeFile } from './offload.ts';
import { nominalBits, typeAdvice } from './type-advice.ts';
import { typicalScores } from './typical-scores.ts';

interface Question {
  /** The mmproj file beside a GGUF, and its copy beside the outputs. */
  readonly givenMmproj?: { readonly file: string; readonly copy: { readonly file: string } };
  readonly model: Model;
  readonly name: string;
  /** The imatrix that a run would compute; undefined if the model cannot be calibrated. */
  readonly importance: Importance | undefined;
  readonly memory: MemoryLimit;
  /** The path of the source, if it is a GGUF on this machine. */
  readonly sourceFile?: string | undefined;
}

// From the best to the smallest; `quantd recipe list` has those in between.
const OFFERED = 'Q8_0 Q6_K Q5_K_M Q4_K_M IQ4_XS Q3_K_M IQ3_M IQ3_XXS Q2_K IQ2_M IQ2_XXS'.split(' ');
export const USUAL_TYPE = 'Q4_K_M';
// Below this, the loss outweighs the speed of staying on the card.
const RECOMMENDED_BITS_MIN = 4;
/** A smaller type is worth mentioning if it is this many times as fast as the chosen one. */
export const SPEEDUP_MIN = 1.3;

/** @throws FaultError if the source is quantized already */
export function chooseType(question: Question): ChoiceReport {
  const { model, name, memory, importance } = question;
  const context = memory.context ?? contextOf(model, FITS_CONTEXT);
  const cacheType = cacheTypeOf(model, memory.cacheType);
  const planned = OFFERED.flatMap((type) => plansOf(type, question));
  const choices = planned.map((plan) => describeType(plan, question, context));
  const { types, fitsBytes, gpu } =
    'vramBytes' in memory
      ? placeTypes(choices, planned, model, memory)
      : { types: choices, fitsBytes: memory.fitsBytes, gpu: undefined };
  const best = types.find(({ fits }) => fits);
  const recommended = gpu && recommendForGpu(types, gpu);
  const onCard = findOnCard(types, recommended);
  const usable = findUsableSource(planned, question);
  const withCommand = (type: TypeChoice): ChosenType => {
    const source = type.ftype === 'Q8_0' ? usable : undefined;
    const file = source ?? type.file;
    const mmproj = nameMmproj(question, source !== undefined);
    const args = modelArguments(useOf(model), file, mmproj);
    const run = llamaLine(useOf(model), args, memoryOptions(model, context, cacheType));
    return { ...type, file, seconds: undefined, run, ...(source && { isSource: true }) };
  };
  const longest = contextOf(model, context);
  const notices = [
    usable !== undefined &&
      (recommended ?? best)?.ftype === 'Q8_0' &&
      'this Q8_0 file fits as it is, so there is nothing to make',
    cacheType !== memory.cacheType &&
      'llama.cpp cannot quantize a KV cache of this model, so these figures are for the usual one',
    isEncoderOnly(model.shape) &&
      'Q8_0 is the right choice for an embedder or reranker: it is nearly exact, and smaller types save little',
    planned.some(({ fallbacks }) => fallbacks > 0) &&
      'some rows are not a multiple of 256, so K and IQ types are larger than usual and lose less',
    ...(gpu ? speedNotices(best, recommended) : []),
    best?.ftype.startsWith('IQ') === true && IQ_OR_K,
  ].filter((text) => text !== false);
  const files = planned.map((plan) => sizedFile(plan));
  const advice = [
    longest < context && ({ kind: 'trained-context', tokens: longest } as const),
    importance === undefined && !isEncoderOnly(model.shape) && ({ kind: 'imatrix' } as const),
    ...adviseOnRoom({ model, memory, context, types, files, usualType: USUAL_TYPE }),
  ].filter((one) => one !== false);
  return {
    model: name,
    architecture: model.shape.architecture,
    use: useOf(model),
    elements: model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0),
    fitsBytes,
    gpu,
    context,
    cacheType,
    isCalibrated: importance !== undefined,
    reference: quantizedReference(model),
    quickChunks: MIX.length,
    types,
    typical: typicalScores,
    verdicts,
    limits: findFileLimits(planned, model, memory),
    best: best && withCommand(best),
    recommended: recommended && withCommand(recommended),
    onCard: onCard && withCommand(onCard),
    notices,
    advice,
  };
}

function describeType(plan: OutputPlan, { model, memory }: Question, context: number): TypeChoice {
  const { ftype, file, layout, bitsPerWeight } = plan;
  const sized = sizedFile(plan);
  return {
    ftype: ftype.name,
    file,
    bytes: layout.fileBytes,
    bitsPerWeight,
    memoryBytes: memoryBytes(model, sized, context, memory.cacheType),
    onGpu: onGpu(model, sized, context, memory.cacheType),
    expertsOnCpu: expertsOnCpu(model, sized, context, memory.cacheType),
    fits: spareBytes(model, sized, memory) >= 0,
    verdict: typeAdvice[ftype.name],
    quality: qualityOf(typicalScores[0]?.divergences[ftype.name] ?? Number.POSITIVE_INFINITY),
  };
}

/** The best usable type that stays on the card, if the recommended one does not. */
function findOnCard(
  types: readonly TypeChoice[],
  recommended: TypeChoice | undefined,
): TypeChoice | undefined {
  if (!recommended?.offload?.isSplit) return undefined;
  return types.find((type) => type.fits && !type.offload?.isSplit && isUsable(type));
}

function nameMmproj({ model, name, givenMmproj }: Question, isSource: boolean): string | undefined {
  if (givenMmproj) return isSource ? givenMmproj.file : givenMmproj.copy.file;
  return model.encoderBytes === undefined ? undefined : mmprojFile(name, 'F16');
}

/** The source's file, if it is a Q8_0 that fits. Publishers leave some tensors in 16 bits, so it may exceed the plan's. */
function findUsableSource(
  [first]: readonly OutputPlan[],
  { model, memory, sourceFile }: Question,
): string | undefined {
  if (quantizedReference(model) === undefined) return undefined;
  const types = model.tensors.map((tensor) => [tensor.name, sourceType(tensor)] as const);
  const sizes = model.tensors.map((tensor) =>
    rowBytes(sourceType(tensor), elementsOf(tensor.shape)),
  );
  const bytes = sizes.reduce((sum, size) => sum + size, first?.layout.dataStart ?? 0);
  return spareBytes(model, { bytes, types }, memory) >= 0 ? sourceFile : undefined;
}

function findFileLimits(
  plans: readonly OutputPlan[],
  model: Model,
  memory: MemoryLimit,
): FileLimits {
  // The memory beside the file varies a little with the type, so the type nearest to the limit decides.
  const findLimit = (limit: MemoryLimit): number => {
    const [nearest] = plans
      .map((plan) => sizedFile(plan))
      .map((file) => ({ bytes: file.bytes, spare: spareBytes(model, file, limit) }))
      .sort((a, b) => Math.abs(a.spare) - Math.abs(b.spare));
    assert(nearest !== undefined, 'the usual type needs no imatrix');
    return Math.floor(nearest.bytes + nearest.spare);
  };
  const cardBytes =
    'vramBytes' in memory ? findLimit({ ...memory, ramBytes: undefined }) : undefined;
  return { cardBytes, memoryBytes: findLimit(memory) };
}

/**
 * Prefers the largest type of 4 bits or more that stays on the card, and then a 4-bit type that uses RAM too.
 * Without `--fits` the RAM is unknown, and Q4_K_M is assumed to fit.
 */
function recommendForGpu(
  types: readonly TypeChoice[],
  { ramBytes }: GpuChoice,
): TypeChoice | undefined {
  const fitting = types.filter(({ fits }) => fits);
  const onCard = fitting.find(({ offload }) => !offload?.isSplit);
  if (onCard && nominalBits(parseFtype(onCard.ftype)) >= RECOMMENDED_BITS_MIN) return onCard;
  const candidates = ramBytes === undefined ? types : fitting;
  const usual = candidates.find(({ ftype }) => ftype === USUAL_TYPE);
  const [largest] = candidates;
  if (usual === undefined || largest === undefined) return largest;
  // With experts in MXFP4, even Q8_0 is a 4-bit file.
  return largest.ftype === 'Q8_0' && !savesSpace(usual, largest) ? largest : usual;
}

/** @param plans one for each choice */
function placeTypes(
  choices: readonly TypeChoice[],
  plans: readonly OutputPlan[],
  model: Model,
  memory: GpuMemory,
): Pick<ChoiceReport, 'types' | 'fitsBytes' | 'gpu'> {
  const placements = new Map<string, Placement>(
    plans.map(({ ftype, types }) => [ftype.name, placeFile(model, [...types], memory)]),
  );
  const usual = placements.get(USUAL_TYPE);
  assert(usual !== undefined, 'the usual type needs no imatrix');
  const types = choices.map((choice) => {
    const placement = placements.get(choice.ftype);
    assert(placement !== undefined, 'each choice has a plan');
    const { offload, readSeconds } = placement;
    return { ...choice, offload, relativeSpeed: usual.readSeconds / readSeconds };
  });
  const { vramBytes, ramBytes } = memory;
  const needed = usual.spareBytes < 0 ? neededRamGb(usual.offload) : undefined;
  return {
    types,
    fitsBytes: vramBytes + (ramBytes ?? 0),
    gpu: { vramBytes, ramBytes, bandwidth: BANDWIDTH, neededRamGb: needed },
  };
}

/** The largest file that fits can be much slower than the recommended one. */
function speedNotices(best: TypeChoice | undefined, faster: TypeChoice | undefined): string[] {
  if (best?.relativeSpeed === undefined || faster?.relativeSpeed === undefined) return [];
  const speedup = faster.relativeSpeed / best.relativeSpeed;
  if (speedup < SPEEDUP_MIN) return [];
  return [`${faster.ftype} should run about ${speedup.toFixed(1)} times as fast as ${best.ftype}`];
}

/** From the model's headers alone, without the few keys and types that an imatrix changes. */
export function modelSizes(model: Model, name: string): ModelSizes {
  const fileOf = (type: string) =>
    sizedFile(...plansOf(type, { model, name, importance: undefined }));
  return {
    bytesOf: (type) => fileOf(type).bytes,
    fits: (type, limit) => spareBytes(model, fileOf(type), limit) >= 0,
  };
}

/** One plan, or none for a type that cannot be made without an imatrix. */
export function plansOf(
  type: string,
  { model, name, importance }: Omit<Question, 'memory'>,
): OutputPlan[] {
  const ftype = parseFtype(type);
  if (importance === undefined && requirementsOf(ftype).needsImportance) return [];
  const options = {
    allowRequantize: false,
    hasImprovedOutputs: true,
    keepSplit: false,
    overrides: [],
    importance,
    compat: parseCompat(undefined),
    dryRun: true,
  };
  try {
    return planOutputs(model, name, [{ name: type, ftype, options: defaultOptions }], options);
  } catch (cause) {
    if (!(cause instanceof FaultError) || cause.kind !== ggufModelFaults.alreadyQuantized)
      throw cause;
    const hint = "give the model's checkpoint, or its BF16, F16 or Q8_0 GGUF";
    throw new FaultError(cause.kind, { ...cause.detail, remedies: [step(hint)] }, { cause });
  }
}
