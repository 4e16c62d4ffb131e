/**
 * Chances: how often a wrong result is left when liars are among twenty owners.
 *
 *   liars, jobs, seed ──▶ the real Twice, Lending and GuestLedger; machines that only sign ──▶ wrong results
 *
 * Without disks and networks, so that runs of thousands of jobs are quick. The trusted cluster is one of the twenty.
 */

import { attestedBytes } from '../../daemon/core/plan/attestation.ts';
import { leaseOf } from '../../daemon/core/plan/leased-task.ts';
import type { CallOptions, Network } from '../../daemon/ports/index.ts';
import { CrossCheck, type Job } from '../../daemon/roles/guests/cross-check.ts';
import { GuestLedger } from '../../daemon/roles/guests/ledger.ts';
import { Offloading } from '../../daemon/roles/guests/offloading.ts';
import { Deferred } from '../../daemon/util/deferred.ts';
import { OfflineError, RefusedError } from '../../proto/peer/peer-faults.ts';
import type { Lease, LeasedTask, MadeUnit } from '../../proto/peer/peer-messages.ts';
import { falseSignature, isSigned } from './daemons.ts';
import { keptFiles } from './fakes/durable-files.ts';
import { peerOf } from './fakes/network.ts';
import { rngOf } from './rng.ts';
import { sha256 } from './sha256.ts';
import { Process, World } from './world.ts';

export interface Liars {
  readonly count: number;
  readonly isGang: boolean;
  /** `one`: a single lie of them all; `each`: one of each; or a share of their results. */
  readonly lies: 'one' | 'each' | number;
  /** What they do in place of answering, or of sending what they have signed. */
  readonly fail?: 'silence' | 'leaving' | 'refusal' | 'no bytes';
  /** In place of chance. */
  readonly draws?: number;
  /** Of a job; about 100 otherwise. */
  readonly jobMs?: number;
}

const GUESTS = 19;
const ORIGIN = { hubUrl: 'hub', repository: 'org/world', commit: 'ab' };
const OFFER = { threads: 1, ramBytes: 1, diskBytes: 1, bytesPerSecond: 1 };

const madeOf = (job: number, lie: number): MadeUnit[] => [
  { unit: job.toString(16).padStart(64, '0'), digest: Uint8Array.of(lie) },
];

/** @returns the wrong results that nobody has withdrawn, and why each owner is banned */
export async function playLiars(
  liars: Liars,
  jobs: number,
  seed: number,
): Promise<{ wrong: number; out: string[] }> {
  const world = new World(rngOf(seed));
  const { clock } = new Process(world, 'home');
  const guestNetwork = {
    ...{ network: guestsOf(world, liars), ownerOf: (peer: string) => peer, isSigned },
    ...{ ban: async () => undefined, isPublic: async () => true },
    draw: () => liars.draws ?? world.rng.between(0, 999_999) / 1e6,
    sign: (message: Uint8Array) => falseSignature('home', message),
  };
  const offloading = new Offloading({
    ...{
      guestAccess: { ledger: new GuestLedger(keptFiles(new Map())), guestNetwork },
      clock,
      sha256,
    },
    ...{ measurements: { open: async () => keptFiles(new Map()) }, onNotice: () => undefined },
  });
  const waiting = Array.from({ length: jobs }, (_, job) => job);
  const units = waiting.flatMap((job) => madeOf(job, 0).map(({ unit }) => unit));
  const { ask } = await offloading.open({ remote: ORIGIN }, [], units);
  const jobOf = (index: number): Job<Lease> => ({
    ...{
      index,
      what: '',
      request: leaseOf([{ task: index } as LeasedTask], { run: '', sources: [], assemblers: [] }),
      units: [units[index] ?? ''],
    },
    ...{ claimOf: (answer) => answer, seconds: () => 1, read: async () => undefined },
    take: (pull) =>
      pull(async (_, from) => {
        if (liars.fail === 'no bytes' && Number(from) < liars.count) throw new Error('absent');
      }),
    toMembers: async () =>
      void clock.after(100, () => twice.onMemberResult(index, madeOf(index, 0))),
  });
  const next = () => (waiting.length > 0 ? jobOf(waiting.pop() ?? 0) : undefined);
  const kind = { run: '', ask, atOnce: 1, freeSpaceOf: () => 4, next, stop: new AbortController() };
  const twice: CrossCheck<Lease> = new CrossCheck(
    { ...kind, fitting: (sessions) => sessions },
    offloading,
    guestNetwork,
  );
  twice.start();
  while (waiting.length > 0) await world.pass(1000);
  await world.pass(10_000);
  await twice.stop(true);
  kind.stop.signal.throwIfAborted();
  const out = Object.values(offloading.ports.guestAccess.ledger.entries).flatMap(
    (each) => each.out?.why ?? [],
  );
  const wrong = offloading.standing.filter(
    ({ isSame, first }) => isSame && first.units[0]?.[1] !== '00',
  ).length;
  return { wrong, out };
}

/** The share of the seeds from 1 to `runs` that leave something wrong. */
export async function chanceOf(liars: Liars, jobs: number, runs: number): Promise<number> {
  let spoilt = 0;
  for (let seed = 1; seed <= runs; seed++) {
    if ((await playLiars(liars, jobs, seed)).wrong > 0) spoilt++;
  }
  return spoilt / runs;
}

/** The table of docs/trust.md. */
export async function printChances(): Promise<void> {
  const rows = [
    ['one', 19, 400],
    ['each', 19, 400],
    [0.01, 8300, 1],
    [1, 400, 5],
  ] as const;
  for (const [lies, jobs, runs] of rows) {
    const chances: number[] = [];
    for (const count of [2, 5, 10])
      chances.push(await chanceOf({ count, isGang: true, lies }, jobs, runs));
    console.log(
      `lies ${lies}, ${jobs} jobs, ${runs} runs; gangs of 2, 5, 10: ${chances.join(', ')}`,
    );
  }
}

/** Guests 0 to count − 1 lie, and only as first makers or to confirm their gang. */
function guestsOf(world: World, { count, isGang, lies, fail, jobMs = 100 }: Liars): Network {
  const { rng } = world;
  const firsts = new Map<number, number>();
  const lied = new Set<number>();
  const lieOf = (guest: number, job: number): number => {
    const first = firsts.get(job);
    if (first !== undefined) return isGang && guest < count ? first : 0;
    const isDue = lies === 'one' ? lied.size === 0 : !lied.has(guest);
    const isLie = guest < count && (typeof lies === 'number' ? rng.chance(lies) : isDue);
    if (isLie) lied.add(guest);
    firsts.set(job, Number(isLie));
    return Number(isLie);
  };
  const call = async (to: string, asked: Lease, { use, signal }: CallOptions<Lease>) => {
    if (asked.kind !== 'lease') return {};
    if (Number(to) < count && fail === 'silence') await new Deferred(signal).promise;
    if (Number(to) < count && (fail === 'leaving' || fail === 'refusal')) {
      throw new (fail === 'leaving' ? OfflineError : RefusedError)('no');
    }
    const made = asked.tasks.flatMap(({ task }) => madeOf(task, lieOf(Number(to), task)));
    await new Promise<void>((done) =>
      world.at(rng.between(jobMs / 2, 1.5 * jobMs), undefined, 'made', done),
    );
    return await use?.({ kind: 'lease', made, signature: falseSignature(to, attestedBytes(made)) });
  };
  const listen: Network['listen'] = ({ connected }) => {
    for (let guest = 0; guest < GUESTS; guest++) connected?.(peerOf(String(guest), 'guest', OFFER));
    return () => undefined;
  };
  const nothing = (): void => undefined;
  return { self: 'home', call, listen, amend: nothing, serve: () => nothing } as unknown as Network;
}
