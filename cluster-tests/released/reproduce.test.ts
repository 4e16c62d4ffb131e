/**
 * Goal: what a released version has made can be made again by this one, also after it gets other kernels.
 * Method: a daemon's service with the real kernels and the digests of one more type; of the release
 * only what its maker would hand on is there: lockfile, signature and texts.
 */

import { createHash } from 'node:crypto';
import { cp, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openDurableFolders } from '../../daemon/adapters/disk/durable-files.ts';
import { openFinishedFiles } from '../../daemon/adapters/disk/finished-files.ts';
import { DiskFragmentStore } from '../../daemon/adapters/disk/fragment-store.ts';
import { LogFile } from '../../daemon/adapters/disk/log-file.ts';
import { openRunRecords } from '../../daemon/adapters/disk/run-records.ts';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import { type Addon, loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { Service } from '../../daemon/service.ts';
import { parseSettings } from '../../daemon/settings.ts';
import { readSelfTests } from '../../kernels/self-tests.mjs';
import type { RunEvent } from '../../proto/events/events.ts';
import type { SelfTests } from '../../proto/self-tests.ts';
import { addonPath } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const own = readSelfTests();

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let kernels: Addon;
beforeAll(async () => {
  scratch = await makeScratch('released');
  kernels = loadKernels({ addonPath, threads: 1 });
  const release = join(root, 'fixtures/released/0.1.0/release');
  await cp(release, join(scratch.path, 'release'), { recursive: true });
  await mkdir(join(scratch.path, 'data'));
});
afterAll(async () => {
  kernels.close();
  await scratch.remove();
});

const onLoss = (why: string): never => expect.unreachable(why);

/** What a daemon says whose kernels give `selfTests`. */
async function reproduce(selfTests: SelfTests): Promise<RunEvent[]> {
  const data = join(scratch.path, 'data');
  const installed = { buildDirectory: '', addonPath, textDirectory: '', version: '99.0.0' };
  const service = new Service({
    settings: parseSettings(['--data', data, '--threads', '1'], {}, { ...installed, selfTests }),
    kernels,
    sha256: (bytes) => createHash('sha256').update(bytes).digest(),
    clock: {
      now: () => performance.now(),
      after: (milliseconds, work) => {
        const timer = setTimeout(work, milliseconds);
        return () => clearTimeout(timer);
      },
    },
    peers: undefined,
    helps: () => [],
    records: await openRunRecords(join(data, 'runs')),
    log: new LogFile({ directory: join(data, 'log'), machine: 'nas', hasMessages: false, onLoss }),
    tools: {
      openForward: () => loadForward({ addonPath, planRegisters, threads: 1 }),
      openTuning: () => loadForward({ addonPath, planRegisters, threads: 1 }),
      multiplicationsPerSecond: async () => 1,
      int8MultiplicationsPerSecond: async () => 1,
      measurements: openDurableFolders(join(data, 'measurements')),
      finished: openFinishedFiles(join(data, 'matrices')),
      store: await DiskFragmentStore.open(join(data, 'leaves'), 1e9),
      cacheBytes: 0,
      drawNumber: () => 1,
    },
  });
  const events: RunEvent[] = [];
  const source = join(root, 'fixtures/tiny-gemma4-k');
  const request = { kind: 'reproduce', release: join(scratch.path, 'release'), source } as const;
  try {
    const run = await service.runs.submit({ ...request, calibration: [], keep: false }, {});
    await run.follow((event) => events.push(event), new AbortController().signal);
    return events;
  } finally {
    await service.close();
  }
}

const other = 'f'.repeat(64);

test('a 0.1.0 release is still reproduced after a kernel for a new type is added', async () => {
  const events = await reproduce({ ...own, types: { ...own.types, Q9_K: other } });
  expect(events.find(({ type }) => type === 'reproduced')).toMatchObject({
    isSame: true,
    differences: 0,
  });
  expect(events.at(-1)?.type).toBe('done');
});

test('if a kernel that the release used has changed, nothing is computed', async () => {
  const events = await reproduce({ ...own, types: { ...own.types, Q4_K: other } });
  const key = expect.stringContaining('contracts.types.Q4_K');
  expect(events.at(-1)).toMatchObject({ type: 'fault', code: 'QD-6530', key });
});
