/**
 * Goal: a graphics card gives the CPU's files and scores for a published model too.
 * Method: `--best` with a short calibration on the emulated card, which is twenty times slower than the CPU.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { describe, expect, onTestFinished } from 'vitest';
import { listScores, readFiles } from '../gpu-faults/commands.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { soakTest } from '../support/soak.ts';
import { expectAllOnCard, isWithoutEmulator, withEmulatedCard } from './emulated-card.ts';

const TITLE = 'a published model on a card';
const MINUTES_MAX = 90;
// Less than the model takes. The card must hold one job of the embeddings, which has four million weights.
const MEMORY_BYTES = 160 << 20;

describe.skipIf(isWithoutEmulator(TITLE) || (await isWithoutRealModel(TITLE)))(TITLE, () => {
  const timeoutMs = MINUTES_MAX * 60_000;
  soakTest(
    '--best gives the bytes of the CPU',
    async () => {
      const scratch = await makeScratch('gpu');
      onTestFinished(scratch.remove);
      const environment = withEmulatedCard({ memory: MEMORY_BYTES }, { patienceMs: timeoutMs });
      const makeBest = async (gpu: string) => {
        const out = join(scratch.path, gpu);
        const short = ['--ctx', '128', '--chunks', '2', '--score-chunks', '1'];
        const best = ['--best', '--type', 'Q4_K_M', ...short, '--gpu', gpu, '--out', out, '--json'];
        const run = await mustRunQuantd(['quantize', REAL_MODEL, ...best], {
          environment,
          timeoutMs,
        });
        return { run, results: { files: readFiles(out), scores: listScores(run) } };
      };
      const onCpu = await makeBest('off');
      const onCard = await makeBest('on');
      expect(onCard.results).toEqual(onCpu.results);
      expectAllOnCard(onCard.run);
    },
    timeoutMs,
  );
});
