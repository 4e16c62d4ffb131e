/**
 * Goal: what interrupted runs have left is found, told and given back, and nothing that anyone needs.
 * Method: a data directory with what runs leave, of several ages; and a run that is held up at its hub.
 *
 * @module-tag long
 */

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { addChecksum } from '../../daemon/roles/shared/checksummed.ts';
import type { CleanReport } from '../../proto/reports/held-data.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import {
  imatrixArgs,
  measuredPast,
  startCoordinator,
  startWorkers,
} from '../support/imatrix-run.ts';
import { connectQuantd, makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const ID = 'a'.repeat(32);
const DAY_S = 24 * 3600;
const left = {
  fetched: `hub/org--interrupted/${'b'.repeat(40)}/parts/model.safetensors.part`,
  kept: `hub/org--kept/${'c'.repeat(40)}/files/model.safetensors`,
  sums: `measurements/${ID}/${'d'.repeat(64)}`,
  matrix: `matrices/${ID}`,
  pieces: `leaves/${ID}/${'e'.repeat(64)}`,
  growing: `outputs/${ID}/growing.gguf.part`,
  finished: `outputs/${ID}/finished.gguf`,
} as const;
type Left = keyof typeof left;
/** The listing or journal by which quantd knows such a file. */
const proofs: Partial<Record<Left, string>> = {
  fetched: `hub/org--interrupted/${'b'.repeat(40)}/listing.json`,
  kept: `hub/org--kept/${'c'.repeat(40)}/listing.json`,
  growing: `outputs/${ID}/.quantd/growing.gguf.runs`,
  finished: `outputs/${ID}/.quantd/finished.gguf.runs`,
};

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('clean');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

/** A data directory in which each of these was changed so many days ago. */
function leave(name: string, days: Partial<Record<Left, number>>): string {
  const data = join(scratch.path, name);
  const write = (file: string, content: Uint8Array | string, ago: number): void => {
    const path = join(data, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
    const seconds = Date.now() / 1000 - ago * DAY_S;
    for (let at = path; at !== data; at = dirname(at)) utimesSync(at, seconds, seconds);
  };
  write('version', '1\n', 0);
  for (const [which, ago] of Object.entries(days) as [Left, number][]) {
    write(left[which], addChecksum([new Uint8Array(100_000)]), ago);
    const proof = proofs[which];
    if (proof !== undefined) write(proof, '{"files":[{"file":"model.safetensors"}]}', ago);
  }
  return data;
}

const thereIn = (data: string): Left[] =>
  (Object.keys(left) as Left[]).filter((which) => existsSync(join(data, left[which])));

async function clean(data: string, ...args: string[]): Promise<CleanReport> {
  const run = await mustRunQuantd(['clean', ...args, '--json'], { data });
  return parseEvents(run).at(-1) as unknown as CleanReport;
}

test('clean lists files, deletes by age, and spares kept files and uncollected outputs', async () => {
  const days = { fetched: 3, kept: 3, sums: 9, matrix: 9, pieces: 9, growing: 9, finished: 9 };
  const data = leave('data', days);
  const all = thereIn(data);
  const daemon = await connectQuantd(data);
  const { freed, stays } = await clean(data, '--dry-run');
  expect(freed.map(({ kind }) => kind).sort()).toEqual(['output', 'pieces', 'source', 'sums']);
  expect(stays.map(({ state }) => state).sort()).toEqual(['finished', 'kept', 'kept']);
  expect(freed.find(({ kind }) => kind === 'source')?.name).toBe('org/interrupted@bbbbbbbb');
  expect(thereIn(data)).toEqual(all);

  const status = await mustRunQuantd(['status'], { data });
  expect(status.stdout).toMatch(/^disk .* held · quantd clean frees /m);
  expect(status.stdout).toContain('org/interrupted@bbbbbbbb');

  await clean(data, '--older-than', '7d');
  expect(thereIn(data)).toEqual(['fetched', 'kept', 'matrix', 'finished']);
  const reported = await mustRunQuantd(['clean'], { data });
  expect(reported.stdout).toMatch(/^to be freed in .*\n(.*\n)+freed /m);
  expect(thereIn(data)).toEqual(['kept', 'matrix', 'finished']);
  await clean(data, '--all');
  expect(thereIn(data)).toEqual(['finished']);
  await daemon.close();
});

test("only --all deletes another machine's weights within an hour of their last use", async () => {
  const data = leave('recent', { pieces: 0 });
  const { stdout } = await mustRunQuantd(['clean'], { data });
  expect(stdout).toContain('kept for an hour; --all frees it');
  expect(thereIn(data)).toEqual(['pieces']);
  await clean(data, '--all');
  expect(thereIn(data)).toEqual([]);
});

test('files that no run has used for a month are deleted automatically', async () => {
  const data = leave('old', {
    fetched: 31,
    kept: 99,
    sums: 29,
    matrix: 31,
    pieces: 31,
    finished: 99,
  });
  await (await connectQuantd(data)).close();
  expect(thereIn(data)).toEqual(['kept', 'sums', 'matrix', 'finished']);
});

test('a source that is being downloaded counts as in use until its run ends', async () => {
  const hub = await startHub(
    await directoryRepository('fixtures/tiny-gemma4', { name: 'org/tiny' }),
  );
  let goOn = (): void => undefined;
  const stalled = new Promise<void>((resolve) => {
    const reached = (): Promise<void> => {
      resolve();
      return new Promise((go) => {
        goOn = go;
      });
    };
    const trouble = { kind: 'stall', afterBytes: 1 << 20, reached } as const;
    hub.rule({ at: 'storage', path: 'model-00002', sparesHeader: true, trouble });
  });
  const data = join(scratch.path, 'fetching');
  const daemon = await connectQuantd(data);
  const args = ['quantize', 'org/tiny', '--type', 'Q4_K_M', '--hub-url', hub.url, '--json'];
  const run = startRun([...args, '--out', join(scratch.path, 'out')], data);
  await stalled;
  const { freed, stays } = await clean(data, '--all');
  expect(freed).toEqual([]);
  expect(stays).toMatchObject([{ kind: 'source', state: 'in-use' }]);
  const accepted = await run.until(({ type }) => type === 'accepted');
  await daemon.client.stop(accepted.type === 'accepted' ? accepted.run : 0);
  goOn();
  await expect(run.done).rejects.toThrow('QD-1301');
  const after = await clean(data);
  // The run may have been cancelled before it began its output.
  const held = after.freed.filter(({ kind }) => kind !== 'unfinished');
  expect(held).toMatchObject([{ kind: 'source', state: 'abandoned' }]);
  expect(readdirSync(join(data, 'hub'))).toEqual([]);
  await daemon.close();
  await hub.close();
});

test('a machine that leaves its cluster deletes the data that it stored for it', async () => {
  const nas = await startCoordinator(scratch.path);
  const [worker] = await startWorkers(scratch.path, nas, [{ name: 'a', isa: 'scalar' }]);
  const data = worker?.data ?? '';
  const run = startRun(imatrixArgs(scratch.path, 'left', { chunks: 75, ctx: 32 }), nas.data);
  await run.until(measuredPast(0.3));
  await nas.kill();
  await run.done.catch(() => undefined);
  const pieces = (): string[] => readdirSync(join(data, 'leaves'));
  expect(pieces().length).toBeGreaterThan(0);
  const reported = parseEvents(await mustRunQuantd(['leave', '--json'], { data })).at(-1);
  expect(reported?.['freed']).toMatchObject([{ kind: 'pieces' }]);
  expect(pieces()).toEqual([]);
  expect(readFileSync(join(data, 'version'), 'utf8')).toBe('1\n');
});
