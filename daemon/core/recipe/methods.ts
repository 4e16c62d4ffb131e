/**
 * Defines how each method finds a mix, refines and scores. One pipeline runs them all.
 *
 * A released method never changes: its results are in lockfiles. docs/internals/refine.md has the reasons.
 */

import type { CalibrationRequest, Method } from '../../../proto/requests/requests.ts';
import type { Precision, ScoreArithmetic } from '../models/forward/description.ts';

/** How a mix interprets its probes (core/mix/finalists.ts). */
export type Way = 'as measured' | 'layers alike' | 'halfway to even' | 'halfway to alike';

export interface MethodSpec {
  /** What it adds to the calibration of the whole run. */
  readonly calibration: Pick<CalibrationRequest, 'precision' | 'excerpts'>;
  /** Whether a short pass decides the types, so that each Gram matrix can be used as soon as it is complete. */
  readonly choosesTypesFirst: boolean;
  readonly search: Exclude<Precision, 'F32'>;
  /** Where the bands of layers that are probed together meet, as shares of all layers; evenly if absent. */
  readonly bands?: readonly number[];
  /** Multiplies the cost of 2-bit types in the tensors that probes underrate (core/mix/probes.ts). */
  readonly twoBitPenalty: number;
  /** If they give different mixes, each is built and scored. */
  readonly ways: readonly Way[];
  /** Whether refining has its slopes in I8, steps the scale of a whole block only once, and regularizes IQ2 and IQ3 more. */
  readonly hasFastDescent: boolean;
  readonly score: ScoreArithmetic;
  readonly scoresOnHumanText: boolean;
  /** Whether `--best` also scores the plain type of each size. */
  readonly scoresPlainType: boolean;
}

const METHOD_1: MethodSpec = {
  calibration: {},
  choosesTypesFirst: false,
  search: 'BF16',
  twoBitPenalty: 1,
  ways: ['as measured', 'layers alike', 'halfway to even'],
  hasFastDescent: false,
  score: { precision: 'F32' },
  scoresOnHumanText: false,
  scoresPlainType: false,
};

// Methods 2 and 3 also scale channels, keep grids and refine IQ2: see plan.ts.
const METHODS: Readonly<Record<Method, MethodSpec>> = {
  2: { ...METHOD_1, scoresOnHumanText: true },
  3: {
    calibration: { precision: 'I8', excerpts: true },
    choosesTypesFirst: true,
    search: 'I12',
    // The first and the last layers are the most sensitive.
    bands: [1 / 8, 3 / 4],
    twoBitPenalty: 1.5,
    ways: ['halfway to alike'],
    hasFastDescent: true,
    score: { precision: 'I12', firstScored: 32 },
    scoresOnHumanText: true,
    scoresPlainType: true,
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
  return ([3, 2] as const).find((newest) => outputs.some(({ method }) => method === newest));
}
