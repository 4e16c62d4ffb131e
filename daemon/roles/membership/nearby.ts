/**
 * Tracks the machines on the local network that are waiting for an invite from this coordinator.
 *
 *   found by mDNS ──▶ who? ──▶ shown ──▶ approve ──▶ offer … agreed ──▶ token ──▶ it asks ──▶ admitted
 *
 * quantd offers nothing before the owner here has approved, and sends no token before the owner
 * there has. Read next: lobby.ts, the other side.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  decodeOfferAnswer,
  encodeOfferRequest,
  type OfferAnswer,
  type OfferRequest,
} from '../../core/membership/offer-messages.ts';
import { fingerprintOf, publicKeyOf } from '../../core/membership/peer-id.ts';
import type { Clock } from '../../ports/index.ts';
import { Waiters } from '../../util/waiters.ts';
import { chooseByName } from './lobby.ts';

// Anyone can announce names on a local network, and a person reads the list.
const MACHINES_MAX = 64;
const WHO_INTERVAL_MS = 3000;
const OFFER_INTERVAL_MS = 1000;
// Longer than dialing all its addresses takes, so that the reason for a failure is known.
const ANSWER_MS_MAX = 8000;
// mDNS reports a machine once, so a silent one is redialed at its last address.
const SILENT_INTERVAL_MS = 15_000;
// After three unanswered questions the machine is gone.
const SILENCES_MAX = 3;
// mDNS queries every ten seconds. A machine that answers mDNS is there, so something blocks the connection.
const SEEN_MS_MAX = 25_000;
/** An approval's token expires soon, since joining starts at once. */
export const APPROVAL_TTL_MS = 300_000;

interface NearbyMachine {
  readonly peer: PeerId;
  readonly name: string;
  readonly fingerprint: string;
  /** Whether the owner here has approved it; then it waits for the owner there. */
  readonly offered: boolean;
  /** Why a machine that is there does not answer, with its address. */
  readonly why?: string;
}

interface NearbyPorts {
  readonly name: string;
  readonly sha256: Sha256;
  readonly clock: Clock;
  ask(
    target: { readonly peer: PeerId; readonly addresses: readonly string[] },
    request: Uint8Array,
    signal: AbortSignal,
  ): Promise<Uint8Array>;
  /** Makes a token for this peer alone. */
  makeToken(peer: PeerId): Promise<string>;
  /** Answers the machine's request to join, and stores its addresses. */
  admit(peer: PeerId, request: Uint8Array, addresses: readonly string[]): Promise<Uint8Array>;
  isMember(peer: PeerId): boolean;
}

interface Machine {
  readonly peer: PeerId;
  addresses: readonly string[];
  /** Undefined until the machine has answered. */
  name: string | undefined;
  offered: boolean;
  silences: number;
  why: string | undefined;
  seenMs: number;
}

export class Nearby {
  readonly #ports: NearbyPorts;
  readonly #machines = new Map<PeerId, Machine>();
  readonly #closed = new AbortController();

  constructor(ports: NearbyPorts) {
    this.#ports = ports;
  }

  discovered(peer: PeerId, addresses: readonly string[]): void {
    const seenMs = this.#ports.clock.now();
    const known = this.#machines.get(peer);
    if (known !== undefined) {
      Object.assign(known, { addresses, seenMs });
      return;
    }
    const isOurs = this.#ports.isMember(peer) || publicKeyOf(peer) === undefined;
    if (isOurs || this.#machines.size >= MACHINES_MAX) return;
    const unasked = { name: undefined, offered: false, silences: 0, why: undefined };
    const machine = { peer, addresses, seenMs, ...unasked };
    this.#machines.set(peer, machine);
    // Never rejects: a machine that does not answer is asked again.
    void this.#visit(machine);
  }

  machines(): NearbyMachine[] {
    return [...this.#machines.values()].flatMap((machine) => {
      const { peer, name, offered, silences, why, addresses } = machine;
      const fingerprint = fingerprintOf(peer, this.#ports.sha256);
      const isSilent = silences >= (name === undefined ? 1 : SILENCES_MAX);
      if (!isSilent) return name === undefined ? [] : [{ peer, name, offered, fingerprint }];
      const isThere = this.#ports.clock.now() - machine.seenMs < SEEN_MS_MAX;
      const host = name ?? addresses[0]?.split('/')[2];
      if (!isThere || host === undefined || why === undefined) return [];
      return [{ peer, name: host, offered, fingerprint, why }];
    });
  }

  /** Approves a machine; resolves at once. @throws FaultError `nobodyWaits`, `ambiguousName` */
  approve(text: string): NearbyMachine {
    const chosen = chooseByName(this.machines(), text);
    const machine = this.#machines.get(chosen.peer);
    if (machine !== undefined) machine.offered = true;
    return { ...chosen, offered: true };
  }

  close(): void {
    this.#closed.abort();
    this.#machines.clear();
  }

  /** Asks and offers until the machine has joined; a silent one is asked less often. */
  async #visit(machine: Machine): Promise<void> {
    while (!this.#closed.signal.aborted) {
      try {
        if (await this.#step(machine)) break;
        machine.silences = 0;
      } catch (error) {
        // No valid answer: the machine is off, or runs another program.
        machine.silences++;
        machine.why = error instanceof FaultError ? error.detail.why : undefined;
        // The machine has joined, and only its confirmation was lost.
        if (machine.silences >= SILENCES_MAX && this.#ports.isMember(machine.peer)) break;
      }
      await this.#pause(intervalOf(machine));
    }
    this.#machines.delete(machine.peer);
  }

  /** True if the machine is a member, or is joining by itself. */
  async #step(machine: Machine): Promise<boolean> {
    if (!machine.offered) {
      const answer = await this.#ask(machine, { kind: 'who' });
      if (answer.kind === 'waits') machine.name = answer.name;
      return false;
    }
    const answer = await this.#ask(machine, { kind: 'offer', name: this.#ports.name });
    if (answer.kind !== 'agreed') return false;
    const token = await this.#ports.makeToken(machine.peer);
    const asked = await this.#ask(machine, { kind: 'token', token });
    if (asked.kind !== 'asks') return asked.kind === 'taken';
    const admission = await this.#ports.admit(machine.peer, asked.request, machine.addresses);
    return (await this.#ask(machine, { kind: 'answer', answer: admission })).kind === 'taken';
  }

  async #ask(machine: Machine, request: OfferRequest): Promise<OfferAnswer> {
    const late = new AbortController();
    const cancel = this.#ports.clock.after(ANSWER_MS_MAX, () => late.abort());
    const signal = AbortSignal.any([late.signal, this.#closed.signal]);
    try {
      return decodeOfferAnswer(await this.#ports.ask(machine, encodeOfferRequest(request), signal));
    } finally {
      cancel();
    }
  }

  #pause(milliseconds: number): Promise<void> {
    const { signal } = this.#closed;
    return new Waiters().wait('', signal, (end) => this.#ports.clock.after(milliseconds, end));
  }
}

function intervalOf({ offered, silences }: Machine): number {
  if (silences >= SILENCES_MAX) return SILENT_INTERVAL_MS;
  return offered ? OFFER_INTERVAL_MS : WHO_INTERVAL_MS;
}
