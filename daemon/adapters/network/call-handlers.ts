/**
 * Runs the work that coordinators request through calls, and cancels it when they no longer need it.
 *
 *   call ──▶ the work of that name, or a new one ──▶ its method ──▶ replies to every call that has joined
 *
 * This is the only way in which a machine drops work; what methods leave on a disk stays. Read next: calls.ts.
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { Call, PeerId, Reply, Request, Result } from '../../../proto/peer/peer-messages.ts';
import type { Clock, ConnectedPeer, Links, Method, Methods, Work } from '../../ports/index.ts';

// Named work outlives its link by this long, so that a short outage repeats nothing.
const FORGET_MS = 2 * 60_000;
// A caller that reconnects immediately repeats the calls it still needs. The rest would block new work.
const CALL_AGAIN_MS = 500;
// A task and its repetition join one work.
const JOINED_MAX = 16;

interface Running extends Work<Request> {
  request: Request;
  readonly name: string | undefined;
  /** The calls on the current link. */
  readonly ids: Set<number>;
  readonly stop: AbortController;
  result?: Result;
  stopWaiting?: () => void;
}

export class CallHandlers {
  /** How much work has begun. */
  begunCount = 0;
  readonly #links: Links;
  readonly #clock: Clock;
  readonly #methods: Methods;
  /** Each with the end of its method, which may come some time after its release. */
  readonly #running = new Map<Running, Promise<void>>();
  readonly #stopListening: () => void;
  #isPaused = false;

  constructor(links: Links, clock: Clock, methods: Methods) {
    this.#links = links;
    this.#clock = clock;
    this.#methods = methods;
    this.#stopListening = links.listen({
      connected: ({ peer }) => this.#endIn(peer, CALL_AGAIN_MS),
      disconnected: (peer) => this.#endIn(peer, FORGET_MS),
      message: (from, message) => {
        if (message.kind === 'call' && !this.#isPaused) this.#take(from, message);
        if (message.kind !== 'release') return;
        for (const work of this.#of(from.peer)) {
          if (work.ids.delete(message.id) && work.ids.size === 0) end(work);
        }
      },
    });
  }

  get size(): number {
    return this.#running.size;
  }

  /** Cancels all work without replying: for its callers this machine goes offline. */
  stop(): Promise<void> {
    this.#stopListening();
    return this.endAll();
  }

  /** The same until `resume`. Callers learn of the pause elsewhere, and repeat their calls when it ends. */
  pause(): Promise<void> {
    this.#isPaused = true;
    return this.endAll();
  }

  resume(): void {
    this.#isPaused = false;
  }

  /** Resolves when no method runs any more. */
  async endAll(): Promise<void> {
    for (const work of this.#running.keys()) end(work);
    await Promise.all(this.#running.values());
  }

  #of(peer: PeerId): Running[] {
    return [...this.#running.keys()].filter((work) => work.caller === peer && !work.signal.aborted);
  }

  #endIn(peer: PeerId, milliseconds: number): void {
    for (const work of this.#of(peer)) {
      work.ids.clear();
      work.stopWaiting?.();
      if (work.name === undefined) end(work);
      else work.stopWaiting = this.#clock.after(milliseconds, () => end(work));
    }
  }

  #take({ peer, role }: ConnectedPeer, { id, request }: Call): void {
    const method = this.#methods[request.kind] as Method<Request> | undefined;
    const name = method?.name && `${request.kind} ${method.name(request)}`;
    const known =
      name === undefined ? undefined : this.#of(peer).find((work) => work.name === name);
    const ids = id === undefined ? [] : [id];
    const alike = [...this.#running.keys()].filter((work) => work.request.kind === request.kind);
    if (method === undefined || role !== 'coordinator') {
      this.#reply(peer, ids, { refusal: 'it does not accept such work from this machine' });
    } else if (known ? known.ids.size >= JOINED_MAX : alike.length >= method.most) {
      this.#reply(peer, ids, { refusal: 'it is at capacity' });
    } else if (known !== undefined) this.#join(known, request, ids);
    else if (id !== undefined)
      this.#begin(method, { caller: peer, request, name, ids: new Set(ids) });
  }

  #join(work: Running, request: Request, ids: readonly number[]): void {
    work.request = request;
    for (const id of ids) work.ids.add(id);
    if (work.ids.size > 0) work.stopWaiting?.();
    if (work.result !== undefined) this.#reply(work.caller, ids, { result: work.result });
    work.onCall?.();
  }

  #begin(
    method: Method<Request>,
    call: Pick<Running, 'caller' | 'request' | 'name' | 'ids'>,
  ): void {
    const { caller, ids } = call;
    this.begunCount++;
    const stop = new AbortController();
    const released = new Promise((resolve) => stop.signal.addEventListener('abort', resolve));
    const work: Running = {
      ...call,
      stop,
      signal: stop.signal,
      part: (result) => this.#reply(caller, ids, { result, isPart: true }),
      answer: async (result) => {
        work.result = result;
        this.#reply(caller, ids, { result });
        await released;
      },
    };
    const ran = (async () => await method.run(work))().catch((error: unknown) => {
      const fault = error instanceof FaultError ? error.toMessage() : undefined;
      this.#reply(caller, ids, { refusal: reasonOf(error), fault });
    });
    const ended = ran.then(() => {
      end(work);
      this.#running.delete(work);
    });
    this.#running.set(work, ended);
  }

  #reply(to: PeerId, ids: Iterable<number>, reply: Partial<Reply>): void {
    for (const id of ids) this.#links.send(to, { kind: 'reply', id, isPart: false, ...reply });
  }
}

function end({ ids, stopWaiting, stop }: Running): void {
  ids.clear();
  stopWaiting?.();
  stop.abort(RELEASED);
}

// One for all: the stack of an error costs more than a small task.
const RELEASED = new Error('the call is released');
