/**
 * Goal: batching changes neither the score of a choice nor a generated answer.
 * Method: libllama runs a small model in batches, and each text alone from an empty cache.
 */

import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { whyNoOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { createGenerationContext, generateAnswers } from './generate.ts';
import { argmax, type ContextOptions, type LanguageModel } from './language-model.ts';
import { MULTIPLE_CHOICE_CONTEXT, scoreContinuations } from './multiple-choice.ts';

interface PredictingModel extends LanguageModel {
  /** A row of log probabilities for each token from `first` on. */
  predict(tokens: Int32Array, first: number): Float32Array;
}

interface BenchLlama {
  openModel(file: string, threads: number, context: ContextOptions): PredictingModel;
}

describe.skipIf(whyNoOracle() !== undefined)('batches in libllama', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let file: string;
  beforeAll(async () => {
    scratch = await makeScratch('batching');
    file = join(scratch.path, 'model.gguf');
    const source = join(root, 'fixtures/published/qwen3');
    await mustRunQuantd(['quantize', source, '--type', 'F32', '--out', file]);
  });
  afterAll(() => scratch.remove());

  async function openModel(context: ContextOptions): Promise<PredictingModel> {
    const script = pathToFileURL(join(root, 'scripts/bench/bench-llama.mjs'));
    const bench: BenchLlama = await import(script.href);
    const model = bench.openModel(file, 1, context);
    onTestFinished(() => model.close());
    return model;
  }

  test('a prefix tree gives each continuation its own log probability', async () => {
    const model = await openModel(MULTIPLE_CHOICE_CONTEXT);
    const texts = [
      'Which is wet? the sea',
      'Which is wet? the sea bed',
      'Which is wet? the sun',
      'Which is hot? the sun',
      'Name a tree. an oak',
    ];
    const continuations = texts.map((text) => ({ tokens: model.tokenize(text), first: 4 }));
    const expected = continuations.map(({ tokens, first }) => {
      const scored = [...tokens.subarray(first)];
      const rows = model.predict(tokens.subarray(0, -1), first - 1);
      const width = rows.length / scored.length;
      const sum = scored.reduce((total, token, at) => total + (rows[at * width + token] ?? 0), 0);
      return expect.closeTo(sum / scored.length, 2);
    });
    expect(scoreContinuations(model, continuations)).toEqual(expected);
  });

  test('answers survive the reuse and the compaction of sequences', async () => {
    const single = await openModel(createGenerationContext(1));
    // The model's weights are random, so it would hardly ever choose its own end token.
    const isEnd = (token: number): boolean => token % 5 === 0;
    const model = { ...(await openModel(createGenerationContext(4))), isEnd };
    const requests = Array.from({ length: 10 }, (_, at) => ({
      messages: [{ role: 'user', content: `What is ${7 ** at} plus one?` } as const],
    }));
    const answers = [...generateAnswers(model, requests, ({ length }) => length === 12)];
    expect(new Set(answers.map(({ request }) => request))).toEqual(new Set(requests));
    expect(new Set(answers.map(({ tokens }) => tokens.length)).size).toBeGreaterThan(2);
    for (const { prompt, tokens } of answers) {
      for (const [at, token] of tokens.entries()) {
        const text = Int32Array.of(...prompt, ...tokens.slice(0, at));
        const row = single.predict(text, text.length - 1);
        // Rounding depends on the batch, and can break a near tie either way.
        expect(row[token]).toBeCloseTo(row[argmax(row)] ?? 0, 2);
      }
    }
  });
});
