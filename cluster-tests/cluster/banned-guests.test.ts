/**
 * Goal: a guest that is banned takes back what it has signed, also of a stored matrix, and the run ends.
 * Method: a daemon's service with the real kernels. The words of two guests are put among its results.
 *
 * @module-tag long
 */

import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openDurableFolders } from '../../daemon/adapters/disk/durable-files.ts';
import { DiskFragmentStore } from '../../daemon/adapters/disk/fragment-store.ts';
import { LogFile } from '../../daemon/adapters/disk/log-file.ts';
import { openRunRecords } from '../../daemon/adapters/disk/run-records.ts';
import { loadForward, loadScratchSizes } from '../../daemon/adapters/native/forward.ts';
import { type Addon, loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { openLimits } from '../../daemon/limits/machine-limits.ts';
import { openGpuGuard } from '../../daemon/open-gpu-guard.ts';
import type { FinishedFiles } from '../../daemon/ports/index.ts';
import { GuestLedger } from '../../daemon/roles/guests/ledger.ts';
import { Offloading } from '../../daemon/roles/guests/offloading.ts';
import { findFinished, keepFinished } from '../../daemon/roles/sums/finished-matrices.ts';
import { Service } from '../../daemon/service.ts';
import { parseSettings } from '../../daemon/settings.ts';
import { readSelfTests } from '../../kernels/self-tests.mjs';
import type { RunEvent } from '../../proto/events/events.ts';
import type { Comparison, Signed } from '../../proto/reports/guests.ts';
import { quantizeRequest, type RunRequest, releaseRequest } from '../../proto/requests/requests.ts';
import { keptFiles } from '../simulator/fakes/durable-files.ts';
import { addonPath, root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeScratch } from '../support/quantd.ts';

const source = join(root, 'fixtures/tiny-gemma4');
const calibration = {
  files: [{ path: join(root, 'fixtures/evaluation.txt'), given: 'text' }],
  ...{ ctx: 16, chunks: 2 },
};
const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const onLoss = (why: string): never => expect.unreachable(why);
const clock = {
  now: () => performance.now(),
  after: (milliseconds: number, work: () => void) => {
    const timer = setTimeout(work, milliseconds);
    return () => clearTimeout(timer);
  },
};

const ledger = new GuestLedger(keptFiles(new Map()));
const matrices = new Map<string, Uint8Array>();
const finished: FinishedFiles = {
  find: async (id) => {
    const bytes = matrices.get(id);
    return bytes && { bytes, writtenAt: new Date() };
  },
  keep: async (id, bytes) => void matrices.set(id, bytes),
};
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let kernels: Addon;
let service: Service;
let offloading: Offloading;
/** The id of the measurement, whose folder is the first that a run writes to. */
let id = '';
const at = (...names: string[]): string => join(scratch.path, ...names);

beforeAll(async () => {
  scratch = await makeScratch('withdrawn');
  kernels = loadKernels({ addonPath, threads: 1 });
  mkdirSync(at('data'));
  const measurements = openDurableFolders(at('data', 'measurements'));
  const installed = { buildDirectory: '', addonPath, textDirectory: '', version: '99.0.0' };
  const args = ['--data', at('data'), '--threads', '1'];
  const limits = await openLimits(at('data'), clock);
  const log = new LogFile({
    directory: at('data', 'log'),
    machine: 'nas',
    hasMessages: false,
    onLoss,
  });
  const gpuGuard = await openGpuGuard({
    ...{ gpu: undefined, peers: undefined, kernels, sha256, limits, log },
    settings: { dataDirectory: at('data') },
    tools: { measurements, finished },
  });
  service = new Service({
    settings: parseSettings(args, process.env, { ...installed, selfTests: readSelfTests() }),
    ...{ kernels, sha256, clock, peers: undefined, helps: () => [], guestAccess: { ledger } },
    limits,
    log,
    gpuGuard,
    gpu: { cards: [], time: async () => undefined },
    records: await openRunRecords(at('data', 'runs')),
    tools: {
      openForward: () => loadForward({ addonPath, planRegisters, threads: 1 }),
      findCardShare: () => 0,
      sizeScratch: loadScratchSizes({ addonPath, planRegisters }),
      openTuning: () => loadForward({ addonPath, planRegisters, threads: 1 }),
      multiplicationsPerSecond: async () => 1,
      measurements: {
        ...measurements,
        open: async (folder) => {
          const files = await measurements.open(folder);
          const write: typeof files.write = (...file) => {
            id ||= folder;
            return files.write(...file);
          };
          return { ...files, write };
        },
      },
      store: await DiskFragmentStore.open(at('data', 'leaves'), 1e9),
      ...{ finished, cacheBytes: 0, drawNumber: () => 1 },
    },
  });
  await quantize('right');
  // As an interrupted run of the same model from a hub has left them.
  offloading = new Offloading({
    guestAccess: { ledger },
    clock,
    sha256,
    measurements,
    onNotice: () => undefined,
  });
  const remote = { hubUrl: 'http://hub', repository: 'org/name', commit: 'ab' };
  const files = readdirSync(source)
    .filter((file) => file.endsWith('.safetensors'))
    .map((file) => ({ file, bytes: statSync(join(source, file)).size }));
  await offloading.open({ remote }, files, []);
});
afterAll(async () => {
  await service.close();
  kernels.close();
  await scratch.remove();
});

/** @param liar is banned when the outputs are open */
async function carryOut(request: RunRequest, liar?: string): Promise<RunEvent[]> {
  const events: RunEvent[] = [];
  const run = await service.runs.submit(request, {});
  await run.follow((event) => {
    events.push(event);
    if (event.type === 'plan' && liar !== undefined) void ban(liar);
  }, new AbortController().signal);
  expect(events.filter(({ type }) => type === 'fault')).toEqual([]);
  return events;
}

/** @returns for each beginning of the run, whether it has measured */
async function quantize(out: string, liar?: string): Promise<boolean[]> {
  const asked = { kind: 'quantize', source, types: ['Q4_K_M'], out: at(out), calibration };
  const events = await carryOut(quantizeRequest.parse(asked), liar);
  return events.flatMap((event) => (event.type === 'imatrix' ? !event.measuredAt : []));
}

const ban = (owner: string): Promise<void> =>
  ledger.ban({ owner, peer: owner, name: owner }, 'it lied');

function wordOf(owner: string, units: Signed['units'], sums?: Comparison['sums']): Comparison {
  const signature = Buffer.alloc(64, owner).toString('base64');
  const by = (invite: string): Signed => ({ peer: invite, units, signature, invite });
  return { what: 'some work', sums, isSame: true, first: by(owner), second: by('honest') };
}

test('a cached imatrix is reused until a guest that contributed to it is banned', async () => {
  matrices.clear();
  await offloading.keep(wordOf('a', [], { id, group: 0 }));
  expect([await quantize('first'), await quantize('second')]).toEqual([[true], [false]]);
  await ban('a');
  expect([await quantize('third'), await quantize('fourth')]).toEqual([[true], [false]]);
});

test('a run whose imatrix turns out to be wrong recalibrates, and replaces its outputs', async () => {
  const [name = ''] = matrices.keys();
  const ports = { finished, kernels, sha256 };
  const stored = await findFinished(name, ports);
  if (stored === undefined) throw new Error('no matrix is stored');
  for (const { sums } of stored.matrix.entries) sums.reverse();
  await keepFinished(name, { ...stored, offloaded: [wordOf('b', [], { id, group: 0 })] }, ports);
  expect(await quantize('wrong', 'b')).toEqual([false, true]);
  expect(digestsOf(at('wrong'))).toEqual(digestsOf(at('right')));
});

test('a finished output with blocks from a banned guest is kept, and reported', async () => {
  const asked = { kind: 'release', source, types: ['Q8_0'], out: at('release'), name: 'm' };
  await carryOut(releaseRequest.parse(asked));
  const [line = ''] = readFileSync(at('release/m-GGUF/attestations.ndjson'), 'utf8').split('\n');
  await offloading.keep(wordOf('c', JSON.parse(line).units));
  await ban('c');
  const events = await carryOut(releaseRequest.parse(asked));
  expect(events.filter((event) => event.type === 'notice' && /guest/.test(event.text))).toEqual([
    expect.objectContaining({ text: expect.stringContaining('m-Q8_0.gguf was finished earlier') }),
  ]);
});
