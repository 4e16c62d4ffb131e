/**
 * Trains the factors of a file, and judges them.
 *
 *   measure the input ──▶ step, checkpoint, now and then a check on held-out chunks ──▶ measure the folded file
 */

import type { FileScore, TuneResult } from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import { countedOf } from '../../core/models/forward/measured-model.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { scoreOf } from '../../core/score/figures.ts';
import { IMPROVED_SCORE } from '../../core/score/score-settings.ts';
import { chunkPasses } from '../../core/tune/estimate.ts';
import {
  checkedSteps,
  comparedFrom,
  divergencesOf,
  gainOf,
  isGain,
  MISSES_MAX,
  meanOf,
} from '../../core/tune/judge.ts';
import { learningRate, Optimizer } from '../../core/tune/optimizer.ts';
import { rangeSizes } from '../../core/tune/tuned-model.ts';
import { batchOf } from '../../core/tune/tuning-text.ts';
import type { DurableFiles, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { addChecksum, checkedBody } from '../shared/checksummed.ts';
import { Pipeline } from './pipeline.ts';
import { decodeState, encodeState, type StoredState } from './stored-state.ts';
import type { Tuning } from './tuning.ts';

export interface Training {
  /** The file as the user named it. */
  readonly name: string;
  readonly steps: number;
  /** Of each scored chunk. */
  readonly kinds: readonly string[];
  /** The folder of the checkpoint, and its name there. */
  readonly checkpoints: DurableFiles;
  readonly id: string;
  readonly fold: (factors: Float32Array) => Pick<Source, 'read'>;
}

/** Its one array has the factors; there is none without a gain. */
export type Outcome = StoredState<{
  readonly result: TuneResult;
  readonly before?: FileScore | undefined;
  readonly after?: FileScore | undefined;
}>;

interface Measured {
  /** Of each held-out token. */
  readonly divergences: readonly number[];
  readonly score?: FileScore | undefined;
}

interface Checks {
  readonly before: Measured;
  /** Step 0 is the input. */
  readonly best: { readonly step: number; readonly kld: number };
  /** Checks since the best one. */
  readonly misses: number;
}

/** Its arrays are the optimizer's numbers, and the best factors. */
type Checkpoint = StoredState<{
  readonly checks: Checks;
  readonly step: number;
  readonly usualNorm: number;
}>;

/** @throws FaultError QD-5313 if the input computes numbers that are not finite */
export async function train(tuning: Tuning, training: Training): Promise<Outcome> {
  const { model, text, progress } = tuning.parts;
  progress.begin('tune', (model.layers.length - 1) * chunkPasses({ text, ...training }).all);
  const { before, best, factors, steps } = await takeSteps(tuning, training);
  const kld = meanOf(before.divergences);
  const noGain = { values: { result: { steps, kld }, before: before.score }, arrays: [] };
  if (best.step === 0) return noGain;
  // Folding rounds each scale, so only the folded blocks can tell.
  const after = await measureFile(tuning, training, training.fold(factors));
  if (after === undefined || !isGain(before.divergences, after.divergences)) return noGain;
  const gain = gainOf(before.divergences, after.divergences);
  const result = { steps, kld, tuned: { step: best.step, gain } };
  return { values: { result, before: before.score, after: after.score }, arrays: [factors] };
}

async function takeSteps(tuning: Tuning, training: Training) {
  const { model, text, file, report } = tuning.parts;
  const { steps, checkpoints, id } = training;
  const resumed = await resume(tuning, training);
  const before = resumed?.checks.before ?? (await measureFile(tuning, training));
  if (before === undefined) throw new FaultError(scoreFaults.notFinite, { file: training.name });
  let factors = resumed?.factors ?? new Float32Array(0);
  const rate = learningRate(meanOf(before.divergences), steps);
  const optimizer = new Optimizer(model.factors.flat(), { steps, rate }, resumed?.state);
  const pipeline = new Pipeline(tuning);
  // These have the noise of the training's precision, so they are compared only with each other.
  const check = async (): Promise<Checks['best']> => {
    const { step } = optimizer.state;
    const kld = meanOf(divergencesOf(await pipeline.compare(optimizer.factors(), text.heldOut)));
    if (Number.isFinite(kld)) report({ type: 'held-out', step, steps, kld });
    return { step, kld };
  };
  try {
    // A file that equals its source has nothing to learn.
    const misses = meanOf(before.divergences) === 0 ? MISSES_MAX : 0;
    let checks: Checks = resumed?.checks ?? { before, best: await check(), misses };
    while (optimizer.state.step < steps && !shouldStopEarly(checks)) {
      const batch = batchOf(text, optimizer.state.step);
      optimizer.update(await pipeline.gradient(optimizer.factors(), batch));
      const { step, usualNorm, numbers } = optimizer.state;
      if (checkedSteps(steps).includes(step)) {
        checks = withCheck(checks, await check());
        if (checks.best.step === step) factors = optimizer.factors();
      }
      const checkpoint: Checkpoint = {
        values: { checks, step, usualNorm },
        arrays: [numbers, factors],
      };
      // The step has run on the mapped file.
      await file.checkUnchanged();
      await checkpoints.write(id, addChecksum([encodeState(checkpoint)]));
    }
    return { ...checks, factors, steps: optimizer.state.step };
  } finally {
    pipeline.close();
  }
}

/** A run that has beaten its input runs to the end, because checks are noisy until the rate has decayed. */
function shouldStopEarly({ best, misses }: Checks): boolean {
  return best.step === 0 && misses >= MISSES_MAX;
}

function withCheck(checks: Checks, check: Checks['best']): Checks {
  if (check.kld < checks.best.kld) return { ...checks, best: check, misses: 0 };
  return { ...checks, misses: checks.misses + 1 };
}

/** Undefined if there is no intact checkpoint. */
async function resume(tuning: Tuning, { steps, checkpoints, id }: Training) {
  const { model, text, ports, progress, report } = tuning.parts;
  const stored = await checkedBody(await checkpoints.read(id), ports.kernels);
  if (stored === undefined) return undefined;
  const { values, arrays }: Checkpoint = decodeState(stored);
  const { checks, step, usualNorm } = values;
  const [numbers, factors] = arrays;
  assert(numbers !== undefined, 'a checkpoint has the state of the optimizer');
  const { measured, training } = chunkPasses({ text, steps });
  progress.addEarlier(
    (model.layers.length - 1) * (measured + Math.floor((training * step) / steps)),
  );
  report({ type: 'notice', text: `resuming after step ${step} of ${steps}` });
  return { checks, factors, state: { step, usualNorm, numbers } };
}

/**
 * Runs the scored and the held-out chunks on this machine, with one layer in memory at a time.
 * @returns undefined if a number is not finite
 */
async function measureFile(
  tuning: Tuning,
  { kinds }: Training,
  folded?: Pick<Source, 'read'>,
): Promise<Measured | undefined> {
  const { model, text, progress, drain: signal } = tuning.parts;
  const chunks = [...text.scored, ...text.heldOut];
  const states: Float32Array[] = [];
  for (const chunk of chunks) states.push(await tuning.embed(chunk));
  for (const from of model.layers.keys()) {
    const range = { from, to: from + 1 };
    const factors = new Float32Array(rangeSizes(model, range).factors).fill(1);
    const layer = await tuning.openLayers(model, range, folded);
    try {
      for (const [at, activations] of states.entries()) {
        const inputs = await tuning.inputsOf(range, chunks[at] ?? 0);
        states[at] = (await layer.forward({ factors, activations, inputs, signal })).activations;
        if (range.to < model.layers.length) progress.add(1);
      }
    } finally {
      layer.close();
    }
  }
  if (divergencesOf(states).some(Number.isNaN)) return undefined;
  const { first } = countedOf({ ...IMPROVED_SCORE.counted, positions: model.positions });
  const scored = states
    .slice(0, text.scored.length)
    .map((numbers, at) => ({ kind: kinds[at] ?? '', numbers: comparedFrom(first, numbers) }));
  const score = scored.length === 0 ? undefined : scoreOf(scored);
  return { divergences: divergencesOf(states.slice(scored.length)), score };
}
