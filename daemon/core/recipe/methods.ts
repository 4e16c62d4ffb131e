/**
 * Defines how each method finds a mix, refines and scores. One pipeline runs them all.
 *
 * A released method never changes: its results are in lockfiles. docs/internals/refine.md has the reasons.
 */

import type { Corrections } from '../../../proto/corrections.ts';
import {
  type CalibrationRequest,
  METHOD_NUMBERS,
  type Method,
} from '../../../proto/requests/requests.ts';
import type { Descent } from '../importance/gram.ts';
import type { ScoreArithmetic } from '../models/forward/description.ts';

/** How a mix interprets its probes (core/mix/finalists.ts). */
export type Way = 'as measured' | 'layers alike' | 'halfway to even' | 'halfway to alike';

export interface MethodSpec {
  /** What it adds to the calibration of the whole run. */
  readonly calibration: Pick<
    CalibrationRequest,
    'precision' | 'excerpts' | 'excerptTokens' | 'attentionGram' | 'splitDown'
  >;
  /** Whether a short pass decides the types, so that each Gram matrix can be used as soon as it is complete. */
  readonly choosesTypesFirst: boolean;
  readonly search: ScoreArithmetic;
  /** The length of the chunks on which a probe is compared with the source. */
  readonly probeTokens: number;
  /** The share of those tokens, the most divergent, that a probe ignores. */
  readonly trimmedShare: number;
  /** Where the bands of layers that are probed together meet, as shares of all layers; evenly if absent. */
  readonly bands?: readonly number[];
  /** Multiplies the cost of 2-bit types in the tensors that probes underrate (core/mix/probes.ts). */
  readonly twoBitPenalty: number;
  /** If they give different mixes, each is built and scored. */
  readonly ways: readonly Way[];
  readonly descent?: Descent;
  readonly score: ScoreArithmetic;
  readonly scoresOnHumanText: boolean;
  /** Whether `--best` also scores the plain type of each size. */
  readonly scoresPlainType: boolean;
}

const METHOD_1: MethodSpec = {
  calibration: {},
  choosesTypesFirst: false,
  search: { precision: 'BF16' },
  probeTokens: 64,
  trimmedShare: 0,
  twoBitPenalty: 1,
  ways: ['as measured', 'layers alike', 'halfway to even'],
  score: { precision: 'F32' },
  scoresOnHumanText: false,
  scoresPlainType: false,
};

const METHOD_3: MethodSpec = {
  calibration: { precision: 'I8', excerpts: true },
  choosesTypesFirst: true,
  search: { precision: 'I12' },
  probeTokens: 64,
  trimmedShare: 0,
  // The first and the last layers are the most sensitive.
  bands: [1 / 8, 3 / 4],
  twoBitPenalty: 1.5,
  ways: ['halfway to alike'],
  descent: 'fast',
  score: { precision: 'I12', firstScored: 32 },
  scoresOnHumanText: true,
  scoresPlainType: true,
};

// All of these also scale channels, keep grids and refine IQ2: see plan.ts.
const METHODS: Readonly<Record<Method, MethodSpec>> = {
  2: { ...METHOD_1, scoresOnHumanText: true },
  3: METHOD_3,
  4: {
    ...METHOD_3,
    calibration: {
      ...METHOD_3.calibration,
      excerptTokens: 24 * 512,
      attentionGram: true,
      splitDown: true,
    },
    search: { precision: 'I8', firstScored: 8 },
    probeTokens: 32,
    trimmedShare: 0.2,
    descent: 'refit',
    // I12 can move the score of a mixture of experts by more than half a standard error.
    score: { ...METHOD_3.score, precision: 'I16' },
  },
};

/** @param method undefined for method 1 */
export function methodSpec(method: Method | undefined): MethodSpec {
  return method === undefined ? METHOD_1 : METHODS[method];
}

/** The outputs of a run share a calibration and a scoring text: those of the newest method among them. */
export function newestMethod(
  outputs: readonly { readonly method?: Method | undefined }[],
): Method | undefined {
  return METHOD_NUMBERS.findLast((newest) => outputs.some(({ method }) => method === newest));
}

/** The method of `--best` in the version that has these corrections. */
export function bestMethod(corrections: Corrections): Method {
  if (corrections.has('method-4')) return 4;
  return corrections.has('method-3') ? 3 : 2;
}

/** The newest method that calibrates with these options. */
export function methodOfCalibration(options: MethodSpec['calibration']): Method | undefined {
  return METHOD_NUMBERS.findLast((method) => {
    const { precision, attentionGram } = METHODS[method].calibration;
    return precision === options.precision && attentionGram === options.attentionGram;
  });
}
