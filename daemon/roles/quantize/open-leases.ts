/** Tracks which tasks of each call are still needed. The schedule releases single tasks, but only a whole call can be cancelled. */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { WantedTask } from '../../core/plan/leased-task.ts';
import { Deferred } from '../../util/deferred.ts';

interface OpenLease {
  readonly peer: PeerId;
  readonly batch: readonly WantedTask[];
  /** The tasks that no other machine has finished. */
  needed: readonly WantedTask[];
  /** Aborted once none is left. */
  readonly overtaken: AbortController;
  readonly closed: Deferred<void>;
}

export class OpenLeases {
  readonly #open = new Set<OpenLease>();

  open(peer: PeerId, batch: readonly WantedTask[]): OpenLease {
    const [overtaken, closed] = [new AbortController(), new Deferred<void>()];
    const lease = { peer, batch, needed: batch, overtaken, closed };
    this.#open.add(lease);
    return lease;
  }

  close(lease: OpenLease): void {
    this.#open.delete(lease);
    lease.closed.resolve();
  }

  release(peer: PeerId, task: number): void {
    for (const lease of this.#listOn(peer)) {
      lease.needed = lease.needed.filter((wanted) => wanted.task !== task);
      if (lease.needed.length === 0) lease.overtaken.abort();
    }
  }

  /** A released task keeps its memory until its call ends, although the schedule counts that memory as free. */
  async waitForMemory(peer: PeerId): Promise<void> {
    const partlyReleased = this.#listOn(peer).filter(
      ({ batch, needed }) => needed.length > 0 && needed.length < batch.length,
    );
    for (const { closed } of partlyReleased) await closed.promise;
  }

  #listOn(peer: PeerId): OpenLease[] {
    return [...this.#open].filter((lease) => lease.peer === peer);
  }
}
