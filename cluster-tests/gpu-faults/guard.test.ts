/**
 * Goal: a mismatch discards what a card may have made and nothing else, whenever it becomes known.
 * Method: the guard on a real disk, with commands that store a few bytes, and the card of a worker.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { openDurableFiles, openDurableFolders } from '../../daemon/adapters/disk/durable-files.ts';
import { openFinishedFiles } from '../../daemon/adapters/disk/finished-files.ts';
import { openFolderFiles } from '../../daemon/adapters/disk/folder-files.ts';
import { openOutputDirectory, peekOutput } from '../../daemon/adapters/disk/output-files.ts';
import { type Addon, loadKernels } from '../../daemon/adapters/native/kernels.ts';
import type { Card } from '../../daemon/roles/gpu/cards.ts';
import { type Attempt, GpuGuard, type GuardedCommand } from '../../daemon/roles/gpu/gpu-guard.ts';
import type { StoringPorts } from '../../daemon/roles/gpu/logged-ports.ts';
import { Watchers } from '../../daemon/util/watchers.ts';
import { addonPath } from '../support/built.ts';

const SUMS = 'a'.repeat(32);
const [FIRST, SECOND] = ['1'.repeat(32), '2'.repeat(32)];
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const killed = new Error('killed');

let root: string;
let kernels: Addon;
let cards: Card[];
let changes: Watchers;
let guard: GpuGuard;
const at = (...names: string[]): string => join(root, ...names);
const listOutputs = (): string[] => readdirSync(at('out')).filter((name) => name !== '.quantd');

const openPorts = (): StoringPorts => ({
  measurements: openDurableFolders(at('measurements')),
  finished: openFinishedFiles(at('matrices')),
  openOutputs: (directory) => openOutputDirectory(directory, kernels),
});

async function startDaemon(): Promise<void> {
  changes = new Watchers();
  guard = await GpuGuard.open({
    ...openPorts(),
    gpu: undefined,
    peers: { list: () => cards, changes: [changes] },
    files: openDurableFiles(at('undo')),
    placements: openDurableFolders(at('placements')),
    assignments: openDurableFolders(at('assignments')),
    peekOutput,
    openFolder: openFolderFiles,
    network: () => undefined,
    sha256: (content) => createHash('sha256').update(content).digest(),
    log: { hasMessages: false, write: (_, text) => expect.unreachable(text) },
  });
}

function connect(mismatches: number, isGuest = false): void {
  cards = [{ machine: 'peer', name: 'tower', isUsed: true, isGuest, mismatches }];
  changes.notify();
}

function carry(
  id: string,
  work: (attempt: Attempt<StoringPorts>) => Promise<unknown>,
  options: Partial<GuardedCommand<StoringPorts>> = {},
): Promise<unknown> {
  const [report, drain] = [() => undefined, new AbortController().signal];
  const command = { id, kind: 'command', mayOverwrite: false, report, drain } as const;
  return guard.carry({ ...command, ports: openPorts(), ...options }, work);
}

/** Leaves a command unfinished after this work. */
async function interrupt(...[id, work, options]: Parameters<typeof carry>): Promise<void> {
  const failing: typeof work = (attempt) => work(attempt).then(() => Promise.reject(killed));
  await expect(carry(id, failing, options)).rejects.toBe(killed);
}

/** The content is also its journal, as its id would be. */
async function writeOutput(ports: StoringPorts, file: string, content: string, seals = true) {
  const outputs = await ports.openOutputs(at('out'));
  const output = await outputs.open(file, content.length, { overwrite: true });
  await output.restart(bytes(content), bytes(content));
  if (seals) await output.seal();
  await output.close();
  await outputs.close();
}

const writeSums = async ({ measurements }: StoringPorts) =>
  (await measurements.open(SUMS)).write(SUMS, bytes('sums'));
const readSums = async ({ measurements }: StoringPorts) =>
  (await measurements.open(SUMS)).read(SUMS);

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'quantd-gpu-guard-'));
  kernels = loadKernels({ addonPath, threads: 1 });
  cards = [];
  await startDaemon();
  connect(0);
});
afterEach(() => {
  kernels.close();
  rmSync(root, { recursive: true });
});

test('a mismatch that a worker had while its link was down is found after a restart', async () => {
  await interrupt(FIRST, async ({ ports }) => {
    await writeSums(ports);
    await writeOutput(ports, 'file', 'wrong');
  });
  cards = [];
  await startDaemon();
  const found: unknown[] = [];
  await carry(FIRST, async ({ ports }) => {
    found.push([(await readSums(ports))?.length, listOutputs(), ports.undoLog?.generation]);
    connect(1);
  });
  expect(found).toEqual([
    [4, ['file'], []],
    [undefined, [], [1]],
  ]);
});

test('a command that was not running keeps its finished files until it runs again', async () => {
  await interrupt(FIRST, async ({ ports }) => {
    await writeSums(ports);
    await writeOutput(ports, 'finished', 'wrong');
    await writeOutput(ports, 'unfinished', 'wrong', false);
  });
  connect(1);
  await carry(SECOND, async ({ ports }) => expect(await readSums(ports)).toBeUndefined());
  expect(listOutputs()).toEqual(['finished']);
  await carry(FIRST, async () => undefined);
  expect(listOutputs()).toEqual([]);
});

test('files that have since been replaced or edited stay', async () => {
  await interrupt(FIRST, async ({ ports }) => {
    for (const file of ['of-a-run', 'of-the-user', 'own']) await writeOutput(ports, file, 'wrong');
    for (const file of ['edited.toml', 'own.toml']) {
      await ports.undoLog?.noteFile(at('out'), file, bytes('wrong'));
      writeFileSync(at('out', file), 'wrong');
    }
  });
  await writeOutput(openPorts(), 'of-a-run', 'other');
  for (const file of ['of-the-user', 'edited.toml']) writeFileSync(at('out', file), 'mine');
  connect(1);
  await carry(FIRST, async () => undefined);
  expect(listOutputs()).toEqual(['edited.toml', 'of-a-run', 'of-the-user']);
});

test('an output that only gets a new header stays', async () => {
  await interrupt(FIRST, async ({ ports }) => {
    await writeSums(ports);
    ports.undoLog?.exempt(at('out'), 'carried');
    await writeOutput(ports, 'carried', 'older');
  });
  connect(1);
  await carry(FIRST, async () => undefined);
  expect(listOutputs()).toEqual(['carried']);
});

test('a resumed command may again overwrite the file that it was replacing', async () => {
  await writeOutput(openPorts(), 'file', 'earlier');
  const replace = ({ ports }: Attempt<StoringPorts>) => writeOutput(ports, 'file', 'wrong', false);
  await interrupt(FIRST, replace, { mayOverwrite: true });
  connect(1);
  await guard.settle(new AbortController().signal);
  await startDaemon();
  expect(await carry(FIRST, async ({ mustOverwrite }) => mustOverwrite)).toBe(true);
  expect(listOutputs()).toEqual(['file']);
  expect(readFileSync(at('out', 'file'), 'utf8')).toBe('earlier');
});

test("a command that has read another one's sums starts again with it", async () => {
  await interrupt(FIRST, ({ ports }) => writeSums(ports));
  cards = [];
  const found: unknown[] = [];
  await carry(SECOND, async ({ ports }) => {
    found.push((await readSums(ports))?.length);
    connect(1);
  });
  expect(found).toEqual([4, undefined]);
});

test('a release that is signed already stays, and its command fails once', async () => {
  const release = async ({ ports }: Attempt<StoringPorts>): Promise<void> => {
    await writeOutput(ports, 'first-batch', 'signed');
    await ports.undoLog?.noteSigned(at('out'));
    await writeOutput(ports, 'second-batch', 'wrong');
    connect(1);
  };
  await expect(carry(FIRST, release, { kind: 'release' })).rejects.toMatchObject({
    kind: { code: 'QD-6008' },
  });
  expect(listOutputs()).toEqual(['first-batch']);
  expect(await carry(FIRST, async () => 'done', { kind: 'release' })).toBe('done');
});

test('guests restart a run only if it rests on their results, and only once', async () => {
  let mismatches = 0;
  const countAttempts = async (guests: string[]): Promise<number> => {
    let attempts = 0;
    connect(mismatches, true);
    await carry(FIRST, async ({ ports }) => {
      attempts++;
      await ports.undoLog?.noteGuests(guests);
      connect(++mismatches, true);
    });
    return attempts;
  };
  expect([await countAttempts([]), await countAttempts(['peer'])]).toEqual([1, 2]);
});
