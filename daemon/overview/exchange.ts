/**
 * Machines report their usage to their coordinators, and get the overview of a run while a user is watching.
 *
 *   worker ── usage, when it has changed ──▶ coordinator
 *   worker ── usage that wants the overview ──▶ coordinator ── overview ──▶ worker
 */

import { deflateRawSync, inflateRawSync } from 'node:zlib';
import type { PeerId, Usage } from '../../proto/peer/peer-messages.ts';
import {
  OVERVIEW_TEXT_MAX,
  type SharedOverview,
  sharedOverview,
} from '../../proto/reports/overview.ts';
import type { Clock, Links } from '../ports/index.ts';

/** As in peer.proto, and what that may be when it is unpacked. */
const PACKED_BYTES_MAX = 60_000;
const JSON_BYTES_MAX = 2 * 1024 * 1024;
// A coordinator that takes longer counts as offline for the user.
const ANSWER_MS_MAX = 3000;

interface ExchangeParts {
  readonly links: Links;
  readonly clock: Clock;
  readonly usage: () => Omit<Usage, 'kind' | 'wantsOverview'>;
  /** Undefined if this machine is not a coordinator. */
  readonly shared: () => Promise<SharedOverview> | undefined;
}

export class Exchange {
  readonly #parts: ExchangeParts;
  readonly #usages = new Map<PeerId, Usage>();
  /** What was last sent to each coordinator. */
  readonly #told = new Map<PeerId, string>();
  readonly #answering = new Set<PeerId>();
  readonly #waiting = new Set<(from: PeerId, packed: Uint8Array) => void>();
  readonly close: () => void;

  constructor(parts: ExchangeParts) {
    this.#parts = parts;
    this.close = parts.links.listen({
      disconnected: (peer) => {
        this.#usages.delete(peer);
        this.#told.delete(peer);
      },
      message: ({ peer }, message) => {
        if (message.kind === 'overview') for (const hear of this.#waiting) hear(peer, message.json);
        if (message.kind !== 'usage') return;
        this.#usages.set(peer, message);
        // Without an answer the other machine says that it has none.
        if (message.wantsOverview) this.#answer(peer).catch(() => undefined);
      },
    });
  }

  usageOf(peer: PeerId): Usage | undefined {
    return this.#usages.get(peer);
  }

  tick(): void {
    const usage = JSON.stringify(this.#parts.usage());
    for (const { peer, role } of this.#parts.links.peers()) {
      if (role === 'coordinator' && this.#told.get(peer) !== usage) this.#send(peer, false);
    }
  }

  /** Undefined if the coordinator does not answer, or not with an overview. */
  ask(peer: PeerId): Promise<SharedOverview | undefined> {
    return new Promise((resolve) => {
      const end = (overview?: SharedOverview): void => {
        this.#waiting.delete(hear);
        cancel();
        resolve(overview);
      };
      const hear = (from: PeerId, packed: Uint8Array): void => {
        if (from === peer) end(unpack(packed));
      };
      const cancel = this.#parts.clock.after(ANSWER_MS_MAX, end);
      this.#waiting.add(hear);
      this.#send(peer, true);
    });
  }

  #send(peer: PeerId, wantsOverview: boolean): void {
    const usage = this.#parts.usage();
    this.#told.set(peer, JSON.stringify(usage));
    this.#parts.links.send(peer, { kind: 'usage', ...usage, wantsOverview });
  }

  /** One answer at a time, however often a machine asks. */
  async #answer(peer: PeerId): Promise<void> {
    if (this.#answering.has(peer)) return;
    this.#answering.add(peer);
    const shared = await Promise.resolve(this.#parts.shared()).finally(() =>
      this.#answering.delete(peer),
    );
    const json = shared && pack(shared);
    if (json && json.length <= PACKED_BYTES_MAX)
      this.#parts.links.send(peer, { kind: 'overview', json });
  }
}

export function pack(overview: SharedOverview): Uint8Array {
  const cut = (_: string, value: unknown): unknown =>
    typeof value === 'string' ? value.slice(0, OVERVIEW_TEXT_MAX) : value;
  return deflateRawSync(JSON.stringify(overview, cut));
}

export function unpack(packed: Uint8Array): SharedOverview | undefined {
  try {
    const json = inflateRawSync(packed, { maxOutputLength: JSON_BYTES_MAX }).toString('utf8');
    return sharedOverview.parse(JSON.parse(json));
  } catch {
    return undefined;
  }
}
