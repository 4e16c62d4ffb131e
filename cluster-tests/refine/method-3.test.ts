/**
 * Goal: method 3 gives the same bytes in any windows, on any machines and after a crash; its scores are llama.cpp's;
 * and what method 2 has made stays as it is.
 * Method: whole processes on a small trained model.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import { uncorrectedNotice } from '../../proto/corrections.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { servedBytes, tensorFileBytes } from '../download/streamed.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { besideLlama } from '../score/llama-score.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { measuredPast, startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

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
  scratch = await makeScratch('method-3');
  alone = await run(args('quantize', 'alone', ...BEST, '--score-chunks', '8'));
});
afterEach(endDaemons);
afterAll(() => scratch.remove());

test('the file has the bytes that lockfiles of method 3 depend on', () => {
  expect(digestsOf(at('alone')).get(FILE)).toBe(
    '49a5ca65ea2522ed3bf16bda2ee877d4ec16c5cf385ee4386b3b7531eeacc45d',
  );
  const recipe = readFileSync(at('alone', 'm-Q4_K_M_MIXR.toml'), 'utf8');
  expect(recipe).toMatch(/^recipe = 4$.*^method = 3$/ms);
});

test('--method 2 gives the bytes of 0.4.0', async () => {
  const options = ['--type', 'Q4_K_M', '--best', '--chunks', '16', '--ctx', '64', '--method', '2'];
  await run(args('quantize', 'two', ...options));
  expect(digestsOf(at('two')).get(FILE)).toBe(
    '4e46c76316db0add2248f7e304b024df967d0059a2594e4bbecfc8b91c9f2d2d',
  );
});

test('types are chosen first, and only the outputs are reported and left', () => {
  const stages = new Set(eventsOf(alone, 'progress').map(({ stage }) => stage));
  const passes = [...stages].filter((stage) => ['search', 'measure', 'score'].includes(stage));
  expect(passes).toEqual(['search', 'measure', 'score']);
  expect(eventsOf(alone, 'calibration')).toMatchObject([{ chunks: 18 }]);
  expect(eventsOf(alone, 'score')).toMatchObject([{ file: FILE }]);
  const left = readdirSync(at('alone')).filter((file) => file !== '.quantd');
  expect(left.sort()).toEqual([FILE, 'm-Q4_K_M_MIXR.toml', 'm-imatrix.gguf']);
});

test('the only finalist has an estimated divergence of the right magnitude', () => {
  const [finalist] = eventsOf(alone, 'mix')[0]?.finalists ?? [];
  expect(finalist?.isEstimate).toBe(true);
  const ratio = Number(finalist?.kld?.value) / Number(eventsOf(alone, 'score')[0]?.all.kld.value);
  expect(Math.abs(Math.log10(ratio))).toBeLessThan(1);
});

test.skipIf(whyNoOracle() !== undefined)(
  "its score and that of the plain type are llama.cpp's",
  async () => {
    await run(args('quantize', 'plain', '--type', 'BF16'));
    await run(
      args('quantize', 'plain', '--type', 'Q4_K_M', '--imatrix', at('alone/m-imatrix.gguf')),
    );
    const [score] = eventsOf(alone, 'score');
    const plain = eventsOf(alone, 'recommendation')[0]?.plain;
    if (score === undefined || plain === undefined) throw new Error('a score is missing');
    expect(plain.name).toBe('Q4_K_M');
    const scores = [
      { ...score, file: at('alone', FILE) },
      { ...score, file: at('plain/m-Q4_K_M.gguf'), all: { ...score.all, kld: plain.kld } },
    ];
    const text = { chunks: 4, ctx: 512, first: 32, name: 'human' } as const;
    const figures = await besideLlama(at('plain/m-BF16.gguf'), scores, text);
    const divergences = figures.filter(({ what }) => what.endsWith('all kld'));
    expect(divergences).toHaveLength(2);
    // Twelve bits send a few tokens to other experts than floats do.
    for (const { ours, theirs, error } of divergences)
      expect(Math.abs(ours - theirs)).toBeLessThan(error / 2);
    expect(score.all.kld.value).toBeLessThan(plain.kld.value / 2);
  },
);

test('a cluster makes the same file in one window, and its release reproduces', async () => {
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b', isa: 'scalar' }]);
  await startRun(args('release', 'release', ...BEST, '--score-chunks', '1'), coordinator.data).done;
  const folder = at('release', 'm-GGUF');
  expect(digestsOf(folder)).toEqual(digestsOf(at('alone')));
  const { lock } = lockFile.parse(
    JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')),
  );
  expect(lock.contracts.types).toHaveProperty(['method 3']);
  expect(lock.contracts.measuring.operations).toHaveProperty(['gram I8']);
  await run(['verify', folder, '--source', SOURCE, '--json']);
  const again = await run(['reproduce', folder, '--source', SOURCE, '--json'], 'other');
  expect(eventsOf(again, 'reproduced')).toMatchObject([{ isSame: true }]);
});

test('its recipe makes the same file, and kept Gram matrices are used again', async () => {
  const recipe = ['--recipe', at('alone', 'm-Q4_K_M_MIXR.toml')];
  await run(args('quantize', 'kept', ...recipe, '--keep-moments'), 'keeping');
  const events = await run(args('quantize', 'reused', ...recipe), 'keeping');
  for (const out of ['kept', 'reused']) expect(digestsOf(at(out))).toEqual(digestsOf(at('alone')));
  expect(eventsOf(events, 'progress').map(({ stage }) => stage)).not.toContain('measure');
});

test('a run that is killed between its windows resumes', async () => {
  const command = args('quantize', 'killed', ...BEST);
  const running = startRun(command, at('killed-data'));
  await running.until(measuredPast(0.5));
  const { pid } = await new Client(at('killed-data', 'api.sock')).status();
  process.kill(pid, 'SIGKILL');
  await expect(running.done).rejects.toThrow();
  const events = await run(command, 'killed-data');
  expect(digestsOf(at('killed'))).toEqual(digestsOf(at('alone')));
  const measured = eventsOf(events, 'progress').filter(({ stage }) => stage === 'measure');
  // The first event starts the bar, and the second adds what was done before.
  expect(measured[1]?.bytesDone).toBeGreaterThanOrEqual(18);
});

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

test('a type that is added to a release of method 2 gets method 2', async () => {
  const small = ['--best', '--chunks', '2', '--ctx', '16'];
  await run(args('release', 'older', '--type', 'Q4_K_M', ...small, '--method', '2'));
  const before = digestsOf(at('older', 'm-GGUF'));
  const events = await run(args('release', 'older', '--type', 'Q5_K_M', ...small));
  expect(eventsOf(events, 'notice').map(({ text }) => text)).toContain(
    uncorrectedNotice('method-3'),
  );
  expect([...digestsOf(at('older', 'm-GGUF'))]).toEqual(expect.arrayContaining([...before]));
  expect(readFileSync(at('older', 'm-GGUF', 'recipe.toml'), 'utf8')).not.toContain('method = 3');
});
