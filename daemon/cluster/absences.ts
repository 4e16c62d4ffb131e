/**
 * Records why members are offline, and when they were last connected, since this daemon started.
 *
 *   refusals, failed dials, connections ──▶ Absences ──▶ `quantd peers`, the log, `join`
 */

import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { Links } from '../ports/index.ts';

export interface Absence {
  /** For the user; undefined as long as nobody has tried to connect. */
  readonly why?: string;
  /** The version of quantd that it reported, if it differs from ours. */
  readonly version?: string;
  /** Milliseconds since 1970. */
  readonly lastSeenMs?: number;
}

// A machine that is refused tries again every half minute.
const DUPLICATE_MS_MAX = 90_000;

export class Absences {
  readonly #known = new Map<PeerId, Absence>();
  readonly #twins = new Map<PeerId, { readonly host: string; readonly seenMs: number }>();
  readonly #wallClock: () => number;

  constructor(network: Pick<Links, 'listen'>, wallClock: () => number) {
    this.#wallClock = wallClock;
    network.listen({
      connected: ({ peer }) => {
        this.#known.delete(peer);
      },
      disconnected: (peer) => {
        this.#known.set(peer, { lastSeenMs: wallClock() });
      },
    });
  }

  /** For a connected member: something else that its owner should know. */
  of(peer: PeerId): Absence {
    const twin = this.#twins.get(peer);
    const isThere = twin !== undefined && this.#wallClock() - twin.seenMs < DUPLICATE_MS_MAX;
    return this.#known.get(peer) ?? (isThere ? { why: duplicateText(twin.host) } : {});
  }

  /** Another machine has the identity of a connected member. True if that is news. */
  twin(peer: PeerId, host: string): boolean {
    const isNews = this.#twins.get(peer)?.host !== host;
    this.#twins.set(peer, { host, seenMs: this.#wallClock() });
    return isNews;
  }

  /** True if that is news: every attempt has the same result. */
  refused(peer: PeerId, why: string, version: string | undefined): boolean {
    const before = this.of(peer);
    const isNews = before.why !== why;
    if (isNews) {
      this.#known.set(peer, { ...before, why, version: version ?? before.version });
    }
    return isNews;
  }

  /** What a peer itself reported matters more than a failed dial. */
  unreachable(peer: PeerId, why: string): void {
    const before = this.of(peer);
    if (before.version === undefined) this.#known.set(peer, { ...before, why });
  }
}

export function duplicateText(host: string): string {
  return (
    `the machine at ${host} has the same identity and is not let in: a copy of a disk or data directory ` +
    'needs one of its own, there: quantd join TOKEN --new-identity'
  );
}
