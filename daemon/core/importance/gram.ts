/**
 * Accumulates the Gram matrices Σ x xᵀ of a layer's inputs, and splits them into the spans that refining reads.
 *
 *   triangles of binary32, group after group ──▶ addGram ──▶ splitGram ──▶ Kernels.finishGram ──▶ squares of bfloat16
 *
 * Fixed point would take four times the space, so they are floats, and groups must be added in order.
 * docs/internals/refine.md defines the numbers.
 */

import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import { categoryOf } from '../models/categories.ts';
import { spanOf, spansOf, triangle, triangleNumbers } from '../models/forward/with-gram.ts';
import type { Statistic } from '../models/forward.ts';

/** Raise the version with a change of any step: it is a part of ids, headers and lockfiles. */
export const REFINING = { method: 'descent', version: 2 } as const;
/** The name of its self-test, beside those of the types. */
export const REFINED = 'refined';

const refinable: ReadonlySet<BlockTypeName> = new Set([
  ...(['Q4_0', 'Q4_1', 'Q5_0', 'Q5_1', 'Q2_K', 'Q3_K', 'Q4_K', 'Q5_K', 'Q6_K'] as const),
  ...(['IQ4_NL', 'IQ4_XS', 'IQ3_XXS', 'IQ3_S', 'IQ2_XXS', 'IQ2_XS', 'IQ2_S'] as const),
]);

export function isRefinable(type: BlockTypeName): boolean {
  return refinable.has(type);
}

// In Granite and SmolLM2, such columns exceed the median by 500,000 times or more, and no others by 10,000.
const MASSIVE = 1e5;

/**
 * Whether a down projection reads massive activations, with which the first token becomes an attention sink. Its
 * Gram matrix counts that token like any other, so refining would give up the weights that all tokens depend on.
 */
export function hasMassiveInput(tensor: string, importance: Float32Array): boolean {
  if (categoryOf(tensor) !== 'down') return false;
  let most = 0;
  let small = 0;
  for (let at = 0; at < importance.length; at++) most = Math.max(most, importance[at] ?? 0);
  for (let at = 0; at < importance.length; at++)
    if ((importance[at] ?? 0) * MASSIVE < most) small++;
  return 2 * small > importance.length;
}

/** A worker has the sums so far, those of one more group and their total, then the finished Gram matrices. */
export const GRAM_COPIES = 3;

const NUMBER_BYTES = 4;
export const DAMPING_MIN = 0.3;
// The entries of a split input are as noisy as before, so its spans are damped like wider ones.
const SPLIT_DAMPING = 2.5;

/** Bytes of the finished Gram matrix of one input. */
export function squareBytes(columns: number, span: number = spanOf(columns)): number {
  return 2 * (Math.floor(columns / span) * span * span + (columns % span) ** 2);
}

const matrixBytes = ({ columns, headWidth, span }: Statistic): number =>
  NUMBER_BYTES * (1 + triangleNumbers(columns, headWidth ?? span));

/** Bytes that end the sums of a layer: for each matrix with a Gram matrix its tokens, then its triangles. */
export function gramBytes(statistics: readonly Statistic[]): number {
  return statistics.reduce((sum, statistic) => {
    return statistic.moments ? sum + statistic.moments.matrices * matrixBytes(statistic) : sum;
  }, 0);
}

const viewOf = ({ buffer, byteOffset, byteLength }: Uint8Array): DataView =>
  new DataView(buffer, byteOffset, byteLength);

/** The sums of some adjacent columns of an input. */
export interface GramSpan {
  /** The lower triangle, in binary32. */
  readonly triangle: Uint8Array;
  readonly width: number;
  readonly damping: number;
}

interface AccumulatedGram extends Omit<LockedGram, 'digests'> {
  /** The spans of each matrix. One that no token has reached has none. */
  readonly matrices: readonly (readonly GramSpan[])[];
}

/** @param sums of a layer, over all groups */
export function splitGram(statistics: readonly Statistic[], sums: Uint8Array): AccumulatedGram[] {
  return statistics.flatMap((statistic, index) => {
    const { moments } = statistic;
    if (moments === undefined) return [];
    const own = sums.subarray(sums.length - gramBytes(statistics.slice(index)));
    const matrices = Array.from({ length: moments.matrices }, (_, matrix) =>
      splitMatrix(own.subarray(matrix * matrixBytes(statistic)), statistic),
    );
    return { ...gramEntry(statistic), matrices };
  });
}

export function gramEntry({
  moments,
  columns,
  headWidth,
  span,
}: Statistic): Omit<LockedGram, 'digests'> {
  return {
    tensors: [...(moments?.tensors ?? [])],
    columns,
    ...(headWidth && { headWidth }),
    ...(span && { span }),
  };
}

export function withoutGram(statistics: readonly Statistic[]): Statistic[] {
  return statistics.map((each) => (each.moments ? { ...each, moments: undefined } : each));
}

function splitMatrix(bytes: Uint8Array, { columns, headWidth, span }: Statistic): GramSpan[] {
  const tokens = viewOf(bytes).getFloat32(0, true);
  if (!(tokens > 0)) return [];
  let end = NUMBER_BYTES;
  return spansOf(columns, headWidth ?? span).map((width) => {
    const start = end;
    end += NUMBER_BYTES * triangle(width);
    const damped = span ? Math.min(SPLIT_DAMPING * width, spanOf(columns)) : width;
    const damping = Math.max(DAMPING_MIN, (2 * damped) / tokens);
    return { triangle: bytes.subarray(start, end), width, damping };
  });
}

/** A Gram matrix for each head of a tensor's rows. */
export interface HeadGram {
  readonly digest: Uint8Array;
  readonly width: number;
}

export interface InputGram {
  readonly digest: Uint8Array;
  /** As in its Statistic. */
  readonly span?: number | undefined;
}

/** Finds the Gram matrix of a matrix's input, and those of its heads. */
export type GramOf = (
  tensor: string,
  columns: number,
  matrix: number,
) => (InputGram & { readonly heads: HeadGram | undefined }) | undefined;

export function gramOf(entries: readonly LockedGram[]): GramOf {
  const inputs = new Map<string, LockedGram>();
  const heads = new Map<string, HeadGram>();
  for (const entry of entries) {
    const [digest] = entry.digests;
    for (const name of entry.tensors) {
      if (entry.headWidth === undefined) inputs.set(name, entry);
      else if (digest)
        heads.set(name, { digest: Uint8Array.fromHex(digest), width: entry.headWidth });
    }
  }
  return (tensor, columns, matrix) => {
    const entry = inputs.get(tensor);
    if (entry?.columns !== columns) return undefined;
    const digest = entry.digests[entry.digests.length === 1 ? 0 : matrix];
    return digest
      ? { digest: Uint8Array.fromHex(digest), span: entry.span, heads: heads.get(tensor) }
      : undefined;
  };
}

/** Entries of the right size without measured values, for a plan. */
export function unmeasuredGram(statistics: readonly Statistic[]): LockedGram[] {
  return statistics.flatMap(({ moments, columns, headWidth, span }) => {
    const digests = ['0'.repeat(64)];
    return moments ? { tensors: [...moments.tensors], columns, headWidth, span, digests } : [];
  });
}
