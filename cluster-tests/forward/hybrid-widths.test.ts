/**
 * Goal: `--best` runs on convolutional and Mamba-2 layers of published width, and llama.cpp can use its file.
 * Method: a few generated layers with a small vocabulary. Each takes minutes, so only the soak runs them.
 */

import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { writeEnlarged } from './family-layers.ts';

const TIMEOUT_MS = 30 * 60 * 1000;
const BEST = ['--type', 'Q4_K_M', '--best', '--chunks', '4', '--score-chunks', '1', '--solo'];

for (const model of ['lfm2', 'nemotron3'] as const) {
  soakTest(
    `llama.cpp computes finite logits from the --best file of wide ${model} layers`,
    async ({ skip }) => {
      const why = whyNoOracle();
      if (why !== undefined) skip(why);
      const scratch = await makeScratch('widths');
      const oracle = openOracle();
      onTestFinished(() => oracle.close().then(scratch.remove));
      const source = await writeEnlarged(model, scratch.path);
      const out = join(scratch.path, 'out');
      const command = ['quantize', source, ...BEST, '--out', out];
      console.log((await mustRunQuantd(command, { timeoutMs: TIMEOUT_MS })).stdout);
      const file = join(out, `${model}-Q4_K_M_MIXR.gguf`);
      const [positions = []] = await oracle.allLogits(file, [[1, 300, 301, 302, 303, 304]]);
      expect(positions).toHaveLength(6);
      for (const logits of positions) {
        expect(logits.every(Number.isFinite)).toBe(true);
        expect(new Set(logits).size).toBeGreaterThan(300);
      }
    },
    TIMEOUT_MS,
  );
}
