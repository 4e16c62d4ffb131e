/**
 * Decides which files a run writes, and lays them out for a given importance.
 *
 *   complete request + model ──▶ describeOutputs ──▶ Outputs ──▶ plan, or withMixes once a search has found types
 */

import { FaultError } from '../../../proto/fault.ts';
import type { ProbedPeaks } from '../../../proto/formats/lockfile.ts';
import type { ModelRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import { assert } from '../../util/assert.ts';
import type { Importance } from '../importance/importance.ts';
import { unmeasuredMix } from '../mix/choose-mix.ts';
import { mixFaults } from '../mix/faults.ts';
import { type Mixing, type Target, targetsOf } from '../mix/targets.ts';
import type { Model } from '../models/family.ts';
import type { Forward } from '../models/forward.ts';
import { planMmproj } from '../plan/mmproj.ts';
import {
  type OutputOptions,
  type OutputPlan,
  planConversion,
  planOutputs,
} from '../plan/outputs.ts';
import { type CompleteRequest, withMixes } from '../recipe/complete-request.ts';
import { parseFtype } from '../recipe/ftypes.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import { checkRefinable } from '../recipe/refined.ts';
import { isImproved } from '../recipe/steps.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { whyNotScored } from '../score/comparable.ts';

export type OutputsRequest = Exclude<ModelRequest, { readonly kind: 'imatrix' }>;

/** What a source's headers say. */
export interface SourceModel {
  /** The model that the outputs contain, and the same with its pruned layers. */
  readonly model: Model;
  readonly whole: Model;
  /** The prefix of the outputs' names. */
  readonly name: string;
  /** @throws FaultError if the model cannot be run */
  readonly loadForward: () => Forward;
}

/** A quantization, with what follows from its request and recipe for any source. */
export interface Quantization extends CompleteRequest {
  readonly options: Omit<OutputOptions, 'importance'>;
}

export interface Outputs {
  /** Once its mixes are found, it has them in its recipe, and no sizes. */
  readonly request: OutputsRequest;
  /** Whether any is searched for, scaled or refined, or shares its calibration with such an output. */
  readonly isImproved?: boolean;
  /** The outputs that the request's recipe lists. */
  readonly stated: readonly RecipeOutput[];
  /** Types and headers depend on the importance. */
  plan(importance: Importance | undefined, probed?: ProbedPeaks): readonly OutputPlan[];
  /** The files of one output that is not in the recipe; nothing refuses it for lack of importance. */
  planTrial(importance: Importance, trial: RecipeOutput): readonly OutputPlan[];
  withMixes(mixes: readonly RecipeOutput[]): Outputs;
}

/** @param companions outputs that do not depend on the recipe, such as an mmproj */
export function quantizedOutputs(
  quantization: Quantization,
  source: Pick<SourceModel, 'model' | 'name'>,
  companions: readonly OutputPlan[],
): Outputs {
  const { request, recipe, options } = quantization;
  const { model, name } = source;
  const outputs: Outputs = {
    request,
    stated: quantization.stated,
    isImproved:
      request.sizes !== undefined || request.calibration?.quick || recipe.outputs.some(isImproved),
    plan: (importance, probed) => [
      ...planOutputs(model, name, recipe.outputs, { ...options, importance, probed }),
      ...companions,
    ],
    planTrial: (importance, trial) => {
      const ofTrial = { ...options, hasImprovedOutputs: true, importance, dryRun: true };
      return planOutputs(model, name, [trial], ofTrial);
    },
    withMixes: (mixes) =>
      mixes.length === 0
        ? outputs
        : quantizedOutputs({ ...withMixes(quantization, mixes), options }, source, companions),
  };
  return outputs;
}

export function convertedOutputs(
  request: Extract<OutputsRequest, { readonly kind: 'convert' }>,
  model: Model,
  file: string,
): Outputs {
  const plan: Outputs['plan'] = (_importance, probed) => [
    request.mmproj
      ? planMmproj(model, file, request.type)
      : planConversion(model, file, parseFtype(request.type), probed),
  ];
  const outputs: Outputs = {
    request,
    stated: [],
    plan,
    planTrial: () => plan(undefined),
    withMixes: () => outputs,
  };
  return outputs;
}

/** Whether the search for some mix runs the model. */
export function hasProbes({ sizes = [] }: Pick<QuantizeRequest, 'sizes'>): boolean {
  return sizes.some(({ estimated }) => !estimated);
}

export interface MixTargets {
  readonly mixing: Mixing;
  /** One for each size of the request. */
  readonly targets: readonly Target[];
}

/**
 * Undefined if the request has no sizes.
 * @throws FaultError if no mix can be searched for, none has a size of the request, or nothing can be refined
 */
export function* findTargets(
  outputs: Outputs,
  { model, whole, loadForward }: SourceModel,
  importance: Importance | undefined,
): Generator<void, MixTargets | undefined> {
  const { request } = outputs;
  if (request.kind !== 'quantize' || request.sizes === undefined) return undefined;
  assert(importance !== undefined, 'a request with sizes has a matrix');
  const isPruned = model.tensors.length < whole.tensors.length;
  const isProbed = hasProbes(request);
  const whyNotProbed = isProbed ? whyNotScored(whole) : undefined;
  const why = isPruned ? 'with --prune-layers it is a different model' : whyNotProbed;
  if (why !== undefined) throw new FaultError(mixFaults.unmixable, { why });
  const plan: Mixing['plan'] = (output) => outputs.planTrial(importance, output);
  const forward = isProbed ? loadForward() : undefined;
  const mixing = { model, forward, importance, gpu: request.gpu, plan };
  const targets = yield* targetsOf(request.sizes, mixing);
  if (request.refine && !outputs.plan(importance).some(({ isRefined }) => isRefined))
    checkRefinable(
      targets.map(({ name, plain }) => ({ name, ftype: plain, options: defaultOptions })),
    );
  return { mixing, targets };
}

/** A file that a run will write. */
export interface OutputFileName {
  readonly file: string;
  /** Set for the first file of a mix: the size that it aims at, and its number of files. */
  readonly mixBytes?: number | undefined;
  readonly parts?: number;
}

/** The outputs as far as they are known before anything is measured. */
export interface ExpectedOutputs {
  /** Those of the recipe. */
  readonly named: readonly OutputPlan[];
  /** For each size, with types that only have that size. */
  readonly mixes: readonly (readonly OutputPlan[])[];
  readonly files: readonly OutputFileName[];
  readonly search?: MixTargets;
}

/** @param importance may be blank. @throws FaultError as findTargets, or if an output cannot be made */
export function* expectOutputs(
  outputs: Outputs,
  source: SourceModel,
  importance: Importance | undefined,
): Generator<void, ExpectedOutputs> {
  const { request } = outputs;
  const search = yield* findTargets(outputs, source, importance);
  yield;
  const named = outputs.plan(importance);
  const files: OutputFileName[] = named.map(({ file }) => ({ file }));
  if (search === undefined || request.kind !== 'quantize') return { named, mixes: [], files };
  const { mixing, targets } = search;
  const mixes: OutputPlan[][] = [];
  for (const [index, target] of targets.entries()) {
    yield;
    const mix = unmeasuredMix(target, mixing);
    // The size of a type follows from the header, which a later run may change.
    const mixBytes = 'type' in (request.sizes?.[index] ?? {}) ? undefined : target.bytes;
    const all = outputs.withMixes([mix]).plan(importance);
    const own = all.filter(
      ({ name, file }) => name === mix.name && !named.some((other) => other.file === file),
    );
    if (own[0] !== undefined) files.push({ file: own[0].file, mixBytes, parts: own.length });
    mixes.push(own);
  }
  return { named, mixes, files, search };
}

/**
 * The files with the sizes that a later run compares, which it must know before it has read any text.
 * The header has the text's name, so the size that `--fits` aims at depends on it by a few bytes.
 */
export function* listOutputFiles(
  outputs: Outputs,
  source: SourceModel,
  importance: Importance | undefined,
): Generator<void, readonly OutputFileName[]> {
  const { request } = outputs;
  const isBlank = request.kind === 'quantize' && request.calibration !== undefined;
  const unnamed =
    importance && isBlank ? { ...importance, dataset: undefined, chunks: 0 } : importance;
  const { files } = yield* expectOutputs(outputs, source, unnamed);
  return files;
}
