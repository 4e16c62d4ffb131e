/**
 * Selects the layers that a measurement runs, and what is accumulated in each.
 *
 *   Forward + what is asked of the head ──▶ measuredModel ──▶ MeasuredModel
 *
 * The head is one more layer where perplexity or the statistic of the output matrix is wanted, and is left out
 * where neither is: its matmul is the largest of all.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { CalibrationRequest } from '../../../../proto/requests/requests.ts';
import { assert } from '../../../util/assert.ts';
import { outputTensor, tokenEmbedding } from '../categories.ts';
import type {
  ActivationRegister,
  Forward,
  IntegerPrecision,
  Layer,
  Register,
  Statistic,
  TensorName,
} from '../forward.ts';
import { withAttentionGram } from './attention-gram.ts';
import { withGram, withSplitDown } from './with-gram.ts';

/** Sums over thousands of tokens average out the noise of the fastest matmul. */
export const CALIBRATION_PRECISION: IntegerPrecision = 'I8';

export interface MeasuredModel {
  /** Those of the model, then the head where it is measured. */
  readonly layers: readonly Layer[];
  /** What the sums of each layer hold; of the head with its losses last. */
  readonly statistics: readonly (readonly Statistic[])[];
  /** As Forward.boundaries, for `layers`; nothing crosses the last. */
  readonly boundaries: readonly (readonly ActivationRegister[] | undefined)[];
  /** Tokens per chunk. */
  readonly positions: number;
  /** The layer that leaves losses, and in which register. */
  readonly loss?: { readonly layer: number; readonly register: Register };
  /** Set in a pass of a score: no sums are kept, and the head lists this register for each token that counts. */
  readonly listed?: ActivationRegister;
  /** The first position of a chunk that a score counts. */
  readonly firstScored?: number | undefined;
  /** Set if the other layers of such a pass list the peaks of their activations (core/score/peaks.ts). */
  readonly listsPeaks?: true;
  /** Set in a pass of probes: the tensors that are rounded for the chunks of each group. */
  readonly probes?: readonly (readonly TensorName[])[];
  /** For each probe, the last boundary before which it rounds nothing. */
  readonly probeStarts?: readonly number[];
}

/** A token counts if one token follows it and, as in llama-perplexity, by default if half a chunk precedes it. */
export function countedOf({
  positions,
  firstScored = positions,
}: Pick<MeasuredModel, 'positions' | 'firstScored'>): {
  readonly first: number;
  readonly tokens: number;
} {
  const first = Math.min(firstScored, Math.floor(positions / 2));
  return { first, tokens: positions - 1 - first };
}

export interface HeadOptions {
  readonly perplexity: boolean;
  /** The statistic of the output matrix too. */
  readonly output: boolean;
  /** That statistic of tied embeddings, under the name of the output matrix, which no ordinary type looks for. */
  readonly tied?: true;
  /** Gram matrices of the inputs of the head, and of every layer. */
  readonly moments?: true;
  /** Signed sums as well as sums of squares, in every layer. */
  readonly signed?: true;
}

export function headOptionsOf(
  {
    ppl,
    processOutput,
    tiedOutput,
    moments,
  }: Pick<CalibrationRequest, 'ppl' | 'processOutput' | 'tiedOutput' | 'moments'>,
  { head }: Forward,
): HeadOptions {
  const isTied = head.statistics.some(({ names }) => names.includes(tokenEmbedding));
  const tied = isTied && !processOutput ? tiedOutput : undefined;
  return {
    perplexity: ppl,
    output: processOutput,
    tied,
    moments,
    signed: true,
  };
}

/** Σ loss and Σ loss² over the tokens that count; not an entry of the importance matrix. */
export const lossStatistic: Statistic = { names: [], matrices: 1, columns: 2 };

const chunksTooLong = {
  code: 'QD-5424',
  exit: exitCodes.input,
  what: 'this model attends to a selection of the tokens in chunks this long, which quantd does not compute',
  remedies: [step('use shorter chunks, such as the default of 512 tokens')],
} as const satisfies FaultKind;

/** @throws FaultError chunksTooLong */
export function measuredModel(
  forward: Forward,
  positions: number,
  options: HeadOptions,
): MeasuredModel {
  const most = forward.layers.reduce(
    (least, { positionsMax = least }) => Math.min(least, positionsMax),
    positions,
  );
  if (most < positions) {
    throw new FaultError(chunksTooLong, { why: `${positions} tokens, where ${most} are allowed` });
  }
  const measured = (layer: Layer): Layer => {
    const statistics = layer.statistics.map((each) => ({ ...each, isSigned: true }) as const);
    const { precision = CALIBRATION_PRECISION } = layer;
    const summed = { ...layer, precision, ...(options.signed && { statistics }) };
    return options.moments ? withGram(summed) : summed;
  };
  const head = headOf(measured(forward.head), options);
  const body = forward.layers.map((layer) =>
    options.moments ? withAttentionGram(measured(withSplitDown(layer))) : measured(layer),
  );
  const layers = [...body, ...(head === undefined ? [] : [head])];
  const own = layers.map(({ statistics }) => statistics);
  const hasLoss = head !== undefined && options.perplexity;
  const [register] = forward.head.leaves;
  assert(!hasLoss || register !== undefined, 'the head leaves its losses');
  return {
    layers,
    statistics: hasLoss ? [...own.slice(0, -1), [...(own.at(-1) ?? []), lossStatistic]] : own,
    boundaries: [
      ...forward.boundaries.slice(0, layers.length).map((cut) => withoutInputs(forward, cut)),
      [],
    ],
    positions,
    ...(hasLoss && register !== undefined
      ? { loss: { layer: layers.length - 1, register: register.register } }
      : {}),
  };
}

/** Each stage gets token-derived inputs from the machine that has the tokens. */
function withoutInputs(
  { embedding }: Forward,
  cut: readonly ActivationRegister[] | undefined,
): readonly ActivationRegister[] | undefined {
  return cut?.filter(({ register }) => register !== embedding.slices?.from);
}

/** The head without unneeded operations; undefined if none is needed. */
function headOf(head: Layer, { perplexity, output, tied }: HeadOptions): Layer | undefined {
  if (tied || (!output && head.statistics.some(({ moments }) => moments))) {
    // Gram matrices add no entry to the imatrix, which is then the same with and without them.
    const names = tied ? [outputTensor] : [];
    const statistics = head.statistics.map((each) => ({ ...each, names }));
    return headOf({ ...head, statistics }, { perplexity, output: true });
  }
  if (perplexity && output) return head;
  if (perplexity) {
    const operations = head.operations.filter(({ kind }) => kind !== 'collect');
    return { ...head, operations, statistics: [] };
  }
  if (!output) return undefined;
  const losses = head.operations.filter((operation) => operation.kind === 'loss');
  const unused = new Set(losses.map(({ weight }) => weight));
  return {
    ...head,
    operations: head.operations.filter(({ kind }) => kind !== 'loss'),
    weights: head.weights.filter(({ tensor }) => !unused.has(tensor)),
    inputs: [],
    leaves: [],
    multiplications: 0,
  };
}
