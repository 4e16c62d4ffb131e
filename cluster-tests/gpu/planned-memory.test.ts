/**
 * Goal: every layer of the largest models runs on a card with 8 GB, of which one stays free.
 * Method: the card's own plan for the layers of the calibration and of the score, at the published shapes.
 *
 * @module-tag long
 */

import { expect, onTestFinished, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { forwardOf } from '../../daemon/core/models/families.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { scoredModel } from '../../daemon/core/score/passes.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { openKernels } from '../forward/native-model.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch } from '../support/quantd.ts';

const BUDGET_BYTES = 7e9;
// The desktop and the driver take some more.
const BUSY_BUDGET_BYTES = 5e9;
const POSITIONS = 512;

test.each([
  'gemma-4-26B-A4B-it',
  'Llama-3.1-70B',
  'Qwen3.8-Flash-Next',
  'Qwen3-Coder-480B-A35B-Instruct',
  'Kimi-K2-Instruct',
])('every layer of %s is planned within 7 GB', async (name) => {
  const scratch = await makeScratch('gpu');
  onTestFinished(scratch.remove);
  await writeSparseModel(name, scratch.path, 'headers');
  const hashFile = async () => new Uint8Array(32);
  const source = await openSourceDirectory(scratch.path, { hashFile });
  const { checkpoint } = await openCheckpoint(source, new AbortController().signal);
  await source.close();
  const forward = forwardOf(checkpoint);
  const all = { perplexity: true, output: true, moments: true, signed: true } as const;
  const layers = [
    ...measuredModel(forward, POSITIONS, all).layers,
    ...scoredModel(forward, { positions: POSITIONS, firstScored: 32 }, forward).layers,
  ];
  const kernels = openKernels();
  onTestFinished(() => kernels.close());
  for (const budgetBytes of [BUDGET_BYTES, BUSY_BUDGET_BYTES]) {
    for (const [index, layer] of layers.entries()) {
      const plan = kernels.planOnGpu(layer, { chunks: 64, positions: POSITIONS, budgetBytes });
      expect(plan?.bytes, `layer ${index}`).toBeLessThanOrEqual(budgetBytes);
    }
  }
});
