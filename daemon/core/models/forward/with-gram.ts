/**
 * Extends a layer to also accumulate the Gram matrices x xᵀ of its matmul inputs, for refining.
 *
 *   Layer of any family ──▶ withGram ──▶ the same Layer, with more operations and sums
 *
 * Matmuls with the same input share a Gram matrix, and so do gate and up of all experts.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../../proto/fault.ts';
import { inTerminal, remedies } from '../../../../proto/remedy.ts';
import { assert } from '../../../util/assert.ts';
import { categoryOf } from '../categories.ts';
import type { Layer, Operation, Register, Statistic } from '../forward.ts';

// The width of the smallest blocks that can be refined.
const BLOCK_COLUMNS = 32;
// As in kernels/cpu/refine.h: wider inputs are split, so that time and memory grow only with their width.
const SPAN_MAX = 8192;
export const SPAN_STEP = 256;
// The Gram matrix of a down projection up to this width is cheap enough to keep whole.
const WHOLE_DOWN_MAX = 4096;
// Wider ones are cut to this width, or to that of the hidden state if it is larger.
const DOWN_SPAN = 2048;
// 1.75 GiB per layer: its sums are one file, and Node cannot read a file of 2 GiB. Qwen3-235B has a third of
// it.
const NUMBERS_MAX = 7 * 2 ** 26;

const tooLarge = {
  code: 'QD-5423',
  exit: exitCodes.input,
  what: 'the Gram matrices of one layer of this model are too large to refine it',
  remedies: [
    inTerminal('remove --refine; in place of --best, use --size or --fits alone'),
    remedies.quickFile,
  ],
} as const satisfies FaultKind;

/** The widths of the runs of columns that each get a Gram matrix. */
export function spansOf(columns: number, span: number = spanOf(columns)): number[] {
  const length = Math.ceil(columns / span);
  return Array.from({ length }, (_, at) => Math.min(span, columns - at * span));
}

/** The length of all spans but the last. */
export function spanOf(columns: number, limit: number = SPAN_MAX): number {
  return SPAN_STEP * Math.ceil(columns / Math.ceil(columns / limit) / SPAN_STEP);
}

export const triangle = (rows: number): number => (rows * (rows + 1)) / 2;

/** The numbers in the triangles of one input, and so the multiplications of a token. */
export function triangleNumbers(columns: number, span?: number): number {
  return spansOf(columns, span).reduce((sum, width) => sum + triangle(width), 0);
}

/** The whole Gram matrix of a wide down projection would cost half as much as all matmuls of its layer. */
export function withSplitDown(layer: Layer): Layer {
  const hiddenWidth = layer.reads[0]?.width ?? 0;
  const limit = Math.min(SPAN_MAX, Math.max(DOWN_SPAN, hiddenWidth));
  const statistics = layer.statistics.map((statistic) => {
    const { names, columns } = statistic;
    const isSplit = columns > WHOLE_DOWN_MAX && names.some((name) => categoryOf(name) === 'down');
    return isSplit ? { ...statistic, span: spanOf(columns, limit) } : statistic;
  });
  return { ...layer, statistics };
}

/**
 * Where the Gram matrices of all experts would be too large, as in DeepSeek V3, `down` of the experts gets none.
 * @throws FaultError tooLarge
 */
export function withGram(layer: Layer): Layer {
  let numbers = 0;
  for (const hasOnePerExpert of [true, false]) {
    const extended = extend(layer, hasOnePerExpert);
    numbers = extended.statistics.reduce((sum, { moments, columns, span }) => {
      return moments === undefined ? sum : sum + moments.matrices * triangleNumbers(columns, span);
    }, 0);
    if (numbers <= NUMBERS_MAX) return extended;
  }
  throw new FaultError(tooLarge, { why: `${numbers} numbers, where ${NUMBERS_MAX} are allowed` });
}

function extend(layer: Layer, hasOnePerExpert: boolean): Layer {
  const hidden = layer.reads[0]?.register;
  const statistics = [...layer.statistics];
  const operations: Operation[] = [];
  let { multiplications } = layer;
  /** Of each register: `isRaw` of the operation that has written it last, and the statistic with its Gram matrix. */
  const registers = new Map<Register, { isRaw?: boolean; statistic?: number }>();
  /** Gram matrices that wait for the hidden state that their matmul is added to. */
  const waiting: Extract<Operation, { kind: 'moments' }>[] = [];

  /** Inputs that are multiplied run by run. Each run would need a Gram matrix; their tensors are not refined. */
  const inRuns = new Set(
    layer.operations.flatMap((each) => (each.kind === 'product' && each.runs ? [each.from] : [])),
  );

  /** Adds a Gram matrix for the tensors of a statistic, unless they stay unquantized. */
  const add = (own: number, { shared = own, matrices = 1, tokens = 1 }): boolean => {
    const [from, into] = [statistics[own], statistics[shared]];
    if (from === undefined || into === undefined || !isQuantized(layer, from)) return false;
    const tensors = [...(into.moments?.tensors ?? []), ...from.names];
    statistics[shared] = { ...into, moments: { tensors, matrices } };
    if (shared === own) multiplications += tokens * triangleNumbers(from.columns, from.span);
    return shared === own;
  };
  const collect = (from: Register, statistic: number): void => {
    const known = registers.get(from);
    if (inRuns.has(from) || !add(statistic, { shared: known?.statistic })) return;
    registers.set(from, { ...known, statistic });
    if (known?.isRaw) {
      waiting.push({ kind: 'moments', from, statistic, hidden });
    } else operations.push({ kind: 'moments', from, statistic });
  };

  for (const operation of layer.operations) {
    if (operation.kind === 'collect') collect(operation.from, operation.statistic);
    if (operation.kind === 'experts') {
      const [gateUp, down] = operation.statistics;
      collect(operation.from, gateUp);
      const each = { matrices: statistics[down]?.matrices, tokens: operation.used };
      operations.push(
        hasOnePerExpert && add(down, each) ? withHidden(layer, operation) : operation,
      );
    } else operations.push(operation);
    if (!('into' in operation)) continue;
    const { kind, into } = operation;
    assert(!waiting.some(({ from }) => from === into), `${into} stays until its moments are added`);
    registers.set(into, { isRaw: isRaw(operation) });
    if (kind === 'add' && into === hidden) operations.push(...waiting.splice(0));
  }
  assert(waiting.length === 0, 'every branch is added to the hidden state');
  return { ...layer, operations, statistics, multiplications };
}

/** Experts behind a matmul work in a latent space. Their input then stands in for the hidden state. */
function withHidden(
  { operations, reads }: Layer,
  experts: Extract<Operation, { kind: 'experts' }>,
): Operation {
  const before = operations.slice(0, operations.indexOf(experts));
  const writer = before.findLast((each) => 'into' in each && each.into === experts.from);
  return { ...experts, hidden: writer?.kind === 'product' ? experts.from : reads[0]?.register };
}

/**
 * Whether a result is not normalized, so that a few tokens can be thousands of times as large as all others.
 * A matmul in runs projects the heads of attention.
 */
function isRaw(operation: Operation): boolean {
  const { kind } = operation;
  if (kind === 'apply') return operation.function === 'relu2';
  return kind === 'attention' || kind === 'gate' || (kind === 'product' && 'runs' in operation);
}

/** Routers stay in F32, and experts in MXFP4 were trained that way. */
function isQuantized({ weights }: Layer, { names, columns }: Statistic): boolean {
  const own = weights.filter(({ tensor }) => names.includes(tensor));
  return (
    columns % BLOCK_COLUMNS === 0 &&
    own.some(({ isKeptF32, blocks }) => !isKeptF32 && blocks !== 'MXFP4')
  );
}
