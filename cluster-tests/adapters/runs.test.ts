/**
 * Goal: every kind of run makes the same files from an adapter as from its merged checkpoint.
 * Method: real daemons and the loopback hub; plain-merge.ts writes the merged checkpoint.
 *
 * @module-tag long
 */

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { resultsOf, streamedPast } from '../download/streamed.ts';
import { readSafetensors, rewriteSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { adapters, copyAdapter, copyModel, published } from './fixtures.ts';
import { writeMerged } from './plain-merge.ts';

const CALIBRATED = ['--calibration', 'default', '--chunks', '18', '--ctx', '16'];
const REFINED = ['--type', 'Q4_K_M,BF16', '--refine', '--process-output', ...CALIBRATED];
const BEST = ['--type', 'Q4_K_M', '--best', '--score-chunks', '1', ...CALIBRATED];
const BASE = join(published, 'qwen35-moe');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let outputs = 0;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('adapter-runs');
  const ends = readFileSync(join(adapters, 'qwen35-embedding/adapter_model.safetensors'));
  copyAdapter('qwen35-lora', at('tuned'), {
    config: { base_model_name_or_path: 'test-org/base-bnb-4bit' },
    tensors: (all) => [...all, ...readSafetensors(ends).tensors],
  });
  writeMerged(at('tuned'), BASE, at('merged'));
  hub = await startHub(
    reshardedRepository(BASE, { name: 'test-org/base', shards: 5 }),
    await directoryRepository(at('tuned'), { name: 'test-org/tuned' }),
  );
  await startDaemon(['up'], { data: at('alone') });
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

async function quantize(source: string, options: readonly string[], data = at('alone')) {
  const out = ['--out', at(`out${outputs++}`), '--name', 'tuned', '--hub-url', hub.url, '--json'];
  const run = startRun(['quantize', source, ...options, ...out], data);
  const done = await run.done;
  return { done, events: run.events, results: resultsOf(run.events) };
}

test('a calibrated run with a local base matches a run on the merged model', async () => {
  const options = ['--type', 'Q4_K_M', ...CALIBRATED];
  const { results } = await quantize(at('tuned'), [...options, '--base', BASE]);
  expect(Object.keys(results)).toContain('imatrix');
  expect(results).toEqual((await quantize(at('merged'), options)).results);
});

test('the error for a missing revision names its config key', async () => {
  const config = { base_model_name_or_path: 'test-org/base', revision: 'unsloth' };
  const adapter = copyAdapter('qwen35-lora', at('pinned'), { config });
  const { stderr } = await runQuantd(['plan', adapter, '--type', 'Q8_0', '--hub-url', hub.url]);
  expect(stderr).toMatch(/key revision of adapter_config.json.* --base test-org\/base\./);
});

test('--adapter-only downloads little of the base', async () => {
  const adapter = copyAdapter('qwen35-lora', at('separate'), {
    config: { base_model_name_or_path: 'test-org/whole' },
  });
  // A small file would arrive whole with its header.
  const [base, weights] = [copyModel('qwen35-moe', at('whole')), 'model.safetensors'];
  const large = {
    name: 'model.visual.large',
    dtype: 'F32',
    shape: [2 ** 23],
    bytes: Buffer.alloc(2 ** 25),
  };
  writeFileSync(
    join(base, weights),
    rewriteSafetensors(readFileSync(join(base, weights)), (all) => [...all, large]),
  );
  hub.serve(await directoryRepository(base, { name: 'test-org/whole' }));
  await mustRunQuantd([
    'convert',
    adapter,
    '--adapter-only',
    '--out',
    at('lora.gguf'),
    '--hub-url',
    hub.url,
  ]);
  expect(hub.served.get(weights)).toBeLessThan(large.bytes.length / 4);
});

test('--best with adapter and base on a hub matches the merged model, streamed or not', async () => {
  const { results } = await quantize(at('merged'), BEST);
  expect(Object.keys(results).join()).toContain('score of');
  const streamed = await quantize('test-org/tuned', [...BEST, '--stream']);
  expect(streamed.events.some(streamedPast(1))).toBe(true);
  expect(streamed.results).toEqual(results);
  expect(JSON.stringify(streamed.events)).not.toContain('LoRA adapters of the original model');
  expect((await quantize('test-org/tuned', BEST)).results).toEqual(results);
});

soakTest(
  'a cluster run with only the base on a hub matches a run on the merged model',
  async () => {
    const limits = ['--threads', '1', '--listen', '127.0.0.1:0'];
    const nas = await startDaemon(['up', '--name', 'nas', '--threads', '0', ...limits.slice(2)], {
      data: at('nas'),
    });
    await startDaemon(['join', nas.token, '--name', 'tower', '--threads', '1'], {
      data: at('tower'),
      environment: { HF_ENDPOINT: hub.url },
    });
    await untilCluster(nas, (view) => connectedNames(view).length === 1, 'whole');
    const { done, results } = await quantize(at('tuned'), REFINED, nas.data);
    expect(done.peers?.find(({ name }) => name === 'tower')?.units).toBeGreaterThan(0);
    expect(results).toEqual((await quantize(at('merged'), REFINED)).results);
  },
);

test('a release records the adapter and its base, and can be verified and reproduced', async () => {
  const run = (...args: string[]) =>
    mustRunQuantd([...args, '--hub-url', hub.url], { data: at('alone') });
  await run(
    'release',
    'test-org/tuned',
    '--type',
    'Q4_K_M',
    '--score-chunks',
    '1',
    ...CALIBRATED,
    '--out',
    at('release'),
  );
  const folder = at('release/tuned-GGUF');
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
  const { lock } = lockFile.parse(JSON.parse(read('quantd.lock.json')));
  expect([lock.source.repository, lock.base?.repository]).toEqual([
    'test-org/tuned',
    'test-org/base',
  ]);
  expect(lock.source.files.map(({ file }) => file)).toEqual([
    'adapter_config.json',
    'adapter_model.safetensors',
  ]);
  expect(read('README.md')).toMatch(/test-org\/tuned.*a LoRA adapter merged into \[test-org\/base/);
  expect(read('REPRODUCE.md')).toContain('--base test-org/base@');
  await run('verify', folder, '--source', at('tuned'));
  await run('reproduce', folder);

  cpSync(at('tuned'), at('other'), { recursive: true });
  const weights = readFileSync(at('other/adapter_model.safetensors'));
  writeFileSync(at('other/adapter_model.safetensors'), weights.fill(0, weights.length - 4));
  const other = ['reproduce', folder, '--source', at('other'), '--hub-url', hub.url];
  expect((await runQuantd(other, { data: at('alone') })).stderr).toContain(
    'adapter_model.safetensors',
  );
});

test('the release of a local adapter is listed under its real base', async () => {
  const args = ['release', at('tuned'), '--type', 'Q8_0', '--no-score', '--out', at('local')];
  await mustRunQuantd([...args, '--hub-url', hub.url], { data: at('alone') });
  const card = readFileSync(at('local/tuned-GGUF/README.md'), 'utf8');
  expect(card).toContain('base_model: test-org/base\nbase_model_relation: finetune');
});

test('score accepts an adapter', async () => {
  const run = (...args: string[]) => mustRunQuantd(args, { data: at('alone') });
  await run('convert', at('merged'), '--type', 'BF16', '--out', at('merged.gguf'));
  const score = async (...source: string[]) => {
    const args = ['score', ...source, at('merged.gguf'), '--chunks', '2', '--ctx', '32', '--json'];
    const scoring = startRun(args, at('alone'));
    await scoring.done;
    return resultsOf(scoring.events);
  };
  const scores = await score(at('tuned'), '--base', BASE);
  expect(scores).toEqual(await score(at('merged')));
  expect(scores).not.toEqual(await score(BASE));
});

test('the commands that only read headers take --base', async () => {
  const source = [at('tuned'), '--base', BASE];
  const options = { data: at('alone') };
  await mustRunQuantd(
    ['plan', ...source, '--type', 'Q4_K_M', '--best', '--out', at('plan')],
    options,
  );
  expect((await mustRunQuantd(['choose', ...source], options)).stdout).toContain('--base');
});

test('the commands that choose suggests use the same hub', async () => {
  const { stdout } = await mustRunQuantd(['choose', at('tuned'), '--hub-url', hub.url]);
  expect(stdout).toMatch(new RegExp(`^make .* --hub-url '?${hub.url}`, 'm'));
});

test('the commands that plan suggests use the same hub', async () => {
  const source = ['test-org/base', '--hub-url', hub.url];
  const { stdout } = await mustRunQuantd(['plan', ...source, '--vram', '12GB', '--best']);
  expect(stdout).toMatch(new RegExp(`^make .* --hub-url '?${hub.url}`, 'm'));
});
