/** Tells the user when a hub sends nothing or asks for a long wait, and when that is over. */

import type { Notify } from '../../../../proto/events/notices.ts';
import type { FaultError } from '../../../../proto/fault.ts';
import { QUIET_MS_MAX } from '../hub-outage.ts';

export class HubWaits {
  readonly #notify: Notify | undefined;
  readonly #isOutage: () => boolean;
  /** The requests that have not ended, with all their attempts. */
  #requests = 0;
  /** The connections from which data is expected right now. A limit on bandwidth or a slow disk expects none. */
  #expecting = 0;
  #timer: NodeJS.Timeout | undefined;
  #isAnnounced = false;
  /** The end of the wait that the user has been told of. */
  #announcedUntilMs = 0;

  /** @param isOutage whether the user knows of an outage, whose end is announced by hub-outage.ts */
  constructor(notify: Notify | undefined, isOutage: () => boolean) {
    this.#notify = notify;
    this.#isOutage = isOutage;
  }

  /** Counts a request until the returned function is called. */
  enter(): () => void {
    this.#requests++;
    return () => {
      // The run may go on with a local copy.
      if (--this.#requests === 0) this.#end('no longer waiting for the hub');
    };
  }

  async watch<Result>(arriving: Promise<Result>): Promise<Result> {
    if (this.#notify === undefined) return await arriving;
    if (this.#expecting++ === 0) this.#timer = setTimeout(() => this.#stall(), QUIET_MS_MAX);
    try {
      const result = await arriving;
      this.#timer?.refresh();
      return result;
    } finally {
      if (--this.#expecting === 0) clearTimeout(this.#timer);
    }
  }

  watchParts(parts: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const iterator = parts[Symbol.asyncIterator]();
    const watched: AsyncIterator<Uint8Array> = {
      next: () => this.watch(iterator.next()),
      return: iterator.return?.bind(iterator),
    };
    return { [Symbol.asyncIterator]: () => watched };
  }

  /** The hub has asked for a wait. Requests that wait together get one notice. */
  announce({ detail }: FaultError, waitMs: number, hasToken: boolean): void {
    const untilMs = performance.now() + waitMs;
    if (waitMs <= QUIET_MS_MAX || untilMs < this.#announcedUntilMs + QUIET_MS_MAX) return;
    this.#announcedUntilMs = untilMs;
    const advice =
      !hasToken && detail.why?.startsWith('status 429')
        ? '; everybody at this IP address shares one limit, and an access token has its own'
        : '';
    this.#begin(`waiting ${Math.round(waitMs / 1000)} s for the hub (${detail.why})${advice}`);
  }

  /** A request has got what it asked for. Others may still have to wait. */
  recover(): void {
    if (this.#requests === 1 || performance.now() >= this.#announcedUntilMs)
      this.#end('the hub answers again');
  }

  #stall(): void {
    if (this.#isAnnounced || this.#isOutage()) return;
    this.#begin(`waiting for the hub, which has sent nothing for over ${QUIET_MS_MAX / 1000} s`);
  }

  #begin(text: string): void {
    this.#isAnnounced = true;
    this.#notify?.(text, 'outage');
  }

  #end(text: string): void {
    if (!this.#isAnnounced) return;
    this.#isAnnounced = false;
    this.#announcedUntilMs = 0;
    if (!this.#isOutage()) this.#notify?.(text, 'recovery');
  }
}
