/**
 * Goal: `--best` gives the same bytes in any windows, on any machines and after a crash, and its scores are llama.cpp's.
 * Method: whole processes on a small trained model.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { servedBytes, tensorFileBytes } from '../download/streamed.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { besideLlama } from '../score/llama-score.ts';
import { root } from '../support/built.ts';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { measuredPast, startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { isLeftToSoak, sampleEvery, soakTest } from '../support/soak.ts';

// Its rows take K types.
const SOURCE = 'fixtures/tiny-gemma4-k';
const TEXT = ['--chunks', '18', '--ctx', '32'];
const BEST = ['--type', 'Q4_K_M', '--best', ...TEXT];
const FILE = 'm-Q4_K_M_MIXR.gguf';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let alone: RunEvent[];
const at = (...names: string[]): string => join(scratch.path, ...names);
const args = (command: string, out: string, ...more: string[]): string[] => [
  ...[command, SOURCE, '--name', 'm', '--json', '--out', at(out), ...more],
];

async function run(words: readonly string[], data = 'data'): Promise<RunEvent[]> {
  return parseEvents(await mustRunQuantd(words, { data: at(data) })) as unknown as RunEvent[];
}

function eventsOf<Type extends RunEvent['type']>(events: readonly RunEvent[], type: Type) {
  return events.filter((event): event is EventOf<Type> => event.type === type);
}

beforeAll(async () => {
  scratch = await makeScratch('refine-best');
  alone = await run(args('quantize', 'alone', ...BEST, '--score-chunks', '8'));
});
afterEach(endDaemons);
afterAll(() => scratch.remove());

test('the file has the bytes that lockfiles depend on', () => {
  expect(digestsOf(at('alone')).get(FILE)).toBe(
    '975f90cbec62e80a5584127952b78eb0d7f3c7381573d2a368645f39d520beac',
  );
  const recipe = readFileSync(at('alone', 'm-Q4_K_M_MIXR.toml'), 'utf8');
  expect(recipe).toMatch(/^recipe = 6$.*^searched = true\nscale = true\nrefine = true$/ms);
});

test.each([
  ['--type', 'Q4_K_M_MIXR'],
  ['--size', 'Q4_K_M', '--refine'],
])('%s %s gives the same file as --best', async (...options) => {
  await run(args('quantize', options[0], ...options, ...TEXT));
  expect(digestsOf(at(options[0])).get(FILE)).toBe(digestsOf(at('alone')).get(FILE));
});

test('types are chosen first, and only the final outputs are reported and kept', () => {
  const stages = new Set(eventsOf(alone, 'progress').map(({ stage }) => stage));
  const passes = [...stages].filter((stage) => ['search', 'measure', 'score'].includes(stage));
  expect(passes).toEqual(['search', 'measure', 'score']);
  expect(eventsOf(alone, 'calibration')).toMatchObject([{ chunks: 18 }]);
  expect(eventsOf(alone, 'score')).toMatchObject([{ file: FILE }]);
  const left = readdirSync(at('alone')).filter((file) => file !== '.quantd');
  expect(left.sort()).toEqual([FILE, 'm-Q4_K_M_MIXR.toml', 'm-imatrix.gguf']);
});

test('the estimated divergence of the mix has the right magnitude', () => {
  const ratio =
    Number(eventsOf(alone, 'mix')[0]?.estimatedKld) /
    Number(eventsOf(alone, 'score')[0]?.all.kld.value);
  expect(Math.abs(Math.log10(ratio))).toBeLessThan(1);
});

test.skipIf(whyNoOracle() !== undefined)("the scores match llama.cpp's", async () => {
  const [events, out, folder] = [alone, 'alone', 'plain'];
  await run(
    args('quantize', folder, '--type', 'BF16,Q4_K_M', '--imatrix', at(out, 'm-imatrix.gguf')),
  );
  const [score] = eventsOf(events, 'score');
  const plain = eventsOf(events, 'recommendation')[0]?.plain;
  if (score === undefined || plain === undefined) throw new Error('a score is missing');
  expect(plain.name).toBe('Q4_K_M');
  const scores = [
    { ...score, file: at(out, FILE) },
    { ...score, file: at(folder, 'm-Q4_K_M.gguf'), all: { ...score.all, kld: plain.kld } },
  ];
  const text = { chunks: 4, ctx: 512, first: 32, name: 'human' } as const;
  const figures = await besideLlama(at(folder, 'm-BF16.gguf'), scores, text);
  const divergences = figures.filter(({ what }) => what.endsWith('all kld'));
  expect(divergences).toHaveLength(2);
  // Integers send a few tokens to other experts than floats do.
  for (const { ours, theirs, error } of divergences) {
    expect(Math.abs(ours - theirs)).toBeLessThan(error / 2);
  }
  expect(score.all.kld.value).toBeLessThan(plain.kld.value / 2);
});

test('a cluster makes the same file in one window, and its release reproduces', async () => {
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b', isa: 'scalar' }]);
  const words = args('release', 'release', ...BEST, '--score-chunks', '1');
  const { contribution } = await startRun(words, coordinator.data).done;
  // This coordinator offers no threads.
  expect(contribution?.passes).toBe(1);
  expect(contribution?.quantizing).toBeGreaterThan(0.9);
  expect(eventsOf(alone, 'done')[0]).not.toHaveProperty('contribution');
  const folder = at('release', 'm-GGUF');
  expect(Object.fromEntries(digestsOf(folder))).toEqual({
    ...Object.fromEntries(digestsOf(at('alone'))),
    'm-Q4_K_M-MR.gguf': expect.any(String),
  });
  const { lock } = lockFile.parse(
    JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')),
  );
  expect(lock.contracts.types).toHaveProperty(['scaled']);
  expect(lock.contracts.measuring.operations).toHaveProperty(['gram I8']);
  await run(['verify', folder, '--source', SOURCE, '--json']);
  const again = await run(['reproduce', folder, '--source', SOURCE, '--json'], 'other');
  expect(eventsOf(again, 'reproduced')).toMatchObject([{ isSame: true }]);
});

soakTest(
  "losing a worker's Gram matrices costs one more calibration, and does not change the output",
  async () => {
    const coordinator = await startCoordinator(at('lost-cluster'));
    const preload = JSON.stringify(join(root, 'cluster-tests/support/crash-refining.cjs'));
    await startWorkers(at('lost-cluster'), coordinator, [
      { name: 'a', environment: { NODE_OPTIONS: `--require=${preload}` } },
      { name: 'b' },
    ]);
    const command = args('quantize', 'lost', ...BEST, '--score-chunks', '8');
    const running = startRun(command, coordinator.data);
    await running.done;
    expect(digestsOf(at('lost'))).toEqual(digestsOf(at('alone')));
    const events = running.events as readonly RunEvent[];
    expect(eventsOf(events, 'score')[0]?.all).toEqual(eventsOf(alone, 'score')[0]?.all);
    const restarts = eventsOf(events, 'notice').filter(({ text }) =>
      /calibration runs again/.test(text),
    );
    expect(restarts).toHaveLength(1);
    // The passes overlap, but are reported in turn.
    const stages = eventsOf(events, 'progress').map(({ stage }) => stage);
    const first = stages.slice(0, stages.indexOf('quantize'));
    expect(first.lastIndexOf('search')).toBe(first.indexOf('measure') - 1);
  },
);

test('the saved recipe rebuilds the same file, and reuses kept Gram matrices', async () => {
  const recipe = ['--recipe', at('alone', 'm-Q4_K_M_MIXR.toml')];
  await run(args('quantize', 'kept', ...recipe, '--keep-moments'), 'keeping');
  const events = await run(args('quantize', 'reused', ...recipe), 'keeping');
  for (const out of ['kept', 'reused']) expect(digestsOf(at(out))).toEqual(digestsOf(at('alone')));
  expect(eventsOf(events, 'progress').map(({ stage }) => stage)).not.toContain('measure');
});

test.each(
  sampleEvery(
    [
      { signal: 'SIGTERM', before: 16, after: 1, keepsWindows: true },
      // A single thread stores every window.
      { signal: 'SIGKILL', before: 1, after: 16, keepsWindows: true },
      // More threads store them once a minute, and this calibration is shorter.
      { signal: 'SIGKILL', before: 3, after: 64, keepsWindows: false },
    ],
    2,
  ),
)(
  'after $signal, a run on $before threads resumes on $after',
  async ({ signal, before, after, keepsWindows }) => {
    const [out, data] = [`killed-${before}`, `killed-data-${before}`];
    const command = (threads: number): string[] =>
      args('quantize', out, ...BEST, '--score-chunks', '8', '--threads', String(threads));
    const running = startRun(command(before), at(data));
    await running.until(measuredPast(0.5));
    const { pid } = await new Client(at(data, 'api.sock')).status();
    process.kill(pid, signal);
    await expect(running.done).rejects.toThrow();
    const events = await run(command(after), data);
    expect(digestsOf(at(out))).toEqual(digestsOf(at('alone')));
    expect(eventsOf(events, 'score')[0]?.all).toEqual(eventsOf(alone, 'score')[0]?.all);
    if (!keepsWindows) return;
    const measured = eventsOf(events, 'progress').filter(({ stage }) => stage === 'measure');
    // The first event starts the bar, and the second adds what was done before.
    expect(measured[1]?.bytesDone).toBeGreaterThanOrEqual(18);
  },
);

test('a streamed source is downloaded twice', async () => {
  const hub = await startHub();
  try {
    const repository = await directoryRepository(SOURCE, { name: 'test-org/m' });
    hub.serve(repository);
    const [command = '', , ...options] = args('quantize', 'streamed', ...BEST, '--stream');
    const streaming = [command, 'test-org/m', ...options, '--hub-url', hub.url];
    const events = await run([...streaming, '--score-chunks', '8'], 'streaming');
    expect(servedBytes(hub) / tensorFileBytes(repository)).toBeCloseTo(2, 0);
    expect(eventsOf(events, 'score')[0]?.all).toEqual(eventsOf(alone, 'score')[0]?.all);
  } finally {
    await hub.close();
  }
});

test('heads that are rounded together have the pinned bytes, and their release verifies', async () => {
  const source = 'fixtures/published/llama3';
  const release = (out: string): string[] =>
    args('release', out, '--type', 'Q4_K_M_MIXR', ...TEXT, '--keep-moments').with(1, source);
  await run(release('heads'), 'heads-data');
  const folder = at('heads', 'm-GGUF');
  expect(digestsOf(folder).get(FILE)).toBe(
    'edc5d9b5412f3b32e4f805ba3dd9b4605f21b15e481198c54a1211c543e54bee',
  );
  expect(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')).toContain('"headWidth"');
  await run(['verify', folder, '--source', source, '--spot', '1000', '--json'], 'heads-data');
  if (isLeftToSoak('heads that are rounded together on a cluster')) return;
  // The coordinator computes nothing, so every Gram matrix has to reach a worker.
  const coordinator = await startCoordinator(at('heads-cluster'));
  await startWorkers(at('heads-cluster'), coordinator, [
    { name: 'a' },
    { name: 'b', isa: 'scalar' },
  ]);
  await startRun(release('shared-heads'), coordinator.data).done;
  expect(digestsOf(at('shared-heads', 'm-GGUF'))).toEqual(digestsOf(folder));
});

test('a wide down projection is split into spans, and its release verifies', async () => {
  const source = at('wide-source');
  await writeCheckpoint(source, {
    ...{ name: 'wide', seed: 1, dtype: 'BF16', shards: 1, vocabulary: 1024, window: 1024 },
    ...{ layers: 'FF', hidden: 64, dense: 4352, heads: 2, kvHeads: 2, globalKvHeads: 2 },
    ...{ headDim: 32, globalHeadDim: 32, keysAreValues: false },
  });
  const release = (out: string, ...more: string[]): string[] =>
    args('release', out, '--type', 'Q4_K_M_MIXR', ...TEXT, ...more).with(1, source);
  await run(release('wide', '--keep-moments'), 'wide-data');
  const folder = at('wide', 'm-GGUF');
  expect(digestsOf(folder).get(FILE)).toBe(
    'b4c8b704add77147ed5672ad6714d7bc6a97cf599d3347ffb292064524f9fe5d',
  );
  expect(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')).toContain('"span": 1536');
  await run(['verify', folder, '--source', source, '--spot', '1000', '--json'], 'wide-data');
  if (isLeftToSoak('a wide down projection on a cluster')) return;
  const coordinator = await startCoordinator(at('wide-cluster'));
  await startWorkers(at('wide-cluster'), coordinator, [
    { name: 'a' },
    { name: 'b', isa: 'scalar' },
  ]);
  await startRun(release('shared-wide'), coordinator.data).done;
  expect(digestsOf(at('shared-wide', 'm-GGUF'))).toEqual(digestsOf(folder));
});

test('the recipe of 0.9.0 for this file still gives its bytes', async () => {
  const today = readFileSync(at('alone', 'm-Q4_K_M_MIXR.toml'), 'utf8');
  const steps = 'searched = true\nscale = true\nrefine = true';
  const earlier = today
    .replace('recipe = 6', 'recipe = 5')
    .replace(steps, 'refine = true\nmethod = 4');
  writeFileSync(at('earlier.toml'), earlier);
  await run(args('quantize', 'earlier', '--recipe', at('earlier.toml')));
  expect(digestsOf(at('earlier'))).toEqual(digestsOf(at('alone')));
});
