/**
 * Goal: a queue with `--spread` keeps twenty guests busy that have agreed in advance, and nobody types anything.
 * Method: the real dispatcher and the guests' real guards, in virtual time. A model has 16 GB, and takes two hours at
 * the coordinator's speed. The guests have from half to twice that speed, and 100 Mbit/s down and 20 up.
 */

import { expect, test } from 'vitest';
import type { SoloWork } from '../../daemon/core/spread/solo-work.ts';
import type { Clock, ConnectedPeer, Method, Network } from '../../daemon/ports/index.ts';
import { GuestLedger } from '../../daemon/roles/guests/ledger.ts';
import type { RunPorts } from '../../daemon/roles/runs/run-ports.ts';
import type { Builder } from '../../daemon/roles/spread/builder.ts';
import { Dispatcher } from '../../daemon/roles/spread/dispatcher.ts';
import { SpreadJob } from '../../daemon/roles/spread/spread-job.ts';
import { GuestWorker } from '../../daemon/roles/worker/guest-worker.ts';
import { Deferred } from '../../daemon/util/deferred.ts';
import { Mutex } from '../../daemon/util/mutex.ts';
import { Watchers } from '../../daemon/util/watchers.ts';
import type { Assign, AssignResult, Request } from '../../proto/peer/peer-messages.ts';
import { parseLimits } from '../../proto/requests/limit-options.ts';
import { sampleCount } from '../support/soak.ts';
import { keptFiles } from './fakes/durable-files.ts';
import { rngOf } from './rng.ts';
import { sha256 } from './sha256.ts';
import { Process, World } from './world.ts';

const [GUESTS, MODELS] = [20, sampleCount(100, 30)];
const LINE = { toBytesPerSecond: 12e6, fromBytesPerSecond: 2.5e6 };
const SECONDS = 7200;
const WORK: SoloWork = {
  stages: [{ stage: 'quantize', seconds: SECONDS }],
  speeds: { bytesPerSecond: 1e8, multiplicationsPerSecond: 1e8 },
  sourceBytes: 16e9,
  outputBytes: 5e9,
  quickBytes: 0,
  extents: 1000,
  diskBytes: 30e9,
  ramBytes: 2e9,
};
const RESULT: AssignResult = {
  delivery: 'ab'.repeat(32),
  deliveryBytes: 1,
  attestations: 'cd'.repeat(32),
  attestationsBytes: 1,
  signature: new Uint8Array(64),
  seconds: SECONDS,
};
// Hours of one tick a second would take this test minutes.
const TICK_MS = 300_000;
const PROGRESS_STEPS = 8;

function sleep(clock: Clock, seconds: number, signal: AbortSignal): Promise<void> {
  const over = new Deferred<void>(signal);
  return over.promise.finally(clock.after(1000 * seconds, over.resolve));
}

async function makeGuest(index: number, clock: Clock) {
  const pace = 0.5 * 4 ** (index / (GUESTS - 1));
  const guard = await GuestWorker.open({
    limits: () => parseLimits({ agree: ['org/*'], dailyDownload: '500GiB' }),
    spendDownload: () => true,
    isGuest: () => true,
    sha256,
    sign: sha256,
    files: keptFiles(new Map()),
    checkHub: () => undefined,
  });
  const spans: { fromMs: number; toMs: number }[] = [];
  const assign: Method<Assign> = {
    most: 1,
    run: async (work) => {
      const fromMs = clock.now();
      await sleep(clock, WORK.sourceBytes / LINE.toBytesPerSecond, work.signal);
      for (let done = 1; done <= PROGRESS_STEPS; done++) {
        await sleep(clock, SECONDS / pace / PROGRESS_STEPS, work.signal);
        const progress = { stage: 'quantize', done, total: PROGRESS_STEPS, perSecond: 1 };
        work.part({ kind: 'assign', progress });
      }
      // Only work that was finished counts.
      spans.push({ fromMs, toMs: clock.now() });
      await work.answer({ kind: 'assign', result: RESULT });
    },
  };
  const speeds = { bytesPerSecond: 1e8 * pace, multiplicationsPerSecond: 1e8 * pace };
  const hello = { name: `guest-${index}`, threads: 8, diskBytes: 100e9, ramBytes: 8e9, ...speeds };
  const connected = { peer: hello.name, role: 'guest', hello, isFar: true, link: () => LINE };
  return {
    connected: connected as ConnectedPeer,
    methods: guard.methods({ assign }),
    spans,
    uplink: new Mutex(),
  };
}

test('guests with a standing agreement work nearly all the time while the queue has models for them', async () => {
  const world = new World(rngOf(1));
  const { clock } = new Process(world, 'nas');
  const guests = await Promise.all(
    Array.from({ length: GUESTS }, (_, index) => makeGuest(index, clock)),
  );
  const guestOf = (peer: string) => guests.find(({ connected }) => connected.peer === peer);
  const firstStartMs = clock.now();
  let lastStartMs = firstStartMs;
  const started = new Set<string>();
  const network = {
    listen: ({ connected }: { connected: (peer: ConnectedPeer) => void }) => {
      for (const guest of guests) connected(guest.connected);
      return () => undefined;
    },
    call: (
      peer: string,
      request: Request,
      options: { signal: AbortSignal; onPart: (part: unknown) => void },
    ) =>
      new Promise((resolve, reject) => {
        if (request.kind === 'assign' && !started.has(request.origin.repository)) {
          started.add(request.origin.repository);
          lastStartMs = clock.now();
        }
        const { signal, onPart: part } = options;
        const answer = async (result: unknown): Promise<void> => resolve(result);
        const method = guestOf(peer)?.methods[request.kind] as Method<Request>;
        method.run({ caller: 'nas', request, signal, part, answer }).catch(reject);
      }),
  } as unknown as Network;
  const ledger = new GuestLedger({ write: async () => undefined });
  const ports = {
    clock: {
      now: () => clock.now(),
      after: (ms: number, work: () => void) => clock.after(Math.max(ms, TICK_MS), work),
    },
    offer: { bytesPerSecond: 0 },
    network: () => undefined,
    guestAccess: {
      ledger,
      guestNetwork: { network, ownerOf: (peer: string) => `invite of ${peer}` },
    },
    sha256,
    isSigned: () => true,
  } as unknown as RunPorts;
  const dispatcher = new Dispatcher(ports, {} as Builder, {
    isPaused: () => false,
    changes: new Watchers(),
  });

  const makeModel = (run: number): Promise<unknown> => {
    const never = new AbortController().signal;
    const origin = { hubUrl: 'http://hub', repository: `org/m${run}`, commit: 'ab'.repeat(20) };
    const job = new SpreadJob({
      run,
      id: run.toString(16).padStart(32, '0'),
      assign: { kind: 'assign', origin, description: Uint8Array.of(1) },
      ask: { kind: 'ask', origin, bytes: WORK.sourceBytes },
      work: WORK,
      hub: undefined,
      shares: new Map(),
      readText: async () => new Uint8Array(),
      onShare: () => undefined,
      report: () => undefined,
    });
    const upload = () => sleep(clock, WORK.outputBytes / 2 / LINE.fromBytesPerSecond, never);
    return dispatcher.withResult(job, never, ({ right }) =>
      Promise.all(right.map(({ peer }) => guestOf(peer)?.uplink.run(upload))),
    );
  };
  let isDone = false;
  const queue = dispatcher.withMachines(async () => {
    await Promise.all(Array.from({ length: MODELS }, (_, index) => makeModel(index + 1)));
    isDone = true;
  });
  await new Promise(setImmediate);
  await world.run(() => isDone || world.nowMs > 1000 * SECONDS * MODELS);
  expect(isDone).toBe(true);
  await queue;

  const busyMs = guests
    .flatMap(({ spans }) => spans)
    .reduce((sum, { fromMs, toMs }) => sum + Math.max(0, Math.min(toMs, lastStartMs) - fromMs), 0);
  const busyShare = busyMs / (GUESTS * (lastStartMs - firstStartMs));
  const hours = world.nowMs / 3_600_000;
  console.log(
    `${MODELS} models in ${hours.toFixed(1)} h; busy ${(100 * busyShare).toFixed(1)} % until the last one began`,
  );
  expect(busyShare).toBeGreaterThan(0.85);
  expect(hours).toBeLessThan((MODELS * SECONDS) / 3600 / 5);
}, 120_000);
