/**
 * Gives the same recommendation as a model card, before any file exists.
 *
 *   Model + memory ──▶ chooseType ──▶ ChoiceReport
 */

import type { Corrections } from '../../../proto/corrections.ts';
import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ChoiceReport, TypeChoice } from '../../../proto/reports/choice.ts';
import { MIX } from '../calibration/text-blend.ts';
import { sizeText } from '../estimate/size-text.ts';
import type { Importance } from '../importance/importance.ts';
import { parseCompat } from '../importance/importance-keys.ts';
import { isOfExperts } from '../models/categories.ts';
import type { Model } from '../models/family.ts';
import { ggufModelFaults } from '../models/gguf-faults.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { type OutputPlan, planOutputs } from '../plan/outputs.ts';
import type { ModelSizes } from '../recipe/best.ts';
import { parseFtype } from '../recipe/ftypes.ts';
import { requirementsOf } from '../recipe/requirements.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { IQ_OR_K } from './choice.ts';
import {
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  memoryBytes,
  memoryOptions,
  onGpu,
  sizedFile,
} from './memory.ts';
import { llamaLine, useOf } from './model-use.ts';
import { typeAdvice } from './type-advice.ts';
import { typicalScores } from './typical-scores.ts';

interface Question {
  readonly model: Model;
  readonly name: string;
  /** The imatrix that a run would compute; undefined if the model cannot be calibrated. */
  readonly importance: Importance | undefined;
  readonly fitsBytes: number;
  readonly context?: number | undefined;
}

// From the best to the smallest; `quantd recipe list` has those in between.
const OFFERED = 'Q8_0 Q6_K Q5_K_M Q4_K_M IQ4_XS Q3_K_M IQ3_M IQ3_XXS Q2_K IQ2_M IQ2_XXS'.split(' ');
// Enough for a short conversation.
const SHORT_CONTEXT = 2048;

/** @throws FaultError if the source is quantized already */
export function chooseType(question: Question): ChoiceReport {
  const { model, name, fitsBytes, importance } = question;
  const context = question.context ?? contextOf(model, FITS_CONTEXT);
  const planned = OFFERED.flatMap((type) => plansOf(type, question));
  const types = planned.map((plan): TypeChoice => {
    const { ftype, file, layout, bitsPerWeight } = plan;
    const memory = memoryBytes(model, sizedFile(plan), context);
    return {
      ftype: ftype.name,
      file,
      bytes: layout.fileBytes,
      bitsPerWeight,
      memoryBytes: memory,
      onGpu: onGpu(model, sizedFile(plan), context),
      expertsOnCpu: expertsOnCpu(model, sizedFile(plan), context),
      fits: memory <= fitsBytes,
      verdict: typeAdvice[ftype.name],
    };
  });
  const best = types.find(({ fits }) => fits);
  const shorter = planned.find(
    (plan) => memoryBytes(model, sizedFile(plan), SHORT_CONTEXT) <= fitsBytes,
  )?.ftype.name;
  const bestOnGpu = types.find(({ onGpu }) => onGpu.gpuBytes <= fitsBytes);
  const longest = contextOf(model, context);
  const notices = [
    longest < context && `the model was trained for at most ${longest} tokens`,
    importance === undefined &&
      'quantd cannot compute an importance matrix for this model; without --imatrix, expect more loss than shown',
    planned.some(({ fallbacks }) => fallbacks > 0) &&
      'some rows are not a multiple of 256, so K and IQ types are larger than usual and lose less',
    context > SHORT_CONTEXT &&
      shorter !== undefined &&
      shorter !== best?.ftype &&
      `with --fits-ctx ${SHORT_CONTEXT}, ${shorter} fits`,
    bestOnGpu !== undefined &&
      bestOnGpu !== best &&
      `if this memory is VRAM, ${bestOnGpu.ftype} fits too: llama.cpp keeps ${sizeText(bestOnGpu.onGpu.cpuBytes)} in RAM`,
    best?.ftype.startsWith('IQ') === true && IQ_OR_K,
  ].filter((text) => text !== false);
  return {
    model: name,
    elements: model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0),
    fitsBytes,
    context,
    isCalibrated: importance !== undefined,
    // An expert sees only some of the tokens.
    quickChunks: model.tensors.some(({ name }) => isOfExperts(name)) ? undefined : MIX.length,
    types,
    typical: typicalScores,
    best: best && {
      ...best,
      seconds: undefined,
      run: llamaLine(useOf(model), `-m ${shellWord(best.file)}`, memoryOptions(model, context)),
    },
    notices,
  };
}

/** From the model's headers alone, without the few keys and types that an imatrix changes. */
export function modelSizes(model: Model, name: string, corrections: Corrections): ModelSizes {
  const fileOf = (type: string) =>
    sizedFile(...plansOf(type, { model, name, importance: undefined }));
  return {
    bytesOf: (type) => fileOf(type).bytes,
    memoryOf: (type, context = contextOf(model, FITS_CONTEXT)) =>
      memoryBytes(model, fileOf(type), context, corrections),
  };
}

/** One plan, or none for a type that cannot be made without an imatrix. */
function plansOf(
  type: string,
  { model, name, importance }: Omit<Question, 'fitsBytes'>,
): OutputPlan[] {
  const ftype = parseFtype(type);
  if (importance === undefined && requirementsOf(ftype).needsImportance) return [];
  const options = {
    allowRequantize: false,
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
    const hint = "give the model's checkpoint, or its F16 or BF16 GGUF";
    throw new FaultError(cause.kind, { ...cause.detail, hint }, { cause });
  }
}
