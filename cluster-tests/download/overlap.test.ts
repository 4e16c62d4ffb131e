/**
 * Goal: a machine computes while it downloads, and gets the bytes of a run that has its whole source from the start.
 * Method: the loopback hub holds back the last shard until the run has stored results.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import { Deferred } from '../../daemon/util/deferred.ts';
import { DIGEST_BYTES } from '../../proto/peer/peer-messages.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import type { StoredTensor } from '../support/checkpoints/rewrite-safetensors.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';
import { type RunningCommand, startRun } from '../support/cluster-run.ts';
import { allocatedBytes } from '../support/disk-use.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import type { Repository, RepositoryFile } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';
import { resultsOf } from './streamed.ts';

// The first MiB of a shard comes with its header, so each must be larger.
const HEADER_BYTES = 2 ** 20;
const SPEC: CheckpointSpec = {
  name: 'overlap',
  seed: 5,
  dtype: 'BF16',
  shards: 1,
  vocabulary: 512,
  hidden: 256,
  layers: 'SFSF',
  heads: 4,
  kvHeads: 2,
  globalKvHeads: 1,
  headDim: 64,
  globalHeadDim: 64,
  keysAreValues: true,
  dense: 512,
};
// The bytes follow 11 other tokens, and only a few chunks have this one.
const RARE_TOKEN = 11 + ':'.charCodeAt(0);
const PLAIN = ['--type', 'Q4_K_M'];
const CALIBRATED = [...PLAIN, '--calibration', 'default', '--chunks', '18', '--ctx', '16'];
const BEST = [...CALIBRATED, '--best', '--score-chunks', '1'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let repositories = 0;

beforeAll(async () => {
  scratch = await makeScratch('overlap');
  hub = await startHub();
  await writeRepeatedCheckpoint(join(scratch.path, 'source'), SPEC);
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

function makeRepository(change?: (tensor: StoredTensor) => void): Repository {
  const name = `test-org/model${repositories++}`;
  return reshardedRepository(join(scratch.path, 'source'), { name, shards: 3, change });
}

function quantize({ name }: Repository, folder: string, options: string[]): RunningCommand {
  const args = ['quantize', name, '--hub-url', hub.url, '--out', join(folder, 'out'), '--json'];
  return startRun([...args, ...options], join(folder, 'data'));
}

function readFiles(folder: string): { name: string; bytes: Buffer }[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => ({ name, bytes: readFileSync(join(parentPath, name)) }));
}

/** Whether a pass has stored its boundary after two layers or more, or an output has blocks far behind its header. */
function hasResults(folder: string): boolean {
  const stored = readFiles(join(folder, 'data/measurements'));
  const outputs = readFiles(join(folder, 'out')).filter(({ name }) => name.endsWith('.part'));
  return (
    stored.some(({ bytes }) => bytes.length === 33 && Number(bytes.toString('utf8', 32)) >= 2) ||
    outputs.some(({ bytes }) => bytes.subarray(bytes.length / 4).some((byte) => byte !== 0))
  );
}

/** Starts a run whose last shard waits for `send`, which may change its bytes. */
function startHeldBack(repository: Repository, options: string[]) {
  const gate = new Deferred<(bytes: Uint8Array) => Uint8Array>();
  const files = repository.files.map((file): RepositoryFile => {
    const read: RepositoryFile['read'] = async (offset, length) => {
      const bytes = await file.read(offset, length);
      return offset < HEADER_BYTES ? bytes : (await gate.promise)(bytes);
    };
    return file.path.startsWith('model-00003') ? { ...file, read } : file;
  });
  hub.serve({ ...repository, files });
  const folder = join(scratch.path, repository.name, 'overlapped');
  return {
    folder,
    run: quantize(repository, folder, options),
    untilResults: () =>
      vi.waitFor(() => expect(hasResults(folder)).toBe(true), { timeout: 90_000, interval: 200 }),
    send: (change = (bytes: Uint8Array) => bytes) => gate.resolve(change),
  };
}

async function expectOrdinaryResults(run: RunningCommand, from: Repository, options: string[]) {
  await run.done;
  const folder = join(scratch.path, from.name, 'ordinary');
  // This leaves the source in the cache.
  await quantize(from, folder, ['--type', 'BF16', '--keep-source']).done;
  const ordinary = quantize(from, folder, options);
  await ordinary.done;
  expect(stagesOf(ordinary)).not.toContain('fetch');
  expect(resultsOf(run.events)).toEqual(resultsOf(ordinary.events));
}

function stagesOf({ events }: RunningCommand): string[] {
  const stages = events.flatMap((event) => (event.type === 'progress' ? event.stage : []));
  return stages.filter((stage, at) => stage !== stages[at - 1]);
}

test.each(
  sampleEvery<[string, string[]]>(
    [
      ['quantizes', PLAIN],
      ['calibrates', [...CALIBRATED, '--refine']],
      ['probes for a mix', [...CALIBRATED, '--size', 'Q5_K_M']],
      ['probes for --best', BEST],
    ],
    3,
  ),
)('%s before the last shard has arrived', async (_, options) => {
  const repository = makeRepository();
  const { folder, run, untilResults, send } = startHeldBack(repository, options);
  await untilResults();
  send();
  await expectOrdinaryResults(run, repository, options);
  expect(stagesOf(run).filter((stage) => stage === 'fetch')).toHaveLength(1);
  expect(readFiles(join(folder, 'data/measurements')).map(({ name }) => name)).toEqual([]);
});

soakTest('the plan has space for the activations that wait for a shard', async () => {
  const repository = makeRepository();
  const options = [...PLAIN, '--calibration', 'default', '--chunks', '64', '--ctx', '128'];
  const { folder, run, untilResults, send } = startHeldBack(repository, options);
  await untilResults();
  // The activations before the window are deleted just after its boundary is stored.
  const chunkBytes = 128 * SPEC.hidden * Float32Array.BYTES_PER_ELEMENT + DIGEST_BYTES;
  const countChunks = (): number =>
    readFiles(join(folder, 'data/measurements')).filter(({ bytes }) => bytes.length === chunkBytes)
      .length;
  await vi.waitFor(() => expect(countChunks()).toBe(64), { timeout: 90_000, interval: 200 });
  const usedBytes = allocatedBytes(folder);
  send();
  await run.done;
  const plan = quantize(repository, `${folder}-plan`, [...options, '--dry-run']);
  await plan.done;
  const estimate = plan.events.find((event) => event.type === 'estimate');
  expect(estimate?.peers[0]?.diskBytes).toBeGreaterThan(usedBytes);
});

test('resumes a calibration that was killed during the download', async () => {
  const repository = makeRepository();
  const { folder, run, untilResults, send } = startHeldBack(repository, CALIBRATED);
  await untilResults();
  const { pid } = await new Client(join(folder, 'data/api.sock')).status();
  process.kill(pid, 'SIGKILL');
  await expect(run.done).rejects.toThrow();
  send();
  await expectOrdinaryResults(quantize(repository, folder, CALIBRATED), repository, CALIBRATED);
});

test('a corrupt last shard stops the run, and the same command finishes it', async () => {
  const repository = makeRepository();
  const { folder, run, untilResults, send } = startHeldBack(repository, PLAIN);
  await untilResults();
  send((bytes) => Uint8Array.from(bytes, (byte) => byte ^ 1));
  await expect(run.done).rejects.toThrow('QD-2514');
  expect(readdirSync(join(folder, 'out')).filter((file) => file.endsWith('.gguf'))).toEqual([]);
  hub.serve(repository);
  await expectOrdinaryResults(quantize(repository, folder, PLAIN), repository, PLAIN);
});

soakTest('leaves out a chunk that overflows during the download', async () => {
  const repository = makeRepository(({ name, bytes, shape: [rows = 1] }) => {
    const row = bytes.length / rows;
    // The largest BF16.
    if (name.endsWith('embed_tokens.weight'))
      bytes.fill(0x7f, RARE_TOKEN * row, (RARE_TOKEN + 1) * row);
  });
  const options = [...CALIBRATED, '--token-embedding-type', 'BF16'];
  const { run, send } = startHeldBack(repository, options);
  await run.until((event) => event.type === 'notice' && event.text.includes('starts again'));
  send();
  await expectOrdinaryResults(run, repository, options);
});
