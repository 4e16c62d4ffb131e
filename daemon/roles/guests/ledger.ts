/**
 * Records what each invite's guests have done for this coordinator across runs, and which invites are banned.
 *
 * Everything is counted per invite, since keys cost nothing. Read next: cross-check.ts, which writes to it.
 */

import { exitCodes, FaultError, type FaultKind, reasonOf } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { inTerminal } from '../../../proto/remedy.ts';
import {
  type Comparison,
  type GuestActivity,
  type GuestLedgerFile,
  guestLedgerFile,
} from '../../../proto/reports/guests.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';

const FILE = 'guests';
// An invite gets few leases until this many of its results are confirmed, so that a cheater wastes little.
const PROVEN_RESULTS = 10;
const NEW_LEASES_MAX = 2;
const LEASES_MAX = 16;
const MISSES_MAX = 3;

const ledgerFaults = {
  damaged: {
    code: 'QD-8501',
    exit: exitCodes.environment,
    what: 'the guest ledger cannot be read',
    remedies: [
      inTerminal(
        'restore it from a backup, or move it aside and rebuild unfinished outputs with --overwrite',
      ),
    ],
  },
} as const satisfies Record<string, FaultKind>;

export interface Guest {
  readonly peer: PeerId;
  readonly owner: string;
  readonly name: string;
}

/** In-memory state, lost when the daemon stops. */
interface GuestStatus {
  leases: number;
  /** Consecutive times that it accepted work without delivering, and the time of the last. */
  misses: number;
  missedMs: number;
}

export class GuestLedger {
  readonly entries: GuestLedgerFile;
  /** By peer: signed results that wait for a cross-check. */
  readonly waiting = new Map<PeerId, number>();
  /** The guests that a run has asked, and whose users have not agreed yet. */
  readonly undecided = new Set<PeerId>();
  readonly #leases = new Map<PeerId, number>();
  readonly #files: Pick<DurableFiles, 'write'>;
  readonly #status = new Map<string, GuestStatus>();
  readonly #writing = new Mutex();

  constructor(files: Pick<DurableFiles, 'write'>, entries: GuestLedgerFile = {}) {
    this.#files = files;
    this.entries = entries;
  }

  /** @throws FaultError if the file is damaged: it is the only record of who is banned */
  static async open(files: Pick<DurableFiles, 'read' | 'write'>): Promise<GuestLedger> {
    const bytes = await files.read(FILE);
    try {
      const entries = bytes && guestLedgerFile.parse(JSON.parse(new TextDecoder().decode(bytes)));
      return new GuestLedger(files, entries);
    } catch (error) {
      throw new FaultError(ledgerFaults.damaged, {
        file: FILE,
        why: reasonOf(error).slice(0, 200),
      });
    }
  }

  isOut(owner: string | undefined): boolean {
    return owner !== undefined && this.entries[owner]?.out !== undefined;
  }

  /** Whether the invite may have one more lease. */
  hasSpace(owner: string): boolean {
    const machines = Object.values(this.entries[owner]?.machines ?? {});
    const confirmed = machines.reduce((sum, machine) => sum + machine.confirmed, 0);
    return this.#of(owner).leases < (confirmed < PROVEN_RESULTS ? NEW_LEASES_MAX : LEASES_MAX);
  }

  leased({ owner, peer }: Guest, leases: 1 | -1): void {
    this.#of(owner).leases += leases;
    this.#leases.set(peer, (this.#leases.get(peer) ?? 0) + leases);
  }

  activityOf(peer: PeerId): GuestActivity | undefined {
    if (this.#leases.get(peer)) return 'working';
    return this.undecided.has(peer) ? 'not agreed' : undefined;
  }

  signed(guest: Guest): void {
    this.#machine(guest).done++;
    this.waiting.set(guest.peer, (this.waiting.get(guest.peer) ?? 0) + 1);
  }

  /** A signed result is no longer waiting. */
  settled(guest: Guest, isConfirmed: boolean): void {
    if (isConfirmed) this.#machine(guest).confirmed++;
    this.waiting.set(guest.peer, (this.waiting.get(guest.peer) ?? 1) - 1);
  }

  delivered({ owner }: Guest): void {
    this.#of(owner).misses = 0;
  }

  /**
   * Work given to the guest at `givenMs` was not delivered. All losses from one broken link count as one.
   * @returns whether that was once too often
   */
  missed(guest: Guest, givenMs: number, nowMs: number): boolean {
    const status = this.#of(guest.owner);
    if (givenMs < status.missedMs) return false;
    status.missedMs = nowMs;
    return ++status.misses >= MISSES_MAX;
  }

  /** Takes effect immediately; resolves when it is on disk. */
  ban(guest: Guest, why: string, evidence?: Comparison): Promise<void> {
    this.#machine(guest);
    const entry = this.#entry(guest.owner);
    entry.out = { why, evidence };
    return this.write();
  }

  write(): Promise<void> {
    const bytes = (): Uint8Array => new TextEncoder().encode(`${JSON.stringify(this.entries)}\n`);
    return this.#writing.run(() => this.#files.write(FILE, bytes()));
  }

  #of(owner: string): GuestStatus {
    const fresh = { leases: 0, misses: 0, missedMs: Number.NEGATIVE_INFINITY };
    return this.#status.getOrInsert(owner, fresh);
  }

  #entry(owner: string): GuestLedgerFile[string] {
    this.entries[owner] ??= { machines: {} };
    return this.entries[owner];
  }

  #machine({ owner, peer, name }: Guest): GuestLedgerFile[string]['machines'][string] {
    const { machines } = this.#entry(owner);
    machines[peer] ??= { name, done: 0, confirmed: 0 };
    return machines[peer];
  }
}
