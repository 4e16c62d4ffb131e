import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ForwardAddon } from '../../daemon/adapters/native/forward.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { compareEndToEnd, type EndToEndFigures } from '../reference/against-llama.ts';
import {
  logitLimits,
  type MatrixLimits,
  type Mode,
  matrixExcesses,
  matrixLimits,
} from '../reference/limits.ts';
import { inF32, withPrecision } from '../reference/mutations.ts';
import { sampleEvery } from '../support/soak.ts';
import {
  type Checkpoints,
  changedNames,
  drawChunks,
  endToEndNames,
  openCheckpoints,
  publishedNames,
} from './checkpoints.ts';
import { llamaForward } from './llama-forward.ts';
import { type NativeModel, openKernels, openNative } from './native-model.ts';
import { observeNative } from './native-run.ts';

/** One of each family; the rest are long. */
const first = ['tiny-gemma4', 'published/llama3'];
const others = [...sampleEvery(endToEndNames, 4, 1), ...publishedNames, ...changedNames].filter(
  (name) => !first.includes(name),
);
/** Longer than the longest window of the generated checkpoints, which is 40. */
const TOKENS = 44;
/** Queries of some grow with their position, first at 64; DeepSeek V4 summarizes blocks of 128. */
const LONG_TOKENS = 140;
function tokensOf(name: string): number {
  return /ministral|yarn|deepseek4/.test(name) ? LONG_TOKENS : TOKENS;
}
/** Where there are experts, enough in I16 that a token with others is one of many. */
const CHUNKS = { F32: { dense: 1, experts: 1 }, I16: { dense: 4, experts: 16 } } as const;

/** These limit the whole matrix in I16, with the tokens that got other experts. */
const withFlips: MatrixLimits = { experts: 5e-2, others: 1.5e-2, counts: 1e-2 };

describe.skipIf(whyNoOracle() !== undefined)('the whole model against llama.cpp', () => {
  let checkpoints: Checkpoints;
  let kernels: ForwardAddon;
  beforeAll(async () => {
    checkpoints = await openCheckpoints();
    kernels = openKernels();
  });
  afterAll(async () => {
    kernels.close();
    await checkpoints.close();
  });

  const open = async (name: string, mode: Mode): Promise<NativeModel> => {
    if (mode === 'I16')
      return withPrecision(await openNative(kernels, await checkpoints.checkpoint(name)), mode);
    const directory = await checkpoints.unpacked(name);
    return inF32(await openNative(kernels, directory, [await checkpoints.f32Checkpoint(name)]));
  };

  const compare = async (name: string, mode: Mode): Promise<Compared> => {
    const model = await open(name, mode);
    const hasExperts = model.forward.layers.some(({ operations }) =>
      operations.some(({ kind }) => kind === 'experts'),
    );
    const kind = hasExperts ? 'experts' : 'dense';
    const tokens = tokensOf(name);
    const drawn = { count: CHUNKS[mode][kind], tokens, seed: 7 };
    const chunks = drawChunks(model.forward.vocabulary, drawn);
    const gguf = await checkpoints.f32Gguf(name);
    const want = { statistics: true, routing: true, logits: true };
    const theirs = await llamaForward({ gguf, chunks, want });
    const ours = await observeNative(model, chunks);
    const limit = logitLimits[mode];
    const found = compareEndToEnd(model.forward, ours, theirs, limit);
    const all = chunks.length * tokens;
    console.log(`${name}, ${mode}: ${inWords(found, all)}`);
    return { found, limit, all };
  };

  // Goal: all of it together is llama.cpp's. Method: logits up to the first token of a chunk that got
  // other experts, because that moves all that follow; the whole matrix with those tokens in it.
  const title = '%s gives matching logits and imatrix';
  const isTheirs = async (name: string): Promise<void> => {
    const [a, b] = await Promise.all([compare(name, 'F32'), compare(name, 'I16')]);
    for (const { found, limit } of [a, b]) {
      expect(found.logits).toBeLessThanOrEqual(limit);
      expect(found.wrongArgmax).toBe(0);
    }
    // Else there would be little to compare.
    expect(a.found.tokens).toBeGreaterThan(a.all / 8);
    expect(b.found.tokens).toBeGreaterThan(b.all / 4);
    if (a.found.flips.length === 0) expect(matrixExcesses(a.found, matrixLimits.F32)).toEqual([]);
    const limits = b.found.flips.length === 0 ? matrixLimits.I16 : withFlips;
    expect(matrixExcesses(b.found, limits)).toEqual([]);
  };
  test.each(first)(title, isTheirs);
  test.each(others)(title, { tags: 'long' }, isTheirs);
});

interface Compared {
  readonly found: EndToEndFigures;
  /** Of logits. */
  readonly limit: number;
  /** Tokens, those after other experts too. */
  readonly all: number;
}

function inWords(found: EndToEndFigures, all: number): string {
  const { tokens, flips } = found;
  const far = (['logits', 'experts', 'others', 'counts'] as const).map(
    (key) => `${key} ${found[key].toExponential(1)}`,
  );
  return `${far.join(', ')}; ${tokens} of ${all} tokens, ${flips.length} routings differ`;
}
