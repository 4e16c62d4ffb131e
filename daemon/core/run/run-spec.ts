/**
 * Resolves a request, once, into the description that every stage of a run reads.
 *
 *   Outputs + model + calibration ──▶ resolveRun ──▶ RunSpec
 */

import { FaultError } from '../../../proto/fault.ts';
import type { CalibrationRequest, MixSize } from '../../../proto/requests/requests.ts';
import { hasMeans, type Importance } from '../importance/importance.ts';
import { UNSCALED_SUFFIX } from '../recipe/ftypes.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import { recipeFileFaults } from '../recipe/recipe-file-faults.ts';
import { plainTwin } from '../recipe/refined.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { IMPROVED_SCORE, PLAIN_SCORE, type ScoreSettings } from '../score/score-settings.ts';
import {
  type ExpectedOutputs,
  expectOutputs,
  type Outputs,
  type OutputsRequest,
  type SourceModel,
} from './outputs.ts';
import { planProbe } from './overflow-probe.ts';
import { type Passes, type PassSpec, planPasses } from './passes.ts';

export interface Destination {
  readonly outDir: string;
  readonly isRelease: boolean;
}

export interface RunSpec extends Destination {
  readonly request: OutputsRequest;
  readonly source: SourceModel;
  readonly outputs: Outputs;
  /** The given one; or, if the run calibrates, one with the right entries and no values. */
  readonly importance: Importance | undefined;
  readonly expected: ExpectedOutputs;
  readonly calibration: CalibrationRequest | undefined;
  /** Whether the pass `calibration` is only a probe for overflows, which leaves no imatrix. */
  readonly isProbed: boolean;
  /** The sizes that mixes are searched for. */
  readonly sizes: readonly MixSize[];
  /** Whether a search estimates the importance in a short pass, because no imatrix is given. */
  readonly hasShortPass: boolean;
  /** Whether other machines need not send their Gram matrices, which are used once and then deleted. */
  readonly keepsGramAtHomes: boolean;
  readonly passes: Passes;
  /** The chunks on which the outputs are scored; undefined if they are not. */
  readonly scoreChunks: number | undefined;
  readonly scoring: ScoreSettings;
  /** What each mix, or the output of `--like`, is scored beside, by its name: a plain type, or the same types unrefined. */
  readonly plainTypes: ReadonlyMap<string, RecipeOutput>;
  /** Whether the outputs go to the disks of all machines and stay there. */
  readonly keepsOutputsRemote: boolean;
}

interface RunInputs extends Pick<RunSpec, 'source' | 'outputs' | 'importance'> {
  readonly destination: Destination;
  readonly calibrationChunks: number;
}

/** @throws FaultError if the model does not allow what the request asks for */
export function* resolveRun(inputs: RunInputs): Generator<void, RunSpec> {
  const { source, outputs, importance, destination, calibrationChunks } = inputs;
  const { request } = outputs;
  const quantize = request.kind === 'quantize' ? request : undefined;
  const isScored = destination.isRelease || quantize?.best === true;
  const scoring = outputs.isImproved ? IMPROVED_SCORE : PLAIN_SCORE;
  const expected = yield* expectOutputs(outputs, source, importance);
  if (quantize?.imatrix && importance) checkMeans(expected, importance, quantize.imatrix.given);
  const passes = quantize ? planPasses(quantize, scoring, source, calibrationChunks) : {};
  // Other runs try to score any model, and then say why they cannot.
  const isUnscorable = expected.search !== undefined && !passes.search && !passes.score;
  const scoreChunks = isScored && !isUnscorable ? quantize?.scoreChunks : undefined;
  const compared = destination.isRelease
    ? plainTypesOfRelease(expected)
    : [...plainTypesOf(expected), ...plainLayout(outputs)];
  const hasShortPass = !!quantize?.sizes && !!quantize.calibration;
  const isAdaptive = quantize?.calibration?.minExpertTokens !== undefined;
  const probe = planProbe(request, source, expected.named);
  return {
    ...destination,
    request,
    source,
    outputs,
    importance,
    expected,
    calibration: quantize?.calibration,
    isProbed: probe !== undefined,
    sizes: quantize?.sizes ?? [],
    hasShortPass,
    keepsGramAtHomes: hasShortPass && !quantize.keepMoments && !isAdaptive,
    passes: probe ? { ...passes, calibration: probe } : passes,
    scoreChunks,
    scoring,
    plainTypes: new Map(scoreChunks === undefined ? [] : compared),
    keepsOutputsRemote: quantize?.assembly === 'left',
  };
}

/** The recipe of an estimated mix may come with another imatrix than its search had. */
function checkMeans({ named }: ExpectedOutputs, importance: Importance, file: string): void {
  if (hasMeans(importance) || !named.some(({ isRefined }) => isRefined)) return;
  const why = 'it has no sums with signs (in_sum) either';
  const hint =
    'make the imatrix with a newer llama-imatrix, or remove "refine = true" from the recipe';
  throw new FaultError(recipeFileFaults.gramMissing, { file, why, hint });
}

function plainTypesOf({ search, mixes }: ExpectedOutputs): Map<string, RecipeOutput> {
  return new Map(
    search?.targets.flatMap(({ plain: ftype }, at) => {
      const output = { name: ftype.name, ftype, options: defaultOptions };
      return (mixes[at] ?? []).map(({ name }) => [name, output] as const);
    }),
  );
}

/** Only the default download is compared, for the model card. A reproduction has it in its recipe. */
function plainTypesOfRelease({ named, mixes }: ExpectedOutputs): [string, RecipeOutput][] {
  return [...named, ...mixes.flat()]
    .filter(({ name, ftype }) => name === ftype.name + UNSCALED_SUFFIX)
    .map(({ name, ftype }) => [name, { name: ftype.name, ftype, options: defaultOptions }]);
}

function plainLayout({ request, stated }: Outputs): [string, RecipeOutput][] {
  if (request.kind !== 'quantize' || request.like === undefined) return [];
  return stated.flatMap((output) => (output.scale ? [[output.name, plainTwin(output)]] : []));
}

/** Of the passes that the run makes, one with the most layers. */
export function longestPass({ passes, scoreChunks }: RunSpec): PassSpec | undefined {
  const score = scoreChunks === undefined ? undefined : passes.score;
  return score ?? passes.search ?? passes.calibration;
}

/** A release signs the score of its plain type, so it must not depend on the disks whether there is one. */
export function mustCompare({ isRelease, plainTypes }: RunSpec): boolean {
  return isRelease && plainTypes.size > 0;
}

export function isStreamAsked({ request }: RunSpec): boolean {
  return request.kind === 'quantize' && request.stream === true;
}
