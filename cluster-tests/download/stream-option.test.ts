/**
 * Goal: with `--stream`, every kind of run and of model gives the bytes of an ordinary run.
 * Method: fixtures in small shards on the loopback hub, made both ways. The soak sets QUANTD_SOAK, and takes every family.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eightBitNames, models } from '../published/families.ts';
import { root } from '../support/built.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import type { StoredTensor } from '../support/checkpoints/rewrite-safetensors.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf, type RunningCommand, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import {
  directoryRepository,
  type Repository,
  type RepositoryFile,
} from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleCases, soakTest } from '../support/soak.ts';
import {
  firstFragmentBytes,
  resultsOf,
  servedBytes,
  streamedPast,
  tensorFileBytes,
} from './streamed.ts';

const CALIBRATION = ['--calibration', 'default', '--chunks', '18', '--ctx', '16'];
const REFINED = ['--type', 'Q4_K_M', '--refine', '--process-output', ...CALIBRATION];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let repositories = 0;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('stream-option');
  hub = await startHub();
  await Promise.all(['ordinary', 'streamed'].map((way) => startDaemon(['up'], { data: at(way) })));
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

/** Under a new name, so that no earlier test has downloaded it. */
function serve(fixture: string, shards = 6, change?: (tensor: StoredTensor) => void): Repository {
  const name = `test-org/model${repositories++}`;
  const repository = reshardedRepository(join(root, 'fixtures', fixture), { name, shards, change });
  hub.serve(repository);
  return repository;
}

async function quantize(
  way: 'ordinary' | 'streamed',
  { name }: Repository,
  options: readonly string[],
): Promise<RunningCommand> {
  const args = [
    'quantize',
    name,
    '--hub-url',
    hub.url,
    '--out',
    at(`${name}/${way}`),
    '--json',
    ...options,
  ];
  const run = startRun(way === 'streamed' ? [...args, '--stream'] : args, at(way));
  await run.done;
  return run;
}

/** What describes a model is downloaded twice. A dry run downloads nothing else, apart from the fragments that contain it. */
async function countConfirmedBytes(repository: Repository): Promise<number> {
  const before = servedBytes(hub);
  await quantize('streamed', repository, ['--type', 'Q8_0', '--dry-run']);
  return servedBytes(hub) - before - firstFragmentBytes(repository);
}

/** @returns the streamed run, and how often it has downloaded the source */
async function compare(repository: Repository, options: readonly string[]) {
  const ordinary = await quantize('ordinary', repository, options);
  const confirmed = await countConfirmedBytes(repository);
  const before = servedBytes(hub);
  const { events } = await quantize('streamed', repository, options);
  expect(events.some(streamedPast(1))).toBe(true);
  expect(resultsOf(events)).toEqual(resultsOf(ordinary.events));
  const digests = digestsOf(at(`${repository.name}/streamed`));
  expect(digests.size).toBeGreaterThan(0);
  expect(digests).toEqual(digestsOf(at(`${repository.name}/ordinary`)));
  const served = servedBytes(hub) - before - confirmed;
  return { events, downloads: served / tensorFileBytes(repository) };
}

test('plain types need only one download', async () => {
  const { downloads } = await compare(serve('tiny-gemma4', 3), ['--type', 'Q4_K_M,Q8_0']);
  expect(downloads).toBe(1);
});

test('a calibrated model without its MTP layer needs only one download', async () => {
  const { downloads } = await compare(serve('published/glm4-moe'), [...REFINED, '--no-mtp']);
  expect(downloads).toBeLessThanOrEqual(1);
});

soakTest('a split GGUF with a given imatrix needs only one download', async () => {
  const checkpoint = serve('tiny-gemma4', 1);
  await quantize('ordinary', checkpoint, [
    '--type',
    'BF16',
    '--split-max-tensors',
    '40',
    ...CALIBRATION,
  ]);
  const folder = at(`${checkpoint.name}/ordinary`);
  const [part, matrix] = ['-00001-of-', 'imatrix'].map((word) =>
    readdirSync(folder).find((file) => file.includes(word)),
  );
  const repository = await directoryRepository(folder, { name: 'test-org/gguf' });
  hub.serve(repository);
  const name = `${repository.name}/${part}`;
  const parts = repository.files.filter(({ path }) => path !== matrix);
  const options = ['--type', 'IQ4_XS', '--imatrix', `${folder}/${matrix}`];
  const { downloads } = await compare({ ...repository, name, files: parts }, options);
  expect(downloads).toBe(1);
});

test('--like --best needs no search, and so only one download', async () => {
  const repository = serve('tiny-gemma4', 1);
  const { name } = repository;
  await quantize('ordinary', repository, ['--type', 'Q3_K_M', '--name', 'layout']);
  renameSync(at(`${name}/ordinary`), at(`${name}/layout`));
  const like = ['--like', at(`${name}/layout/layout-Q3_K_M.gguf`), '--best'];
  const brief = ['--chunks', '2', '--ctx', '16', '--score-chunks', '1'];
  const { downloads } = await compare(repository, [...like, ...brief]);
  expect(downloads).toBeLessThanOrEqual(1.35);
});

test('mixes of two sizes need two downloads', async () => {
  const options = ['--type', 'Q4_K_M_MIXR,Q5_K_M_MIXR,Q8_0', '--chunks', '4', '--ctx', '16'];
  const { events } = await compare(serve('published/qwen3-moe', 3), options);
  const starts = events.filter(
    (event) => event.type === 'progress' && event.stage === 'stream' && event.bytesDone === 0,
  );
  // Each download reports its start twice: before and after it has counted what is done already.
  expect(starts.length / 2).toBe(2);
});

// Shared keys and inputs for each layer; a table of n-grams and an MTP layer; a vision encoder.
const unusual = ['tiny-gemma4-e', 'published/qwen4-exp', 'published/gemma4-moe-vision'];
const all = [...models.map(({ name }) => name), ...eightBitNames].map(
  (name) => `published/${name}`,
);
test.each(sampleCases([...new Set([...unusual, ...all])], unusual.slice(0, 2)))(
  '%s is refined with scaled channels in one download',
  async (name) => {
    const output = 'name = "scaled"\nftype = "Q4_K_M"\nscale = true\nrefine = true';
    writeFileSync(at('scaled.toml'), `recipe = 6\n[[output]]\n${output}\n`);
    const scaled = ['--recipe', at('scaled.toml'), '--process-output', ...CALIBRATION];
    const options = name.endsWith('vision') ? [...scaled, '--mmproj', 'F16'] : scaled;
    const { downloads } = await compare(serve(name), options);
    expect(downloads).toBeLessThanOrEqual(1);
  },
);

const WIDE = {
  name: 'wide',
  seed: 3,
  dtype: 'BF16',
  shards: 3,
  vocabulary: 512,
  hidden: 64,
  layers: 'SF',
  heads: 2,
  kvHeads: 1,
  globalKvHeads: 1,
  headDim: 32,
  globalHeadDim: 64,
  keysAreValues: true,
  dense: 64,
} as const;

soakTest('the Gram matrices of a layer may be larger than the offered memory', async () => {
  // 16 triangles of 1536 columns take 72 MiB.
  await writeRepeatedCheckpoint(at('wide'), {
    ...WIDE,
    experts: { count: 16, used: 2, width: 1536, form: 'single' },
  });
  const repository = await directoryRepository(at('wide'), { name: 'test-org/wide' });
  hub.serve(repository);
  const options = ['--type', 'Q4_0_R', ...CALIBRATION];
  await quantize('ordinary', repository, options);
  const { data } = await startDaemon(['up', '--ram', '64MiB'], { data: at('small') });
  const args = ['quantize', repository.name, '--hub-url', hub.url, '--out', at('paged'), '--json'];
  await expect(startRun([...args, ...options], data).done).rejects.toThrow('QD-5301');
  await startRun([...args, ...options, '--stream'], data).done;
  expect(digestsOf(at('paged'))).toEqual(digestsOf(at(`${repository.name}/ordinary`)));
});

soakTest(
  'a cluster calibrates layers whose Gram matrices are as large as those of an 8B',
  async () => {
    // Three triangles of 7168 columns take 294 MiB, which one machine would page.
    await writeRepeatedCheckpoint(at('large-gram'), { ...WIDE, dense: 3 * 7168 });
    const repository = await directoryRepository(at('large-gram'), { name: 'test-org/large-gram' });
    hub.serve(repository);
    const options = [
      '--type',
      'Q4_0_R',
      '--calibration',
      'default',
      '--chunks',
      '18',
      '--ctx',
      '128',
    ];
    const alone = await quantize('streamed', repository, options);
    const up = ['up', '--listen', '127.0.0.1:0', '--threads', '1'];
    const nas = await startDaemon(up, { data: at('nas') });
    await startDaemon(['join', nas.token, '--name', 'tower', '--threads', '1'], {
      data: at('tower'),
    });
    await untilCluster(nas, (view) => connectedNames(view).length === 1, 'whole');
    const args = [
      'quantize',
      repository.name,
      '--hub-url',
      hub.url,
      '--out',
      at('shared'),
      '--json',
    ];
    const run = startRun([...args, ...options, '--stream'], nas.data);
    await run.done;
    const peers = run.events.flatMap((event) => (event.type === 'measured' ? event.peers : []));
    expect(peers.find(({ name }) => name === 'tower')?.sumsBytes).toBeGreaterThan(2 ** 28);
    expect(resultsOf(run.events)).toEqual(resultsOf(alone.events));
  },
);

function serveOverflowing(): Repository {
  return serve('tiny-gemma4', 3, ({ name, bytes, shape: [rows = 1] }) => {
    const row = bytes.length / rows;
    // The largest BF16, for a token that a few chunks have.
    if (name.endsWith('embed_tokens.weight')) bytes.fill(0x7f, 400 * row, 401 * row);
  });
}

const OVERFLOWING = ['--type', 'Q4_K_M_R', '--token-embedding-type', 'BF16', ...CALIBRATION];

soakTest('chunks that overflow are left out', async () => {
  const { events } = await compare(serveOverflowing(), OVERFLOWING);
  expect(JSON.stringify(events)).toContain('the calibration starts again');
});

soakTest('a run that has left out chunks resumes after its sums are lost', async () => {
  const { name } = serveOverflowing();
  const data = at('lost-sums');
  const args = [
    'quantize',
    name,
    '--hub-url',
    hub.url,
    '--out',
    at(name),
    '--json',
    ...OVERFLOWING,
  ];
  const daemon = await startDaemon(['up', '--threads', '1'], { data });
  await startRun(args, data).until(
    (event) => event.type === 'progress' && event.stage === 'quantize' && event.bytesDone > 0,
  );
  await daemon.kill();
  // As after a corrupt download. Only folders with sums or Gram matrices have several files.
  const measurements = join(data, 'measurements');
  const folders = readdirSync(measurements).map((id) => join(measurements, id));
  const sums = folders.filter((folder) => readdirSync(folder).length > 1);
  expect(sums).not.toEqual([]);
  for (const folder of sums) rmSync(folder, { recursive: true });

  await startDaemon(['up'], { data });
  const resumed = startRun(args, data);
  await resumed.done;
  expect(resumed.events.find((event) => event.type === 'imatrix')?.chunks).toBeLessThan(18);
});

test('a wrong shard, a failed download and a damaged block each stop the run; the same command finishes it', async () => {
  const repository = serve('tiny-gemma4', 3);
  const files = repository.files.map((file): RepositoryFile => {
    const read: RepositoryFile['read'] = async (offset, bytes) =>
      Uint8Array.from(await file.read(offset, bytes), (byte, at) =>
        offset + at === file.bytes - 9 ? byte ^ 1 : byte,
      );
    return file.path.startsWith('model-00003') ? { ...file, read } : file;
  });
  hub.serve({ ...repository, files });
  await expect(quantize('streamed', repository, REFINED)).rejects.toThrow('QD-2514');
  const out = at(`${repository.name}/streamed`);
  expect(digestsOf(out).size).toBe(0);
  // The blocks of a wrong download no longer count, so damage to them would go unnoticed.
  rmSync(out, { recursive: true });
  hub.serve(repository);
  const trouble = { kind: 'wrong-range', by: 10 } as const;
  hub.rule({ at: 'storage', path: 'model-00003', sparesHeader: true, times: 99, trouble });
  await expect(quantize('streamed', repository, REFINED)).rejects.toThrow('QD-25');
  hub.calm();
  for (const part of readdirSync(out).filter((file) => file.endsWith('.part'))) {
    const bytes = readFileSync(join(out, part));
    const block = bytes.findLastIndex((byte) => byte !== 0);
    writeFileSync(join(out, part), bytes.fill(0, block, block + 1));
  }
  await expect(quantize('streamed', repository, REFINED)).rejects.toThrow('QD-6007');
  await compare(repository, REFINED);
});
