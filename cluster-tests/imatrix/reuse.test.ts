/**
 * Goal: what has been measured once is not measured again, whichever command wants it next, and it is the
 * same matrix.
 * Method: one run measures; others after it, with the same data directory, must pass no chunk through a layer.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { firstFragmentBytes, headerBytes, servedBytes } from '../download/streamed.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const SOURCE = 'fixtures/tiny-gemma4';
const calibration = ['--calibration', 'default', '--ctx', '32', '--chunks', '4', '--ppl'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let data: string;
let first: readonly RunEvent[];
beforeAll(async () => {
  scratch = await makeScratch('reused');
  data = join(scratch.path, 'data');
  first = await run('quantize', '--type', 'Q4_K_M', '--out', join(scratch.path, 'out'));
  expect(isMeasured(first)).toBe(true);
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

async function run(command: string, ...args: string[]): Promise<readonly RunEvent[]> {
  const all = [command, SOURCE, ...calibration, ...args, '--json'];
  return parseEvents(await mustRunQuantd(all, { data })) as unknown as RunEvent[];
}

function isMeasured(events: readonly RunEvent[]): boolean {
  return events.some((event) => event.type === 'progress' && event.stage === 'measure');
}

const eventOf = <T extends RunEvent['type']>(
  events: readonly RunEvent[],
  type: T,
): Extract<RunEvent, { type: T }> | undefined =>
  events.find((event): event is Extract<RunEvent, { type: T }> => event.type === type);

/** Of an earlier run, with all that was told of it then. */
function expectReused(events: readonly RunEvent[]): void {
  expect(isMeasured(events)).toBe(false);
  const matrix = eventOf(events, 'imatrix');
  expect(matrix?.measuredAt).toMatch(/^\d{4}-\d\d-\d\dT/);
  expect(matrix?.sha256).toBe(eventOf(first, 'imatrix')?.sha256);
  for (const type of ['coverage', 'perplexity'] as const) {
    expect(eventOf(events, type)).toEqual({ ...eventOf(first, type), ts: expect.anything() });
  }
}

test('repeating a command with an extra type reuses the imatrix', async () => {
  const again = await run('quantize', '--type', 'Q4_K_M,Q2_K', '--out', join(scratch.path, 'out'));
  expectReused(again);
  // Its blocks are those of the same weights: else the file would be that of another run.
  const [known, added] = eventOf(again, 'plan')?.outputs ?? [];
  expect(known?.bytesDone).toBeGreaterThan(0);
  expect(added?.bytesDone).toBe(0);
});

test('release reuses the imatrix of an earlier quantize', async () => {
  expectReused(await run('release', '--type', 'Q4_K_M', '--out', join(scratch.path, 'release')));
});

test('recalibrates if the options differ or the cached imatrix is damaged', async () => {
  const out = join(scratch.path, 'other.gguf');
  expect(isMeasured(await run('imatrix', '--out', out, '--from-chunk', '1'))).toBe(true);
  const matrices = join(data, 'matrices');
  for (const name of readdirSync(matrices)) {
    const bytes = readFileSync(join(matrices, name));
    bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
    writeFileSync(join(matrices, name), bytes);
  }
  const again = await run('imatrix', '--out', join(scratch.path, 'matrix.gguf'));
  expect(isMeasured(again)).toBe(true);
  expect(eventOf(again, 'imatrix')?.sha256).toBe(eventOf(first, 'imatrix')?.sha256);
});

test('a cached imatrix is reused without downloading the model', async () => {
  const repository = await directoryRepository(SOURCE, { name: 'org/tiny' });
  const hub = await startHub(repository);
  const args = ['imatrix', 'org/tiny', ...calibration, '--hub-url', hub.url, '--json'];
  const measure = async (out: string): Promise<readonly RunEvent[]> => {
    const run = await mustRunQuantd([...args, '--out', join(scratch.path, out)], { data });
    return parseEvents(run) as unknown as RunEvent[];
  };
  // The files are those of the folder, and so is the matrix.
  expectReused(await measure('fetched.gguf'));
  expect(servedBytes(hub)).toBe(firstFragmentBytes(repository) + (await headerBytes(repository)));
  await hub.close();
});

test('collecting outputs from other machines reuses the imatrix', async () => {
  const nas = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, nas, [{ name: 'a' }]);
  const out = join(scratch.path, 'left');
  const args = ['quantize', SOURCE, ...calibration, '--type', 'Q4_K_M,Q2_K', '--out', out];
  const left = startRun([...args, '--json', '--leave'], nas.data);
  await left.done;
  expect(isMeasured(left.events)).toBe(true);
  const collected = startRun([...args, '--json'], nas.data);
  expect((await collected.done).unitsMade).toBe(0);
  expectReused(collected.events);
  expect([...digestsOf(out).keys()]).toContain('tiny-gemma4-Q2_K.gguf');
});
