/**
 * Goal: `chooseStrategy` decides every run, so each kind of home gets the strategy that the docs describe.
 * Method: a table of conditions for the shapes of Gemma 4 26B, whose source has 48 GiB.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { totalBytes } from '../../daemon/core/run/byte-ranges.ts';
import type { BegunWindows, RunConditions } from '../../daemon/core/run/conditions.ts';
import { describeExtraReads } from '../../daemon/core/run/describe-strategy.ts';
import { longestPass, resolveRun } from '../../daemon/core/run/run-spec.ts';
import {
  chooseStrategy,
  type Strategy,
  type WindowOverlap,
} from '../../daemon/core/run/strategy.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { describeSource } from '../../daemon/roles/inputs/describe-source.ts';
import { expectImportance } from '../../daemon/roles/runs/imatrix/run-imatrix.ts';
import { selectCommand } from '../../daemon/roles/runs/select-outputs.ts';
import type { Session } from '../../daemon/roles/runs/session.ts';
import { cutWindows } from '../../daemon/roles/windows/weight-files.ts';
import { quantizeRequest } from '../../proto/requests/requests.ts';
import { sha256 } from '../simulator/sha256.ts';
import { writePublishedCheckpoint } from '../support/checkpoints/generate.ts';
import { makeScratch } from '../support/quantd.ts';

const GIB = 2 ** 30;
const COMMANDS = {
  plain: { types: ['Q4_K_M'] },
  calibrated: { types: ['Q4_K_M'], calibration: { default: true } },
  best: {
    types: ['Q4_K_M'],
    best: true,
    refine: true,
    scoreChunks: 8,
    calibration: { default: true },
  },
};

/** Sizes are in GiB. Workers have as much memory as this machine. */
interface Home {
  readonly command: keyof typeof COMMANDS;
  readonly from: 'disk' | 'hub';
  readonly disk: number;
  readonly memory: number;
  readonly workerDisks?: readonly number[];
  readonly threads?: number;
  readonly hasCard?: true;
  /** What is left while it calibrates and refines. Default: nothing. */
  readonly spareMemory?: number;
  readonly options?: { readonly stream?: true; readonly keepSource?: true };
  readonly begun?: BegunWindows;
}

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let source: Source;
const runs = new Map<string, Awaited<ReturnType<typeof resolve>>>();

beforeAll(async () => {
  scratch = await makeScratch('strategy');
  await writePublishedCheckpoint(join(scratch.path, 'model'));
  const hashFile = () => Promise.reject(new Error('a strategy needs no digest'));
  source = await openSourceDirectory(join(scratch.path, 'model'), { hashFile });
  for (const [name, fields] of Object.entries(COMMANDS)) runs.set(name, await resolve(fields));
});
afterAll(async () => {
  await source.close();
  await scratch.remove();
});

async function resolve(fields: object) {
  const request = quantizeRequest.parse({
    kind: 'quantize',
    source: '/model',
    out: '/out',
    ...fields,
  });
  const drain = new AbortController().signal;
  const ports = {
    sha256,
    kernels: { sha256: async (bytes: Uint8Array) => sha256(bytes) },
    skipsWeights: true,
    clock: { now: () => 0 },
    parseYaml: async () => ({}),
    openTemplate: openChatTemplate,
  };
  // Selecting the outputs of a new folder uses no other port.
  const session = { request, source, ports, drain, report: () => undefined } as unknown as Session;
  const described = await describeSource(source, request, session.ports, drain);
  const destination = { outDir: '/out', isRelease: false };
  const { model, outputs } = await selectCommand(session, request, described, destination);
  const importance = await expectImportance(outputs.request, undefined, described, session.ports);
  const steps = resolveRun({
    source: model,
    outputs,
    importance,
    destination,
    calibrationChunks: 24,
  });
  let step = steps.next();
  while (!step.done) step = steps.next();
  const spec = step.value;
  const windows = cutWindows(source, described, longestPass(spec) && model.loadForward());
  return { spec, windows, files: described.files };
}

function describeHome(home: Home): RunConditions {
  const { spec, windows, files } = runs.get(home.command) ?? expect.unreachable();
  const { workerDisks = [], threads = 8, options, begun = {} } = home;
  const disk = { id: 'disk', drive: '/', freeBytes: home.disk * GIB };
  const memory = { memoryBytes: (home.memory * GIB) / 2, totalMemoryBytes: home.memory * GIB };
  const members = [Infinity, ...workerDisks].map((space, at) => ({
    ...memory,
    peer: String(at),
    isLocal: at === 0,
    speed: 1e11,
    spaceBytes: space * GIB,
  }));
  const [isOnHub, isCluster] = [home.from === 'hub', workerDisks.length > 0];
  return {
    spec: { ...spec, request: { ...spec.request, ...options } },
    weights: {
      files,
      isOnHub,
      hasAdapter: false,
      missingBytes: isOnHub ? totalBytes(files) : 0,
      cutWindows: () => windows,
    },
    disks: {
      data: disk,
      out: disk,
      outputs: { name: 'outputs', bytes: 16 * GIB, disk },
      begunMixBytes: 0,
      head: [],
      trialBytes: 0,
      cachedBytes: 0,
    },
    machines: {
      ...memory,
      threads,
      computes: threads > 0,
      hasCard: home.hasCard === true,
      spareMemoryBytes: (home.spareMemory ?? 0) * GIB,
      isCluster,
      prefersOneWindow: false,
      members,
      byteSeconds: 1e-8,
      workers: workerDisks.length,
      workersBytes: workerDisks.reduce((sum, space) => sum + space * GIB, 0),
      workersDownload: isOnHub && isCluster && !options?.keepSource,
      overlappingPeers: new Set(home.memory >= 16 ? members.map(({ peer }) => peer) : []),
    },
    begun,
  };
}

function summarize({
  stream,
  windowLayers,
  sharesSweeps,
  defersScore,
  overlaps,
}: Strategy): string {
  if (defersScore) return 'shared sweeps, but not for the score';
  if (stream !== undefined) return stream.homes?.holdsSource ? 'pooled' : 'streamed';
  const sweeps = sharesSweeps ? 'shared sweeps' : 'windows';
  const order = windowLayers === undefined ? 'one window' : sweeps;
  return overlaps.download ? `${order}, during the download` : order;
}

const plain = { command: 'plain', from: 'hub', disk: 500, memory: 16 } as const;
const calibrated = { command: 'calibrated', from: 'disk', disk: 500, memory: 128 } as const;
const best = { ...plain, command: 'best' } as const;

test.each<[string, Home, string]>([
  ['a plain type of a local source', { ...plain, from: 'disk' }, 'one window'],
  ['a plain type from a hub', plain, 'one window, during the download'],
  ['a disk that is smaller than the source', { ...plain, disk: 30 }, 'streamed'],
  ['--stream with ample space', { ...plain, options: { stream: true } }, 'streamed'],
  [
    '--stream of a local source',
    { ...plain, from: 'disk', options: { stream: true } },
    'one window',
  ],
  [
    '--keep-source on a small disk',
    { ...plain, disk: 30, options: { keepSource: true } },
    'one window',
  ],
  [
    'a stream that resumes with ample space',
    { ...plain, begun: { stream: { layers: 1, prefetches: true } } },
    'streamed',
  ],
  [
    'a coordinator without threads',
    { ...plain, disk: 30, threads: 0, workerDisks: [100] },
    'one window',
  ],
  ['a calibrated type', calibrated, 'one window'],
  ['a calibrated type beside a card', { ...calibrated, hasCard: true }, 'windows'],
  [
    'a calibrated type beside a card, on one thread',
    { ...calibrated, hasCard: true, threads: 1 },
    'one window',
  ],
  [
    'a calibrated type that has lost its card',
    { ...calibrated, begun: { storedLayers: 4 } },
    'windows',
  ],
  ['--best with ample memory', { ...best, from: 'disk', memory: 128 }, 'windows'],
  ['--best with little memory', { ...best, from: 'disk' }, 'shared sweeps'],
  ['--best whose outputs do not fit', { ...best, from: 'disk', disk: 15 }, 'shared sweeps'],
  [
    '--best that only just fits',
    { ...best, from: 'disk', disk: 19.7 },
    'shared sweeps, but not for the score',
  ],
  ['--best from a hub', best, 'shared sweeps, during the download'],
  [
    '--best that has begun with separate passes',
    { ...best, from: 'disk', begun: { storedLayers: 1, hasSeparatePasses: true } },
    'shared sweeps, but not for the score',
  ],
  ['--best on one disk of 30 GiB', { ...best, disk: 30 }, 'streamed'],
  ['--best on large machines', { ...best, memory: 128, workerDisks: [500, 500] }, 'one window'],
  [
    '--best on machines with little memory',
    { ...best, from: 'disk', workerDisks: [500, 500] },
    'shared sweeps',
  ],
  ['--best on three disks of 40 GiB', { ...best, disk: 40, workerDisks: [40, 40] }, 'pooled'],
  [
    '--best on disks that are too small together',
    { ...best, disk: 30, workerDisks: [5, 5] },
    'streamed',
  ],
])('%s', (_, home, expected) => {
  expect(summarize(chooseStrategy(describeHome(home)))).toBe(expected);
});

test('a run that only just fits reads the source once more, and says how much space would save that', () => {
  const describe = (disk: number): string | undefined => {
    const run = describeHome({ ...best, from: 'disk', disk });
    return describeExtraReads(run.spec, chooseStrategy(run));
  };
  const text = describe(19.7) ?? '';
  expect(text).toMatch(/reads the source 4 times; .* needs only 3$/);
  const [, size, unit] = /free ([\d.]+) ([MG])iB/.exec(text) ?? [];
  const missingGib = Number(size) / (unit === 'M' ? 1024 : 1);
  expect(describe(19.7 + 1.01 * missingGib)).toBeUndefined();
});

test('no size of the disk makes a large source take a read for each probe', () => {
  for (let disk = 16; disk < 24; disk += 0.1) {
    const strategy = chooseStrategy(describeHome({ ...best, from: 'disk', disk }));
    expect(strategy.sharesSweeps, `${disk} GiB`).toBe(true);
  }
});

test.each<[string, Home, WindowOverlap]>([
  ['one machine', { ...best, from: 'disk', memory: 32 }, 'blocks'],
  ['one thread', { ...best, from: 'disk', memory: 32, threads: 1 }, 'none'],
  ['a cluster with ample disks', { ...best, from: 'disk', workerDisks: [500, 500] }, 'all'],
  ['three disks of 50 GiB', { ...best, disk: 50, workerDisks: [50, 50] }, 'all'],
  ['three disks of 40 GiB', { ...best, disk: 40, workerDisks: [40, 40] }, 'all'],
  ['a cluster with little memory', { ...best, disk: 50, workerDisks: [50, 50], memory: 8 }, 'none'],
  ['disks that would have to download more', { ...best, disk: 30, workerDisks: [15, 15] }, 'none'],
])('the overlap of windows on %s', (_, home, overlap) => {
  expect(chooseStrategy(describeHome(home)).overlaps.windows).toBe(overlap);
});

test.each<[string, Partial<Home>, boolean]>([
  ['one machine with memory to spare', { spareMemory: 20 }, true],
  ['one machine with little memory to spare', { spareMemory: 2 }, false],
  ['a cluster', { spareMemory: 20, workerDisks: [500, 500] }, false],
  ['a stream', { spareMemory: 20, from: 'hub', options: { stream: true } }, false],
])('where the results of a window are kept on %s', (_, home, isHeld) => {
  const { heldBytes } = chooseStrategy(
    describeHome({ ...best, from: 'disk', memory: 32, ...home }),
  );
  expect(heldBytes !== undefined).toBe(isHeld);
});
