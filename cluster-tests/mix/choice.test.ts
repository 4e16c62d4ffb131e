/** Goal: what the search decides without measuring: safe types, small and split files, giant columns. */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Importance } from '../../daemon/core/importance/importance.ts';
import { ErrorSums, weighingOf } from '../../daemon/core/mix/errors.ts';
import { unmeasuredMix } from '../../daemon/core/mix/finalists.ts';
import { bitsOf, bytesOf, type Mixing, targetsOf } from '../../daemon/core/mix/targets.ts';
import { forwardOf } from '../../daemon/core/models/families.ts';
import { type OutputOptions, planOutputs } from '../../daemon/core/plan/outputs.ts';
import { optionsOf } from '../../daemon/roles/inputs/output-options.ts';
import { quantizeRequest } from '../../proto/requests/requests.ts';
import { openModel } from '../score/open-model.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const RARE = 'blk.1.ffn_gate_up_exps.weight';
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let opened: Awaited<ReturnType<typeof openModel>>;

beforeAll(async () => {
  scratch = await makeScratch('choice');
  const path = join(scratch.path, 'm.gguf');
  await mustRunQuantd(['convert', 'fixtures/tiny-gemma4', '--type', 'BF16', '--out', path]);
  opened = await openModel(path);
});
afterAll(() => scratch.remove());

/** One expert of RARE has seen three tokens. */
function mixingOf(parts?: OutputOptions['parts']): Mixing {
  const { model, checkpoint } = opened;
  const entryOf = (name: string) => ({
    weights: new Float32Array(),
    digests: [],
    tokensMin: name === RARE ? 3 : 900,
  });
  const importance: Importance = {
    ...{
      file: 'm',
      given: 'm',
      entries: 1,
      dataset: undefined,
      chunks: 1,
      notices: [],
      misfits: new Map(),
    },
    tensors: new Map(model.tensors.map(({ name }) => [name, entryOf(name)])),
  };
  const request = quantizeRequest.parse({ kind: 'quantize', source: 'm', out: '.', dryRun: true });
  const options = { ...optionsOf(request), importance, parts };
  const plan: Mixing['plan'] = (output) => planOutputs(model, 'm', [output], options);
  return { model, forward: forwardOf(checkpoint), importance, plan };
}

test.each([
  ['Q5_K_M', 'IQ4_XS', 'Q2_K'],
  ['Q3_K_M', 'Q3_K', 'Q2_K'],
  ['Q2_K', 'Q2_K', 'IQ2_XXS'],
] as const)(
  'at the size of %s experts that were hardly seen keep %s, others may get %s',
  (type, safe, least) => {
    const [target] = targetsOf([{ type }], mixingOf());
    const smallestOf = (name: string) =>
      target?.free.find(({ tensor }) => tensor.name === name)?.types[0] ?? 'F32';
    expect(bitsOf(smallestOf(RARE))).toBe(bitsOf(safe));
    expect(smallestOf('blk.2.ffn_gate_up_exps.weight')).toBe(least);
  },
);

test.each([undefined, { limit: { of: 'bytes', most: 400_000 }, above: 0 } as const])(
  'every size is met, with parts of %j',
  (parts) => {
    const mixing = mixingOf(parts);
    for (let bytes = 2_500_000; bytes < 5_300_000; bytes += 233_333) {
      const sizes = targetsOf([{ bytes }], mixing).map((target) =>
        bytesOf(mixing.plan(unmeasuredMix(target, mixing))),
      );
      expect(sizes[0]).toBeLessThanOrEqual(bytes);
      expect(sizes[0]).toBeGreaterThanOrEqual(0.995 * bytes);
    }
  },
);

test('an exact giant column does not hide the error of the others', () => {
  const importance = new Float32Array(256).fill(1).fill(1e9, 0, 1);
  const sums = new ErrorSums();
  const rows = new Float32Array(256).fill(1);
  sums.add(
    rows,
    rows.map((_, column) => (column === 0 ? 1 : 1.5)),
    weighingOf(importance, 256),
  );
  expect(sums.error).toBeCloseTo((0.25 * 255) / (255 + 64) / 2, 5);
});
