/**
 * Goal: `--best` runs with default options at the widths and vocabulary sizes of real models, and llama.cpp can use its file.
 * Method: two generated layers of each. That takes most of an hour on two cores, so only the soak runs it.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { writeLayers } from '../support/checkpoints/real-shapes.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const TIMEOUT_MS = 2 * 60 * 60 * 1000;

test.for(['gemma-4-26B-A4B-it', 'Qwen3-32B'])(
  'llama.cpp computes finite logits from the --best file of two layers of %s',
  { timeout: TIMEOUT_MS },
  async (model, { skip }) => {
    const why = process.env['QUANTD_SOAK'] === undefined ? 'npm run soak runs it' : whyNoOracle();
    if (why !== undefined) skip(why);
    const scratch = await makeScratch('widths');
    const oracle = openOracle();
    onTestFinished(() => oracle.close().then(scratch.remove));
    const [source, out] = [join(scratch.path, model), join(scratch.path, 'out')];
    await writeLayers(model, source, 2);
    const best = ['--type', 'Q4_K_M', '--best', '--chunks', '4', '--score-chunks', '1'];
    const { stdout } = await mustRunQuantd(['quantize', source, ...best, '--out', out, '--solo'], {
      timeoutMs: TIMEOUT_MS,
    });
    console.log(stdout);
    const file = join(out, `${model}-Q4_K_M_MIXR.gguf`);
    const [positions = []] = await oracle.allLogits(file, [[2, 300, 301, 302, 303, 304]]);
    expect(positions).toHaveLength(6);
    for (const logits of positions) {
      expect(logits.length).toBeGreaterThan(150_000);
      expect(logits.every(Number.isFinite)).toBe(true);
      expect(new Set(logits).size).toBeGreaterThan(1000);
    }
  },
);
