/**
 * Goal: one flipped bit in any kind of read reaches no result.
 * Method: the loopback hub flips a seeded bit once. The command is then repeated, or run on a correct local copy into the
 * same folder, and its files are compared with those of an undisturbed run.
 *
 * @module-tag long
 */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { generateCheckpoint } from '../support/checkpoints/generate.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository, type Repository } from '../support/hub/repository.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { writeRepository } from './streamed.ts';

const MIB = 1 << 20;
const NAME = 'test-org/model';
const WEIGHTS = 'model.safetensors';
const PLAIN = ['--type', 'Q8_0'];
const TEXT = ['--chunks', '2', '--ctx', '16'];
const best = (type: string) => ['--type', type, '--best', '--no-score', ...TEXT];
const random = seededRandom(Number(process.env['QUANTD_TEST_SEED'] ?? 1));

// Layers 2 to 9 follow 10 and 11 in the file, so a stream uses them before the hash reaches them.
const generated = generateCheckpoint({
  name: 'model',
  seed: 5,
  dtype: 'F32',
  shards: 1,
  vocabulary: 512,
  hidden: 64,
  layers: 'SSSSSF'.repeat(2),
  heads: 2,
  kvHeads: 1,
  globalKvHeads: 1,
  headDim: 32,
  globalHeadDim: 64,
  keysAreValues: true,
  dense: 32,
  experts: { count: 4, used: 2, width: 256, form: 'stacked' },
});

interface Read {
  readonly offset: number;
  readonly bytes: number;
}

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let repository: Repository;
let folders = 0;
const at = (...names: string[]): string => join(scratch.path, ...names);
const newFolder = (): string => at(String(folders++));
const expected = new Map<string, ReadonlyMap<string, string>>();

beforeAll(async () => {
  scratch = await makeScratch('wrong-bytes');
  repository = await virtualRepository(NAME, generated, LAYOUTS['one-file']);
  hub = await startHub(repository);
  await writeRepository(repository, at('model'));
});
afterEach(() => endDaemons());
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

/** @param choose returns the offset in the file at which a read gets its wrong bit, if this is the read */
function flipOnce(choose: (read: Read) => number | undefined, served = repository) {
  const flip = { hasHappened: false };
  const files = served.files.map((file) => ({
    ...file,
    read: async (offset: number, bytes: number) => {
      const data = await file.read(offset, bytes);
      const isWeights = /\.(safetensors|gguf)$/.test(file.path);
      const place = isWeights && !flip.hasHappened ? choose({ offset, bytes }) : undefined;
      if (place === undefined || place < offset || place >= offset + bytes) return data;
      flip.hasHappened = true;
      const copy = Uint8Array.from(data);
      copy[place - offset] = (copy[place - offset] ?? 0) ^ 1;
      return copy;
    },
  }));
  hub.serve({ ...served, files });
  return flip;
}

/** The offset of the high byte of a seeded weight: a flip there makes it four times as large or small. */
function findWeight(layer: number): number {
  const file = readFileSync(at('model', WEIGHTS));
  const start = 8 + file.readUInt32LE(0);
  const header: Record<string, { data_offsets?: number[] }> = JSON.parse(
    file.toString('utf8', 8, start),
  );
  const name = Object.keys(header).find((each) => each.endsWith(`.${layer}.experts.gate_up_proj`));
  const [from = 0, to = 0] = header[name ?? '']?.data_offsets ?? [];
  for (;;) {
    const offset = start + from + 4 * random.below((to - from) / 4);
    // The fixture has runs of zeros and of tiny weights, in which a flip changes no block.
    if (Math.abs(file.readFloatLE(offset)) > 0.03) return offset + 3;
  }
}

function afterReads(count: number, place: number): (read: Read) => number | undefined {
  let seen = 0;
  return ({ offset, bytes }) =>
    offset <= place && place < offset + bytes && seen++ === count ? place : undefined;
}

/** Resolves with the last event. */
async function quantize(source: string, options: readonly string[], data: string, out: string) {
  const args = ['quantize', source, ...options, '--hub-url', hub.url, '--out', out, '--json'];
  const run = startRun(args, data, { HF_TOKEN: TOKEN });
  return await run.done.catch((): RunEvent | undefined => run.events.at(-1));
}

async function expectUndisturbed(out: string, options: readonly string[]): Promise<void> {
  if (!expected.has(String(options))) {
    const folder = newFolder();
    await mustRunQuantd(['quantize', at('model'), ...options, '--out', folder]);
    expected.set(String(options), digestsOf(folder));
  }
  expect(digestsOf(out).size).toBeGreaterThan(0);
  expect(digestsOf(out)).toEqual(expected.get(String(options)));
}

/** Runs a command that meets the wrong bit, and then again. */
async function expectRepaired(
  flip: { hasHappened: boolean },
  options: string[],
  data = newFolder(),
  more = ['--stream'],
) {
  const out = newFolder();
  const first = await quantize(NAME, [...options, ...more], data, out);
  expect(flip.hasHappened).toBe(true);
  if (first?.type !== 'done') {
    expect(first).toMatchObject({ exit: 6 });
    expect(await quantize(NAME, [...options, ...more], data, out)).toMatchObject({ type: 'done' });
  }
  await expectUndisturbed(out, options);
}

test.each([0, 1])('in download %i of a header', async (download) => {
  const headerBytes = readFileSync(at('model', WEIGHTS)).readUInt32LE(0);
  const flip = flipOnce(afterReads(download, 8 + random.below(headerBytes)));
  await expectRepaired(flip, PLAIN);
});

test('in the header of a GGUF, when an earlier output has all blocks', async () => {
  const [file, data, out] = [at('source.gguf'), newFolder(), newFolder()];
  await mustRunQuantd(['convert', at('model'), '--type', 'F16', '--out', file]);
  const bytes = readFileSync(file);
  const served = memoryRepository({ 'model.gguf': bytes }, { name: 'test-org/gguf' });
  hub.serve(served);
  const run = () => quantize('test-org/gguf/model.gguf', PLAIN, data, out);
  expect(await run()).toMatchObject({ type: 'done' });
  const right = digestsOf(out);
  rmSync(join(data, 'hub'), { recursive: true });
  const flip = flipOnce(() => bytes.indexOf('<bos>') + 1, served);
  await run();
  expect(flip.hasHappened).toBe(true);
  expect(digestsOf(out)).toEqual(right);
});

test.each([
  ['on this machine', []],
  ['on another machine', ['--leave']],
])('in a segment whose blocks %s would pass to another name', async (_, placement) => {
  const [data, out, copy] = [newFolder(), newFolder(), at(`copy-${folders}`)];
  await writeRepository(repository, copy);
  const config = JSON.parse(readFileSync(join(copy, 'config.json'), 'utf8'));
  writeFileSync(join(copy, 'config.json'), JSON.stringify({ ...config, _name_or_path: NAME }));
  if (placement.length > 0) await startCluster(data, ['--threads', '0']);
  flipOnce(afterReads(0, findWeight(2)));
  const options = [...PLAIN, ...placement];
  expect(await quantize(NAME, [...options, '--stream'], data, out)).toMatchObject({
    code: 'QD-2514',
  });
  const sha256Of = async (folder: string, ...more: string[]) => {
    const args = ['quantize', copy, ...PLAIN, ...more, '--out', folder, '--json'];
    const events = parseEvents(await mustRunQuantd(args, { data }));
    return events.find(({ type }) => type === 'output')?.['sha256'] ?? expect.unreachable();
  };
  expect(await sha256Of(out, ...placement)).toBe(await sha256Of(newFolder()));
});

test('in either sweep of --best, and in the rows that a later search samples', async () => {
  const [data, out, options] = [newFolder(), newFolder(), best('Q4_0')];
  for (const sweep of [0, 1]) {
    const flip = flipOnce(afterReads(sweep, findWeight(5)));
    const end = await quantize(NAME, [...options, '--stream'], data, out);
    expect([flip.hasHappened, end]).toMatchObject([true, { code: 'QD-2514' }]);
  }
  await quantize(NAME, [...options, '--stream'], data, out);
  await expectUndisturbed(out, options);
  // The probes are cached now. Of the weights, only samples are read in such small parts.
  const flip = flipOnce(({ offset, bytes }) =>
    offset > MIB && bytes === 1024 ? offset + 3 : undefined,
  );
  await expectRepaired(flip, options, data);
});

soakTest('in a piece that the coordinator relays', async () => {
  const data = newFolder();
  await startCluster(data, ['--threads', '1'], ['--threads', '0']);
  const flip = flipOnce(afterReads(0, findWeight(5)), { ...repository, access: 'gated' });
  await expectRepaired(flip, PLAIN, data, []);
});

test('in the source of a task that is rechecked, without blaming the worker', async () => {
  const data = newFolder();
  await startCluster(data, ['--threads', '1'], ['--threads', '0', '--repeat', '100']);
  flipOnce(afterReads(0, findWeight(0)));
  expect(await quantize(NAME, PLAIN, data, newFolder())).toMatchObject({
    code: 'QD-6801',
    why: 'machines used different versions of it',
  });
});

test('a failed stream does not make another command stream', async () => {
  const [data, out] = [newFolder(), newFolder()];
  flipOnce(afterReads(0, findWeight(2)));
  expect(await quantize(NAME, [...PLAIN, '--stream'], data, out)).toMatchObject({
    code: 'QD-2514',
  });
  const isStreamed = async (options: readonly string[]): Promise<boolean> => {
    const args = ['plan', NAME, ...options, '--hub-url', hub.url, '--out', out, '--json'];
    const events = parseEvents(await mustRunQuantd(args, { data }));
    return events.find(({ type }) => type === 'estimate')?.['stream'] !== undefined;
  };
  expect([await isStreamed(PLAIN), await isStreamed(best('Q4_0'))]).toEqual([true, false]);
});

async function startCluster(data: string, worker: string[], own: string[] = []): Promise<void> {
  const desk = await startDaemon(['up', '--listen', '127.0.0.1:0', ...own], { data });
  const environment = { HF_ENDPOINT: hub.url };
  await startDaemon(['join', desk.token, '--name', 'w', ...worker], {
    data: newFolder(),
    environment,
  });
  await untilCluster(desk, (view) => connectedNames(view).includes('w'), 'connected');
}
