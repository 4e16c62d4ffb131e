/**
 * Runs each guest job on the CPU of a second machine, and accepts the result only if both sign the same digests.
 *
 *   job ──▶ a guest signs ──▶ drawn: second invite ──▶ the same digests ──▶ pulled from the first, stored
 *                                    a member ◀── they differ
 *                                       └──▶ its result counts; any guest that signed a different one is banned
 *
 * The second machine is drawn from all invites, busy or not: otherwise colluding guests could select each other
 * by staying idle. Trusted members keep working and compute whatever guests have not delivered. Read next:
 * docs/trust.md.
 */

import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type {
  Ask,
  Lease,
  MadeUnit,
  PeerId,
  ResultOf,
  RunId,
  StageLease,
} from '../../../proto/peer/peer-messages.ts';
import type { Comparison, Signed } from '../../../proto/reports/guests.ts';
import { type Attestation, attestedBytes } from '../../core/plan/attestation.ts';
import type { BlobProvider, Network } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { TaskGroup } from '../../util/task-group.ts';
import { every } from '../shared/interval.ts';
import type { GuestNetwork } from './guest-network.ts';
import type { Offloading } from './offloading.ts';
import { type Session, Sessions } from './sessions.ts';

export type { Session } from './sessions.ts';

/** Pulls from the guest that has a result. */
export type Pull = <Bytes>(
  work: (network: Network, from: PeerId, signal: AbortSignal) => Promise<Bytes>,
) => Promise<Bytes>;

export interface Job<Asked extends Lease | StageLease> extends Pick<Comparison, 'what' | 'sums'> {
  readonly index: number;
  readonly request: Asked;
  /** The ids that a complete answer has digests for. */
  readonly units: readonly string[];
  /** What the guest claims to have computed, according to its answer. */
  claimOf(answer: ResultOf<Asked>): Omit<Attestation, 'peer'>;
  /** How long the guest should take to answer, and to send the result. */
  seconds(session: Session): number;
  /** Serves only the bytes that a guest needs for this job. */
  readonly read: BlobProvider['read'];
  /** Stores the confirmed result. `pull` rejects if its callback does; the callback must verify the bytes. */
  take(pull: Pull, attestation: Attestation): Promise<void>;
  /** Hands the job to the trusted members, which ends in a call to `onMemberResult`. */
  toMembers(): Promise<void>;
}

export interface JobKind<Asked extends Lease | StageLease> {
  readonly run: RunId;
  readonly ask: () => Promise<Ask | undefined>;
  /** Leases that a guest computes at a time. */
  readonly atOnce: number;
  /** Selects the guests that are worth giving a job. */
  fitting(sessions: readonly Session[]): readonly Session[];
  /** How many results a guest has space for. */
  freeSpaceOf(session: Session): number;
  /** A job that is not open. */
  next(isOpen: (index: number) => boolean): Job<Asked> | undefined;
  /** Called with the jobs that trusted members should leave to guests, whenever they change. */
  onOffloaded?(indexes: readonly number[]): void;
  /** Called when stored results may depend on an attestation from a banned invite. */
  onWithdrawn?(): Promise<void>;
  /** Ends the run with a failure of this machine. */
  readonly stop: AbortController;
}

interface GuestAttestation extends Attestation {
  readonly session: Session;
}

interface Open<Asked extends Lease | StageLease> {
  readonly job: Job<Asked>;
  readonly words: GuestAttestation[];
  readonly over: AbortController;
  /** Aborted when the guests need not keep their results. */
  readonly released: AbortController;
  /** The guest that computes it now. */
  at?: Session | undefined;
  /** The invite drawn to recompute it. */
  drawn?: string | undefined;
  phase: 'lent' | 'home' | 'taken';
}

const TICK_MS = 1000;
// A guest gets this multiple of its expected time, within these limits, whatever speed it claims.
const TIMEOUT = 10;
const TIMEOUT_MS_MIN = 120_000;
const TIMEOUT_MS_MAX = 12 * 3_600_000;
// Limits the jobs that can pile up waiting for a slow cross-check.
const OPEN_PER_LEASE = 3;
// Each takes memory for one extent or one layer's sums, and leaves the other streams to trusted members.
const PULLS_MAX = 8;
const MISSED = 'accepted three tasks in a row without returning a result';

/** A guest did not send the result that it signed. */
class NotSent extends Error {}

export class CrossCheck<Asked extends Lease | StageLease> {
  readonly #kind: JobKind<Asked>;
  readonly #offloading: Offloading;
  readonly #guestNetwork: GuestNetwork;
  readonly #sessions: Sessions;
  readonly #open = new Map<number, Open<Asked>>();
  /** Work that changes results or the ledger; guests' leases are not awaited. */
  readonly #busy = new TaskGroup((error) => this.#kind.stop.abort(error));
  readonly #pulls = new Semaphore(PULLS_MAX);
  #stops: (() => void)[] = [];
  #offloaded = '';

  constructor(kind: JobKind<Asked>, offloading: Offloading, guestNetwork: GuestNetwork) {
    this.#kind = kind;
    this.#offloading = offloading;
    this.#guestNetwork = guestNetwork;
    this.#sessions = new Sessions({
      ...offloading.ports,
      ...kind,
      guestNetwork,
      ledger: offloading.ports.guestAccess.ledger,
      onChange: () => this.#give(),
    });
  }

  start(): void {
    const read: BlobProvider['read'] = async (to, blob, ...part) => {
      for (const { at, job } of blob.run === this.#kind.run ? [...this.#open.values()] : []) {
        const bytes = at?.peer === to.peer ? await job.read(to, blob, ...part) : undefined;
        if (bytes !== undefined) return bytes;
      }
      return undefined;
    };
    const { clock } = this.#offloading.ports;
    this.#stops = [
      this.#guestNetwork.network.serve({ read }),
      every(clock, TICK_MS, () => this.#give()),
    ];
    this.#sessions.start();
  }

  /** @param isSealed as Machines.stop */
  async stop(isSealed: boolean | undefined): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop();
    for (const open of this.#open.values()) this.#close(open);
    this.#sessions.stop(isSealed);
    await this.settled();
  }

  /** Resolves when nothing is being stored, and every invite known to have signed a wrong result is banned. */
  settled(): Promise<void> {
    return this.#busy.ended();
  }

  isOpen(index: number): boolean {
    return this.#open.has(index);
  }

  /** Drops a job without a verdict. */
  drop(index: number): void {
    const open = this.#open.get(index);
    if (open !== undefined) this.#close(open);
  }

  /** A trusted member computed the job, on request or by finishing first: its result settles all attestations. */
  onMemberResult(index: number, made: readonly MadeUnit[]): void {
    const open = this.#open.get(index);
    if (open === undefined) return;
    const { job, words, phase } = open;
    const { network, sign } = this.#guestNetwork;
    const home = { peer: network.self, made, signature: sign(attestedBytes(made)) };
    const confirmed = words.filter((attestation) => {
      const isSame = isWhole(job, attestation) && agree(attestation.made, made);
      const compared = comparisonOf(job, isSame, attestation, home);
      if (phase !== 'taken' || !isSame) this.#busy.add(this.#offloading.keep(compared));
      if (!isSame)
        this.#ban(attestation.session, `signed a wrong result for ${job.what}`, compared);
      return isSame;
    });
    this.#close(open, confirmed);
    this.#give();
  }

  /** Cross-checks first, since results are waiting for them. */
  #give(): void {
    if (this.#stops.length === 0) return;
    const kind = this.#kind;
    const { ledger } = this.#offloading.ports.guestAccess;
    const sessions = kind.fitting(
      [...this.#sessions.all.values()].filter(({ owner }) => !ledger.isOut(owner)),
    );
    const isFree = (session: Session): boolean =>
      session.computing < kind.atOnce && ledger.hasSpace(session.owner);
    for (const open of this.#open.values()) {
      if (open.phase !== 'lent' || open.at !== undefined) continue;
      if (!sessions.some(({ owner }) => owner === open.drawn)) this.#draw(open, sessions);
      const session = sessions.find((each) => each.owner === open.drawn && isFree(each));
      if (session !== undefined) this.#lease(open, session);
    }
    // Each keeps space for one more result, so that the results it holds never block its cross-checks.
    const mayBegin = (session: Session): boolean =>
      isFree(session) &&
      session.computing + session.keeping + 1 < kind.freeSpaceOf(session) &&
      this.#open.size < OPEN_PER_LEASE * kind.atOnce * sessions.length;
    for (const session of sessions.flatMap((each) => Array<Session>(kind.atOnce).fill(each))) {
      const job = mayBegin(session) ? kind.next((index) => this.#open.has(index)) : undefined;
      if (job === undefined) continue;
      const [over, released] = [new AbortController(), new AbortController()];
      const open: Open<Asked> = { job, words: [], over, released, phase: 'lent' };
      this.#open.set(job.index, open);
      this.#lease(open, session);
    }
    this.#reportOffloaded();
  }

  #reportOffloaded(): void {
    const offloaded = [...this.#open].flatMap(([index, { phase }]) =>
      phase === 'home' ? [] : index,
    );
    if (offloaded.join() === this.#offloaded) return;
    this.#offloaded = offloaded.join();
    this.#kind.onOffloaded?.(offloaded);
  }

  /** The trusted members together are as likely to be drawn as one invite. */
  #draw(open: Open<Asked>, sessions: readonly Session[]): void {
    const first = open.words[0]?.session.owner;
    const others = [...new Set(sessions.map(({ owner }) => owner))].filter(
      (owner) => owner !== first,
    );
    open.drawn = others[Math.floor(this.#guestNetwork.draw() * (others.length + 1))];
    if (open.drawn === undefined) this.#toMembers(open);
  }

  #toMembers(open: Open<Asked>): void {
    open.phase = 'home';
    open.released.abort();
    this.#busy.add(open.job.toMembers());
  }

  #lease(open: Open<Asked>, session: Session): void {
    const { clock, guestAccess } = this.#offloading.ports;
    const givenMs = clock.now();
    const late = this.#late(open.job, session);
    const signal = AbortSignal.any([open.over.signal, session.leave.signal]);
    open.at = session;
    session.computing++;
    guestAccess.ledger.leased(session, 1);
    let isComputing = true;
    const ended = (): void => {
      if (!isComputing) return;
      isComputing = false;
      late();
      open.at = undefined;
      session.computing--;
      guestAccess.ledger.leased(session, -1);
    };
    const use = async (answer: ResultOf<Asked>): Promise<void> => {
      const attestation = { ...open.job.claimOf(answer), peer: session.peer, session };
      if (
        !this.#guestNetwork.isSigned(
          session.peer,
          attestedBytes(attestation.made),
          attestation.signature,
        )
      ) {
        throw new NotSent();
      }
      ended();
      session.hasAnswered = true;
      session.keeping++;
      this.#signed(open, attestation);
      const kept = new Deferred<void>(AbortSignal.any([signal, open.released.signal]));
      await kept.promise.catch(() => undefined);
      session.keeping--;
    };
    const failed = (error: unknown): void => {
      ended();
      if (!open.over.signal.aborted) this.#failed(session, error, givenMs);
      if (open.words.length === 0) this.#close(open);
    };
    // Two graphics cards with the same driver bug would confirm each other.
    const request = { ...open.job.request, isCpuOnly: open.words.length > 0 || undefined };
    this.#guestNetwork.network
      .call(session.peer, request, { signal, use })
      .catch(failed)
      .then(() => this.#give())
      .catch((error: unknown) => this.#kind.stop.abort(error));
  }

  /** Ends the session of a guest that takes too long. @returns a function that cancels the timeout */
  #late(job: Job<Asked>, session: Session): () => void {
    const timeoutMs = Math.max(TIMEOUT_MS_MIN, TIMEOUT * 1000 * job.seconds(session));
    const { clock } = this.#offloading.ports;
    return clock.after(Math.min(TIMEOUT_MS_MAX, timeoutMs), () =>
      session.leave.abort(new NotSent()),
    );
  }

  /** A guest that declines, e.g. while paused, only backs off. Nothing a guest says can end a run. */
  #failed(session: Session, error: unknown, givenMs: number): void {
    const { clock, guestAccess } = this.#offloading.ports;
    session.leave.abort(error);
    if (error instanceof RefusedError) return;
    if (guestAccess.ledger.missed(session, givenMs, clock.now())) this.#ban(session, MISSED);
  }

  #signed(open: Open<Asked>, attestation: GuestAttestation): void {
    const { ledger } = this.#offloading.ports.guestAccess;
    if (open.over.signal.aborted) return;
    ledger.signed(attestation.session);
    const [first = attestation] = open.words;
    open.words.push(attestation);
    const isSame = agree(first.made, attestation.made);
    const isBelieved = open.words.every(({ session }) => !ledger.isOut(session.owner));
    if (!isWhole(open.job, attestation) || !isSame || !isBelieved) this.#toMembers(open);
    else if (first !== attestation) this.#busy.add(this.#take(open, first, attestation));
    this.#give();
  }

  async #take(open: Open<Asked>, first: GuestAttestation, second: GuestAttestation): Promise<void> {
    const { job, over } = open;
    const { clock, guestAccess } = this.#offloading.ports;
    open.phase = 'taken';
    const givenMs = clock.now();
    // The second sends its result only if the first has gone.
    const attestation = first.session.leave.signal.aborted ? second : first;
    const { session } = attestation;
    const signal = AbortSignal.any([over.signal, session.leave.signal]);
    const pull: Pull = (work) =>
      session.pulls.run(async () => {
        const giveBack = await this.#pulls.take(1);
        const late = this.#late(job, session);
        try {
          signal.throwIfAborted();
          return await work(this.#guestNetwork.network, session.peer, signal);
        } catch {
          throw new NotSent();
        } finally {
          late();
          giveBack();
        }
      });
    try {
      await this.#offloading.keep(comparisonOf(job, true, first, second));
      await job.take(pull, attestation);
      guestAccess.ledger.delivered(session);
      // One of the two may have been banned meanwhile.
      if (open.words.some((each) => guestAccess.ledger.isOut(each.session.owner))) {
        await this.#kind.onWithdrawn?.();
      }
    } catch (error) {
      if (!(error instanceof NotSent)) throw error;
      if (!over.signal.aborted)
        this.#failed(session, session.leave.signal.reason ?? error, givenMs);
    }
    this.#close(open, open.words);
    this.#give();
  }

  #close(open: Open<Asked>, confirmed: readonly GuestAttestation[] = []): void {
    const { ledger } = this.#offloading.ports.guestAccess;
    if (open.over.signal.aborted) return;
    open.over.abort();
    this.#open.delete(open.job.index);
    for (const attestation of open.words)
      ledger.settled(attestation.session, confirmed.includes(attestation));
    for (const { session } of confirmed) this.#sessions.confirmed(session);
    if (open.phase !== 'taken') for (const { session } of confirmed) ledger.delivered(session);
  }

  #ban(session: Session, deed: string, evidence?: Comparison): void {
    const { guestAccess, onNotice } = this.#offloading.ports;
    if (guestAccess.ledger.isOut(session.owner)) return;
    const why = `${session.name} ${deed}`;
    const written = guestAccess.ledger.ban(session, why, evidence);
    for (const each of this.#sessions.all.values())
      if (each.owner === session.owner) each.leave.abort();
    const reported = written.then(async () => {
      await Promise.all([this.#guestNetwork.ban(session.owner), this.#kind.onWithdrawn?.()]);
      onNotice(`the guest ${why}: all guests of invite ${session.owner} are banned (quantd peers)`);
    });
    this.#busy.add(reported);
  }
}

/** A guest that reports a bad chunk lacks some digests: a trusted member checks whether it is right. */
function isWhole(
  { units }: { readonly units: readonly string[] },
  { made }: GuestAttestation,
): boolean {
  return (
    made.length === units.length && units.every((unit) => made.some((each) => each.unit === unit))
  );
}

/** Whether the units that both have are the same. */
function agree(made: readonly MadeUnit[], other: readonly MadeUnit[]): boolean {
  const digests = new Map(other.map(({ unit, digest }) => [unit, digest.toHex()]));
  return made.every(({ unit, digest }) => (digests.get(unit) ?? digest.toHex()) === digest.toHex());
}

function comparisonOf(
  { what, sums }: Pick<Comparison, 'what' | 'sums'>,
  isSame: boolean,
  first: GuestAttestation,
  second: Attestation | GuestAttestation,
): Comparison {
  return { what, sums, isSame, first: lineOf(first), second: lineOf(second) };
}

function lineOf({
  peer,
  made,
  signature,
  session,
}: Attestation & Partial<GuestAttestation>): Signed {
  const units = made.map(({ unit, digest }): [string, string] => [unit, digest.toHex()]);
  return {
    peer,
    units,
    signature: signature.toBase64(),
    invite: session?.owner,
    credit: session?.credit,
  };
}
