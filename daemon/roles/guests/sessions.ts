/**
 * Tracks the guests whose users have agreed to help with a run and that currently accept work.
 *
 *   connected ──▶ asked ──▶ agrees ──▶ session ──▶ refuses or fails ──▶ backs off ──▶ asked
 */

import { reasonOf } from '../../../proto/fault.ts';
import { OfflineError, RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { Ask, Hello, PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import { cleanName } from '../../core/membership/names.ts';
import type { Clock, ConnectedPeer, LinkSpeed } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Mutex } from '../../util/mutex.ts';
import { type GuestNetwork, guestLine } from './guest-network.ts';
import type { Guest, GuestLedger } from './ledger.ts';

export interface Session extends Guest {
  readonly hello: Hello;
  readonly credit: string | undefined;
  /** Its internet bandwidth. */
  readonly line: () => LinkSpeed;
  /** Aborted with the reason when its session ends. */
  readonly leave: AbortController;
  readonly pulls: Mutex;
  /** Leases that it computes, and those whose results it keeps. */
  computing: number;
  keeping: number;
  /** Whether it has answered once, and so has the weights. */
  hasAnswered: boolean;
}

interface SessionsParts {
  readonly guestNetwork: GuestNetwork;
  readonly ledger: GuestLedger;
  readonly clock: Clock;
  readonly run: RunId;
  /** Called when the first guest connects; undefined if guests cannot help. */
  readonly ask: () => Promise<Ask | undefined>;
  readonly onChange: () => void;
  readonly onNotice: (text: string) => void;
}

// Doubles each time until a result is confirmed, so that a guest that refuses everything costs little.
const REST_MS = 10_000;
const REST_MS_MAX = 600_000;
const WHY_CHARACTERS_MAX = 200;

export class Sessions {
  readonly all = new Map<PeerId, Session>();
  readonly #parts: SessionsParts;
  readonly #visits = new Map<PeerId, AbortController>();
  readonly #restsMs = new Map<PeerId, number>();
  readonly #reported = new Set<string>();
  #stopListening = (): void => undefined;

  constructor(parts: SessionsParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#stopListening = this.#parts.guestNetwork.network.listen({
      connected: (guest) => {
        const visit = new AbortController();
        this.#visits.set(guest.peer, visit);
        // Ends with the link.
        if (guest.hello.threads > 0) this.#visit(guest, visit.signal).catch(() => undefined);
      },
      disconnected: (peer) => this.#visits.get(peer)?.abort(new OfflineError('it is offline')),
    });
  }

  /** @param isSealed as Machines.stop */
  stop(isSealed: boolean | undefined): void {
    const { guestNetwork, run } = this.#parts;
    this.#stopListening();
    for (const peer of isSealed === undefined ? [] : this.all.keys()) {
      guestNetwork.network.amend(peer, { kind: 'run', run, isSealed });
    }
    for (const visit of this.#visits.values()) visit.abort();
  }

  /** Resets its backoff. */
  confirmed({ peer }: Session): void {
    this.#restsMs.delete(peer);
  }

  async #visit(guest: ConnectedPeer, signal: AbortSignal): Promise<void> {
    const { guestNetwork, clock, onNotice } = this.#parts;
    const { peer } = guest;
    const ask = await this.#parts.ask();
    const owner = guestNetwork.ownerOf(peer);
    const name = cleanName(guest.hello.name);
    while (ask !== undefined && owner !== undefined) {
      const rested = new Deferred<void>(signal);
      await rested.promise.finally(clock.after(this.#restsMs.get(peer) ?? 0, rested.resolve));
      const why = await this.#join(guest, { peer, owner, name }, ask, signal).catch(
        (error) => error,
      );
      signal.throwIfAborted();
      const restMs = 2 * (this.#restsMs.get(peer) ?? REST_MS / 2);
      this.#restsMs.set(peer, Math.min(REST_MS_MAX, restMs));
      if (!(why instanceof RefusedError) || this.#reported.has(peer)) continue;
      this.#reported.add(peer);
      onNotice(
        `the guest ${name} is not accepting work: ${cleanName(reasonOf(why), WHY_CHARACTERS_MAX)}`,
      );
    }
  }

  /** Rejects with the reason why the guest got no session, or lost it. */
  async #join(connected: ConnectedPeer, guest: Guest, ask: Ask, visit: AbortSignal): Promise<void> {
    const { guestNetwork, ledger, run, onChange } = this.#parts;
    const { peer, hello } = connected;
    const agreed = await guestNetwork.network
      .call(peer, ask, {
        signal: visit,
        onPart: () => ledger.undecided.add(peer),
      })
      .finally(() => ledger.undecided.delete(peer));
    visit.throwIfAborted();
    const leave = new AbortController();
    const onAway = (): void => leave.abort(visit.reason);
    visit.addEventListener('abort', onAway);
    const line = (): LinkSpeed => guestLine(connected);
    const idle = { computing: 0, keeping: 0, hasAnswered: false, pulls: new Mutex() };
    this.all.set(peer, {
      ...guest,
      ...idle,
      hello,
      leave,
      line,
      credit: agreed.credit && cleanName(agreed.credit),
    });
    leave.signal.addEventListener('abort', () => this.all.delete(peer));
    // With it the guest keeps the model open between leases.
    guestNetwork.network
      .call(peer, { kind: 'run', run }, { signal: leave.signal })
      .catch(() => undefined);
    onChange();
    await new Deferred<void>(leave.signal).promise.finally(() => {
      visit.removeEventListener('abort', onAway);
      onChange();
    });
  }
}
