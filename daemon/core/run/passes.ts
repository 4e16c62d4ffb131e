/**
 * Lists the passes of a run, with their tokens and the cost of each layer.
 *
 *   request + model + number of calibration chunks ──▶ planPasses ──▶ disk-use.ts, estimates, homes
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  type CalibrationRequest,
  calibrationRequest,
  type QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { countSkippedTokens, probesOf, SHORT_PASS_TOKENS, searchTokens } from '../mix/probes.ts';
import { mayBeQuantized } from '../models/categories.ts';
import type { Model } from '../models/family.ts';
import {
  CALIBRATION_PRECISION,
  headOptionsOf,
  type MeasuredModel,
  measuredModel,
} from '../models/forward/measured-model.ts';
import type { Forward, IntegerPrecision } from '../models/forward.ts';
import { weightBytes } from '../plan/layer-source.ts';
import { layerCosts } from '../schedule/layer-costs.ts';
import type { LayerCost } from '../schedule/stages.ts';
import { whyNotScored } from '../score/comparable.ts';
import { inIntegers, PROBE_PRECISION, SCORE_PRECISION } from '../score/precision.ts';
import { type ScoreSettings, scoredChunks } from '../score/score-settings.ts';
import { hasProbes, type SourceModel } from './outputs.ts';

export interface PassSpec {
  readonly forward: Forward;
  readonly model: MeasuredModel;
  /** With the head, if the pass runs it. */
  readonly layers: readonly LayerCost[];
  readonly chunks: number;
  readonly tokens: number;
  readonly replicas: number;
}

/** The short pass; `tokens` also counts the probes. */
interface SearchSpec extends PassSpec {
  /** For each layer, the share of the tokens that skip it. */
  readonly skipped: readonly number[];
}

export interface Passes {
  readonly calibration?: PassSpec | undefined;
  readonly search?: SearchSpec | undefined;
  /** The pass of the source, or of one file. A plan has it even if the run does not score. */
  readonly score?: PassSpec | undefined;
}

/** @throws FaultError if the model cannot be calibrated or searched */
export function planPasses(
  request: QuantizeRequest,
  scoring: ScoreSettings,
  source: SourceModel,
  calibrationChunks: number,
): Passes {
  const { calibration, scoreChunks } = request;
  return {
    calibration:
      calibration && planPass(source.loadForward(), source.whole, calibration, calibrationChunks),
    search: hasProbes(request) ? planSearch(source) : undefined,
    score: scoreChunks === undefined ? undefined : planScore(source, scoring, scoreChunks),
  };
}

export function planPass(
  plain: Forward,
  whole: Model,
  text: CalibrationRequest,
  chunks: number,
  precision: IntegerPrecision = CALIBRATION_PRECISION,
): PassSpec {
  const forward = inIntegers(precision, plain);
  const model = measuredModel(forward, text.ctx, headOptionsOf(text, forward));
  const tensors = new Map(whole.tensors.map((tensor) => [tensor.name, tensor]));
  const bytes = model.layers.map(({ weights }) => weightBytes(weights, tensors));
  const layers = layerCosts(model, bytes);
  return {
    forward,
    model,
    layers,
    chunks,
    tokens: chunks * text.ctx,
    replicas: text.replicas,
  };
}

function planSearch({ model, whole, loadForward }: SourceModel): SearchSpec {
  const text = calibrationRequest.parse({ ppl: true, ctx: SHORT_PASS_TOKENS });
  const pass = planPass(loadForward(), whole, text, GROUP_CHUNKS, PROBE_PRECISION);
  const matrices = model.tensors.filter((one) => mayBeQuantized(one.name, one.shape, model.shape));
  const names = matrices.map(({ name }) => name);
  const probes = probesOf(names);
  const parts = searchTokens(probes.length);
  const tokens = parts.shortPass + parts.probes;
  const skipped = countSkippedTokens(probes, pass.layers.length);
  return { ...pass, tokens, skipped: skipped.map((count) => count / tokens) };
}

/** It is as much work as a measurement with perplexity. */
function planScore(
  { whole, loadForward }: SourceModel,
  scoring: ScoreSettings,
  chunks: number,
): PassSpec | undefined {
  if (whyNotScored(whole) !== undefined) return undefined;
  try {
    const text = calibrationRequest.parse({ ppl: true });
    return planPass(loadForward(), whole, text, scoredChunks(scoring, chunks), SCORE_PRECISION);
  } catch (error) {
    // The run goes without scores then, and says why.
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}
