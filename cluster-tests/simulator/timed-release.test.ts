/**
 * Goal: more machines make a large release faster, and none makes it slower.
 * Method: the real schedulers with the shapes of Gemma-4-26B-A4B in six types, each refined too, on machines of 8
 * cores, with fixed CPU times for the stages (timed-release.ts).
 *
 * @module-tag long
 */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { gramBytes, gramOf, unmeasuredGram } from '../../daemon/core/importance/gram.ts';
import { parseCompat } from '../../daemon/core/importance/importance-keys.ts';
import { describeModel, forwardOf } from '../../daemon/core/models/families.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { sourceBytesOf, weightSources } from '../../daemon/core/plan/layer-source.ts';
import { planOutputs } from '../../daemon/core/plan/outputs.ts';
import { planRun } from '../../daemon/core/plan/plan.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import { defaultOptions } from '../../daemon/core/recipe/type-rules.ts';
import { layerCosts } from '../../daemon/core/schedule/layer-costs.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { writePublishedCheckpoint } from '../support/checkpoints/generate.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';
import { type TimedRelease, timeRelease } from './timed-release.ts';

// Q4_K_S stands for a mix.
const TYPES = ['Q3_K_M', 'IQ4_XS', 'Q4_K_S', 'Q4_K_M', 'Q5_K_M', 'Q6_K'];
const CORES = 8;
const LAN_BYTES_PER_SECOND = 110e6;
const WIFI_BYTES_PER_SECOND = 22e6;
const seconds = (processorMinutes: number): number => (60 * processorMinutes) / CORES;

let release: TimedRelease;
beforeAll(async () => {
  const scratch = await makeScratch('timed-release');
  const directory = join(scratch.path, 'checkpoint');
  await writePublishedCheckpoint(directory);
  const source = await openSourceDirectory(directory, { hashFile: async () => new Uint8Array() });
  const { checkpoint } = await openCheckpoint(source);
  await source.close();
  await scratch.remove();
  const model = describeModel(checkpoint, 'gemma');
  const measured = measuredModel(forwardOf(checkpoint), 512, {
    perplexity: true,
    output: false,
    moments: true,
  });
  const wanted = TYPES.flatMap((type) =>
    [false, true].map((refine) => {
      return {
        name: `${type}${refine ? '_R' : ''}`,
        ftype: parseFtype(type),
        options: defaultOptions,
        refine,
      };
    }),
  );
  const options = { allowRequantize: false, keepSplit: false, overrides: [], dryRun: true };
  const outputs = planOutputs(model, 'gemma', wanted, {
    ...options,
    importance: undefined,
    compat: parseCompat(undefined),
  });
  const fileDigests = new Map(checkpoint.files.map(({ file }) => [file, 'not read']));
  const statistics = measured.statistics.flat();
  const sha256 = (bytes: Uint8Array): Uint8Array => hash('sha256', bytes, 'buffer');
  const tensors = new Map(model.tensors.map((tensor) => [tensor.name, tensor]));
  const bytes = measured.layers.map(({ weights }) =>
    sourceBytesOf(weightSources(weights, tensors, fileDigests)),
  );
  release = {
    layers: layerCosts(measured, bytes),
    plan: planRun({
      ...model,
      outputs,
      fileDigests,
      sha256,
      gramOf: gramOf(unmeasuredGram(statistics)),
    }),
    gramBytes: gramBytes(statistics),
    seconds: {
      measure: seconds(72),
      search: seconds(56),
      quantize: seconds(240),
      score: seconds(286),
      hash: 120,
    },
  };
}, 120_000);

test.each(
  sampleEvery(
    [
      ['one machine', [1], LAN_BYTES_PER_SECOND, 84],
      ['four machines', [1, 1, 1, 1], LAN_BYTES_PER_SECOND, 36.5],
      ['eight machines', [1, 1, 1, 1, 1, 1, 1, 1], LAN_BYTES_PER_SECOND, 31.5],
      ['four, of which one is slow', [1, 1, 1, 1 / 3], LAN_BYTES_PER_SECOND, 39],
      ['four over Wi-Fi', [1, 1, 1, 1], WIFI_BYTES_PER_SECOND, 69],
    ],
    2,
    1,
  ),
)(
  '%s: %j at %d bytes a second take at most %d minutes',
  async (_, speeds, bytesPerSecond, most) => {
    const { weightsSent, ...stages } = await timeRelease(release, { speeds, bytesPerSecond });
    const minutes = Object.entries(stages).map(
      ([stage, time]) => `${stage} ${(time / 60).toFixed(1)}`,
    );
    console.log(`${speeds.length} machines, minutes: ${minutes.join(', ')}`);
    expect(stages.all / 60).toBeLessThanOrEqual(most);
    expect(weightsSent).toBeLessThan(release.plan.sourceBytes);
  },
);

test('three slow machines do not hold up one with a graphics card, even over a fast link', async () => {
  const secondsOf = async (speeds: number[]): Promise<number> => {
    const cluster = { speeds, cards: [10], bytesPerSecond: 10 * LAN_BYTES_PER_SECOND };
    return (await timeRelease(release, cluster)).all;
  };
  expect(await secondsOf([1, 1, 1, 1])).toBeLessThanOrEqual(1.03 * (await secondsOf([1])));
});
