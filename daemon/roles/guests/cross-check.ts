/**
 * Twice: has each job of a guest made by a second maker, and takes the result only if both sign the same.
 *
 *   job ──▶ a guest signs ──▶ drawn: another owner ──▶ the same digests ──▶ pulled from the first, stored
 *                                    the home ◀── they differ
 *                                       └──▶ its own result counts; who has signed another is out
 *
 * The second is drawn among all owners, busy or not: otherwise a gang could choose itself by being idle.
 * The home goes on meanwhile, and makes whatever guests have not delivered. Read next: docs/trust.md.
 */

import { base64, hex } from '../../../proto/encoding/bytes.ts';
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
import { Answer } from '../../util/deferred.ts';
import { Credit } from '../../util/semaphore.ts';
import { TaskGroup } from '../../util/task-group.ts';
import { every } from '../shared/interval.ts';
import type { Door } from './guest-network.ts';
import type { Lending } from './offloading.ts';
import { type Seat, Seats } from './sessions.ts';

export type { Seat } from './sessions.ts';

/** Pulls from the guest that has a result. */
export type Pull = <Bytes>(
  work: (network: Network, from: PeerId, signal: AbortSignal) => Promise<Bytes>,
) => Promise<Bytes>;

export interface Job<Asked extends Lease | StageLease> extends Pick<Comparison, 'what' | 'sums'> {
  readonly index: number;
  readonly request: Asked;
  /** The ids that a whole answer has digests for. */
  readonly units: readonly string[];
  /** What an answer says that the guest has made. */
  claimOf(answer: ResultOf<Asked>): Omit<Attestation, 'peer'>;
  /** How long the guest should take to answer, and to send the result. */
  seconds(seat: Seat): number;
  /** The bytes that a guest needs for it, and no others. */
  readonly read: BlobProvider['read'];
  /** Stores the confirmed result. `pull` rejects if its work does, which must compare the bytes. */
  take(pull: Pull, word: Attestation): Promise<void>;
  /** Has the home make it, which ends in `homeMade`. */
  toHome(): Promise<void>;
}

export interface JobKind<Asked extends Lease | StageLease> {
  readonly run: RunId;
  readonly ask: () => Promise<Ask | undefined>;
  /** Leases that a guest computes at a time. */
  readonly atOnce: number;
  /** The guests that are worth a job. */
  fitting(seats: readonly Seat[]): readonly Seat[];
  /** Results that a guest has room for. */
  roomOf(seat: Seat): number;
  /** A job that is not open. */
  next(isOpen: (index: number) => boolean): Job<Asked> | undefined;
  /** Called with the jobs that the home should leave to guests, whenever they change. */
  onLent?(indexes: readonly number[]): void;
  /** Called when stored results may rest on the word of an owner that is out. */
  onWithdrawn?(): Promise<void>;
  /** Ends the run with a failure of this machine. */
  readonly stop: AbortController;
}

interface Word extends Attestation {
  readonly seat: Seat;
}

interface Open<Asked extends Lease | StageLease> {
  readonly job: Job<Asked>;
  readonly words: Word[];
  readonly over: AbortController;
  /** Aborted when the guests need not keep their results. */
  readonly released: AbortController;
  /** The guest that computes it now. */
  at?: Seat | undefined;
  /** The owner that is to make it again. */
  drawn?: string | undefined;
  phase: 'lent' | 'home' | 'taken';
}

const TICK_MS = 1000;
// A guest has so many times as long as it should take, within these limits, whatever speed it claims.
const PATIENCE = 10;
const PATIENCE_MS_MIN = 120_000;
const PATIENCE_MS_MAX = 12 * 3_600_000;
// Jobs that wait for a slow second maker must not become all jobs.
const OPEN_PER_LEASE = 3;
// Each takes memory for one extent or one layer's sums, and leaves the other streams to the home.
const PULLS_MAX = 8;
const MISSED = 'took work three times in a row and did not deliver it';

/** A guest has not sent what it has signed. */
class NotSent extends Error {}

export class Twice<Asked extends Lease | StageLease> {
  readonly #kind: JobKind<Asked>;
  readonly #lending: Lending;
  readonly #door: Door;
  readonly #seats: Seats;
  readonly #open = new Map<number, Open<Asked>>();
  /** Work that changes results or the book; leases of guests are not waited for. */
  readonly #busy = new TaskGroup((error) => this.#kind.stop.abort(error));
  readonly #pulls = new Credit(PULLS_MAX);
  #stops: (() => void)[] = [];
  #lent = '';

  constructor(kind: JobKind<Asked>, lending: Lending, door: Door) {
    this.#kind = kind;
    this.#lending = lending;
    this.#door = door;
    this.#seats = new Seats({ ...lending.ports, ...kind, door, onChange: () => this.#give() });
  }

  start(): void {
    const read: BlobProvider['read'] = async (to, blob, ...part) => {
      for (const { at, job } of blob.run === this.#kind.run ? [...this.#open.values()] : []) {
        const bytes = at?.peer === to.peer ? await job.read(to, blob, ...part) : undefined;
        if (bytes !== undefined) return bytes;
      }
      return undefined;
    };
    const { clock } = this.#lending.ports;
    this.#stops = [this.#door.network.serve({ read }), every(clock, TICK_MS, () => this.#give())];
    this.#seats.start();
  }

  /** @param isSealed as Machines.stop */
  async stop(isSealed: boolean | undefined): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop();
    for (const open of this.#open.values()) this.#close(open);
    this.#seats.stop(isSealed);
    await this.settled();
  }

  /** Resolves when nothing is being stored, and every known lie has put its owner out. */
  settled(): Promise<void> {
    return this.#busy.ended();
  }

  isOpen(index: number): boolean {
    return this.#open.has(index);
  }

  /** Ends a job without a judgement. */
  drop(index: number): void {
    const open = this.#open.get(index);
    if (open !== undefined) this.#close(open);
  }

  /** The home has made a job, because it was asked to or came first: that decides about all words on it. */
  homeMade(index: number, made: readonly MadeUnit[]): void {
    const open = this.#open.get(index);
    if (open === undefined) return;
    const { job, words, phase } = open;
    const { network, sign } = this.#door;
    const home = { peer: network.self, made, signature: sign(attestedBytes(made)) };
    const confirmed = words.filter((word) => {
      const isSame = isWhole(job, word) && agree(word.made, made);
      const compared = comparisonOf(job, isSame, word, home);
      if (phase !== 'taken' || !isSame) this.#busy.add(this.#lending.keep(compared));
      if (!isSame) this.#putOut(word.seat, `signed a wrong result for ${job.what}`, compared);
      return isSame;
    });
    this.#close(open, confirmed);
    this.#give();
  }

  /** Second makings first, since results wait for them. */
  #give(): void {
    if (this.#stops.length === 0) return;
    const kind = this.#kind;
    const { book } = this.#lending.ports.hall;
    const seats = kind.fitting(
      [...this.#seats.all.values()].filter(({ owner }) => !book.isOut(owner)),
    );
    const isFree = (seat: Seat): boolean =>
      seat.computing < kind.atOnce && book.hasRoom(seat.owner);
    for (const open of this.#open.values()) {
      if (open.phase !== 'lent' || open.at !== undefined) continue;
      if (!seats.some(({ owner }) => owner === open.drawn)) this.#draw(open, seats);
      const seat = seats.find((each) => each.owner === open.drawn && isFree(each));
      if (seat !== undefined) this.#lease(open, seat);
    }
    // Each has room for one more, so that what it keeps never blocks its second makings.
    const mayBegin = (seat: Seat): boolean =>
      isFree(seat) &&
      seat.computing + seat.keeping + 1 < kind.roomOf(seat) &&
      this.#open.size < OPEN_PER_LEASE * kind.atOnce * seats.length;
    for (const seat of seats.flatMap((each) => Array<Seat>(kind.atOnce).fill(each))) {
      const job = mayBegin(seat) ? kind.next((index) => this.#open.has(index)) : undefined;
      if (job === undefined) continue;
      const [over, released] = [new AbortController(), new AbortController()];
      const open: Open<Asked> = { job, words: [], over, released, phase: 'lent' };
      this.#open.set(job.index, open);
      this.#lease(open, seat);
    }
    this.#tellLent();
  }

  #tellLent(): void {
    const lent = [...this.#open].flatMap(([index, { phase }]) => (phase === 'home' ? [] : index));
    if (lent.join() === this.#lent) return;
    this.#lent = lent.join();
    this.#kind.onLent?.(lent);
  }

  /** The home has the chance of one owner. */
  #draw(open: Open<Asked>, seats: readonly Seat[]): void {
    const first = open.words[0]?.seat.owner;
    const others = [...new Set(seats.map(({ owner }) => owner))].filter((owner) => owner !== first);
    open.drawn = others[Math.floor(this.#door.draw() * (others.length + 1))];
    if (open.drawn === undefined) this.#toHome(open);
  }

  #toHome(open: Open<Asked>): void {
    open.phase = 'home';
    open.released.abort();
    this.#busy.add(open.job.toHome());
  }

  #lease(open: Open<Asked>, seat: Seat): void {
    const { clock, hall } = this.#lending.ports;
    const givenMs = clock.now();
    const late = this.#late(open.job, seat);
    const signal = AbortSignal.any([open.over.signal, seat.leave.signal]);
    open.at = seat;
    seat.computing++;
    hall.book.leased(seat, 1);
    let isComputing = true;
    const ended = (): void => {
      if (!isComputing) return;
      isComputing = false;
      late();
      open.at = undefined;
      seat.computing--;
      hall.book.leased(seat, -1);
    };
    const use = async (answer: ResultOf<Asked>): Promise<void> => {
      const word = { ...open.job.claimOf(answer), peer: seat.peer, seat };
      if (!this.#door.isSigned(seat.peer, attestedBytes(word.made), word.signature)) {
        throw new NotSent();
      }
      ended();
      seat.hasAnswered = true;
      seat.keeping++;
      this.#signed(open, word);
      const kept = new Answer<void>(AbortSignal.any([signal, open.released.signal]));
      await kept.promise.catch(() => undefined);
      seat.keeping--;
    };
    const failed = (error: unknown): void => {
      ended();
      if (!open.over.signal.aborted) this.#failed(seat, error, givenMs);
      if (open.words.length === 0) this.#close(open);
    };
    this.#door.network
      .call(seat.peer, open.job.request, { signal, use })
      .catch(failed)
      .then(() => this.#give())
      .catch((error: unknown) => this.#kind.stop.abort(error));
  }

  /** Takes the seat of a guest that needs too long. @returns what calls that off */
  #late(job: Job<Asked>, seat: Seat): () => void {
    const patienceMs = Math.max(PATIENCE_MS_MIN, PATIENCE * 1000 * job.seconds(seat));
    const { clock } = this.#lending.ports;
    return clock.after(Math.min(PATIENCE_MS_MAX, patienceMs), () =>
      seat.leave.abort(new NotSent()),
    );
  }

  /** Who says that it cannot, as in a pause, only rests. Nothing that a guest says ends a run. */
  #failed(seat: Seat, error: unknown, givenMs: number): void {
    const { clock, hall } = this.#lending.ports;
    seat.leave.abort(error);
    if (error instanceof RefusedError) return;
    if (hall.book.missed(seat, givenMs, clock.now())) this.#putOut(seat, MISSED);
  }

  #signed(open: Open<Asked>, word: Word): void {
    const { book } = this.#lending.ports.hall;
    if (open.over.signal.aborted) return;
    book.signed(word.seat);
    const [first = word] = open.words;
    open.words.push(word);
    const isSame = agree(first.made, word.made);
    const isBelieved = open.words.every(({ seat }) => !book.isOut(seat.owner));
    if (!isWhole(open.job, word) || !isSame || !isBelieved) this.#toHome(open);
    else if (first !== word) this.#busy.add(this.#take(open, first, word));
    this.#give();
  }

  async #take(open: Open<Asked>, first: Word, second: Word): Promise<void> {
    const { job, over } = open;
    const { clock, hall } = this.#lending.ports;
    open.phase = 'taken';
    const givenMs = clock.now();
    // The second sends its result only if the first has gone.
    const word = first.seat.leave.signal.aborted ? second : first;
    const { seat } = word;
    const signal = AbortSignal.any([over.signal, seat.leave.signal]);
    const pull: Pull = (work) =>
      seat.pulls.run(async () => {
        const giveBack = await this.#pulls.take(1);
        const late = this.#late(job, seat);
        try {
          signal.throwIfAborted();
          return await work(this.#door.network, seat.peer, signal);
        } catch {
          throw new NotSent();
        } finally {
          late();
          giveBack();
        }
      });
    try {
      await this.#lending.keep(comparisonOf(job, true, first, second));
      await job.take(pull, word);
      hall.book.delivered(seat);
      // One of the two may have been put out meanwhile.
      if (open.words.some((each) => hall.book.isOut(each.seat.owner))) {
        await this.#kind.onWithdrawn?.();
      }
    } catch (error) {
      if (!(error instanceof NotSent)) throw error;
      if (!over.signal.aborted) this.#failed(seat, seat.leave.signal.reason ?? error, givenMs);
    }
    this.#close(open, open.words);
    this.#give();
  }

  #close(open: Open<Asked>, confirmed: readonly Word[] = []): void {
    const { book } = this.#lending.ports.hall;
    if (open.over.signal.aborted) return;
    open.over.abort();
    this.#open.delete(open.job.index);
    for (const word of open.words) book.settled(word.seat, confirmed.includes(word));
    for (const { seat } of confirmed) this.#seats.confirmed(seat);
    if (open.phase !== 'taken') for (const { seat } of confirmed) book.delivered(seat);
  }

  #putOut(seat: Seat, deed: string, evidence?: Comparison): void {
    const { hall, onNotice } = this.#lending.ports;
    if (hall.book.isOut(seat.owner)) return;
    const why = `${seat.name} ${deed}`;
    const written = hall.book.putOut(seat, why, evidence);
    for (const each of this.#seats.all.values()) if (each.owner === seat.owner) each.leave.abort();
    const told = written.then(async () => {
      await Promise.all([this.#door.putOut(seat.owner), this.#kind.onWithdrawn?.()]);
      onNotice(`the guest ${why}: all of invite ${seat.owner} are out (quantd peers)`);
    });
    this.#busy.add(told);
  }
}

/** A guest that reports a bad chunk has not all digests: the home finds out whether it is right. */
function isWhole({ units }: { readonly units: readonly string[] }, { made }: Word): boolean {
  return (
    made.length === units.length && units.every((unit) => made.some((each) => each.unit === unit))
  );
}

/** Whether the units that both have are the same. */
function agree(made: readonly MadeUnit[], other: readonly MadeUnit[]): boolean {
  const digests = new Map(other.map(({ unit, digest }) => [unit, hex(digest)]));
  return made.every(({ unit, digest }) => (digests.get(unit) ?? hex(digest)) === hex(digest));
}

function comparisonOf(
  { what, sums }: Pick<Comparison, 'what' | 'sums'>,
  isSame: boolean,
  first: Word,
  second: Attestation | Word,
): Comparison {
  return { what, sums, isSame, first: lineOf(first), second: lineOf(second) };
}

function lineOf({ peer, made, signature, seat }: Attestation & Partial<Word>): Signed {
  const units = made.map(({ unit, digest }): [string, string] => [unit, hex(digest)]);
  return { peer, units, signature: base64(signature), invite: seat?.owner, credit: seat?.credit };
}
