/**
 * The client side of calls (RPC): requests work from another machine, and awaits its answer.
 *
 *   call ──▶ call-handlers.ts on the other machine ──▶ part, part, … answer ──▶ use ──▶ release
 *
 * A link delivers in order or ends, so nothing is sent twice on it. The simulator runs this code too.
 */

import { resultKindOf } from '../../../proto/peer/peer-codec.ts';
import { OfflineError, RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { PeerId, Reply, Request, ResultOf } from '../../../proto/peer/peer-messages.ts';
import type { CallOptions, Clock, Links, Network } from '../../ports/index.ts';

interface OpenCall {
  readonly to: PeerId;
  connected(): void;
  disconnected(): void;
  replied(reply: Reply): void;
}

/** Adds calls to a machine's links, once. */
export function withCalls(links: Links, clock: Clock): Network {
  const calls = new Calls(links, clock);
  const amend = (to: PeerId, request: Request): void => links.send(to, { kind: 'call', request });
  return Object.assign(links, { call: calls.call.bind(calls), amend });
}

class Calls {
  readonly #links: Links;
  readonly #clock: Clock;
  /** Calls without an answer, by id. On a new link they are resent in this order. */
  readonly #open = new Map<number, OpenCall>();
  #nextId = 0;

  constructor(links: Links, clock: Clock) {
    this.#links = links;
    this.#clock = clock;
    links.listen({
      connected: ({ peer }) => {
        for (const call of this.#open.values()) if (call.to === peer) call.connected();
      },
      disconnected: (peer) => {
        for (const call of this.#open.values()) if (call.to === peer) call.disconnected();
      },
      message: ({ peer }, message) => {
        if (message.kind !== 'reply') return;
        const call = this.#open.get(message.id);
        if (call?.to === peer) call.replied(message);
      },
    });
  }

  async call<Asked extends Request>(
    to: PeerId,
    request: Asked,
    options: CallOptions<Asked> = {},
  ): Promise<ResultOf<Asked>> {
    const { signal, timeoutMs = 0, onPart, use } = options;
    signal?.throwIfAborted();
    const id = this.#nextId++;
    let sentMs = this.#clock.now();
    // Not reset by short-lived links that bring no reply: such a link may pass nothing but greetings.
    let awaySinceMs: number | undefined;
    let stopWaiting: (() => void) | undefined;
    let release = (): void => undefined;
    const used = async (answer: ResultOf<Asked>): Promise<ResultOf<Asked>> => {
      this.#open.delete(id);
      await use?.(answer);
      return answer;
    };
    return await new Promise<ResultOf<Asked>>((resolve, reject) => {
      const fail = (error: unknown): void => {
        if (this.#open.delete(id)) reject(error);
      };
      release = () => {
        signal?.removeEventListener('abort', release);
        stopWaiting?.();
        this.#links.send(to, { kind: 'release', id });
        fail(signal?.reason);
      };
      const call: OpenCall = {
        to,
        connected: () => {
          stopWaiting?.();
          sentMs = this.#clock.now();
          this.#links.send(to, { kind: 'call', id, request });
        },
        disconnected: () => {
          const now = this.#clock.now();
          if (awaySinceMs === undefined || now - sentMs >= timeoutMs) awaySinceMs = now;
          const leftMs = awaySinceMs + timeoutMs - now;
          const giveUp = (): void => fail(new OfflineError('it is offline'));
          if (leftMs > 0) stopWaiting = this.#clock.after(leftMs, giveUp);
          else giveUp();
        },
        replied: ({ result, isPart, refusal = 'it sent an unexpected reply', fault }) => {
          awaySinceMs = undefined;
          if (result?.kind !== resultKindOf(request)) fail(new RefusedError(refusal, fault));
          else if (isPart) onPart?.(result as ResultOf<Asked>);
          else resolve(used(result as ResultOf<Asked>));
        },
      };
      this.#open.set(id, call);
      signal?.addEventListener('abort', release);
      if (this.#links.peers().some(({ peer }) => peer === to)) call.connected();
      else call.disconnected();
    }).finally(() => signal?.aborted || release());
  }
}
