/**
 * Continues hole punching after the dial that started it has timed out.
 *
 *   key ──▶ take ──▶ the stream, now or at the next dial of the same address
 *
 * Behind a NAT that randomizes ports, hole punching may take half a minute; a dial has seconds.
 */

import type { DhtSocket } from './hyperdht.ts';

/** With one such router it takes up to 35 s. */
const PUNCH_MS_MAX = 60_000;
/** For a path that is already open; hyperdht may never report that it has failed. */
const KNOWN_PATH_MS_MAX = 3000;
/** Behind such a router hyperdht opens one path at a time, and refuses other callers at once. */
const BUSY_MS_MAX = 2000;
const AGAIN_MS = 2000;
/** Longer than the pause between two dials of a peer. */
const KEPT_MS_MAX = 25_000;

interface PunchParts {
  /**
   * @param isReusable uses the path that an earlier connection has opened, and leaves it open for later ones
   * @param onBegun called if both routers allow a path, before it is opened
   */
  readonly connect: (key: string, isReusable: boolean, onBegun: () => void) => DhtSocket;
  /** DHT addresses that were reached before, by this node or an earlier one of the same DHT. */
  readonly known: Set<string>;
}

export class HolePunches {
  readonly #parts: PunchParts;
  readonly #open = new Map<string, Promise<DhtSocket>>();

  constructor(parts: PunchParts) {
    this.#parts = parts;
  }

  /** The stream belongs to the caller alone. @throws the DHT's error, or the reason of the signal */
  async take(key: string, signal: AbortSignal): Promise<DhtSocket> {
    signal.throwIfAborted();
    const punch = this.#open.get(key) ?? this.#begin(key);
    const socket = await new Promise<DhtSocket>((resolve, reject) => {
      const stop = (): void => reject(signal.reason);
      signal.addEventListener('abort', stop, { once: true });
      punch.then(resolve, reject).finally(() => signal.removeEventListener('abort', stop));
    });
    if (this.#open.get(key) !== punch) throw new Error('another dial has taken the connection');
    this.#open.delete(key);
    return socket;
  }

  #begin(key: string): Promise<DhtSocket> {
    const punch = this.#punch(key);
    const forget = (): void => {
      if (this.#open.get(key) === punch) this.#open.delete(key);
    };
    punch.then((socket) => {
      socket.once('close', forget);
      setTimeout(() => {
        if (this.#open.get(key) === punch) socket.destroy();
      }, KEPT_MS_MAX).unref();
    }, forget);
    this.#open.set(key, punch);
    return punch;
  }

  async #punch(key: string): Promise<DhtSocket> {
    const { connect, known } = this.#parts;
    const isKnown = known.delete(key);
    const previous = isKnown
      ? await opened(
          connect(key, true, () => undefined),
          KNOWN_PATH_MS_MAX,
        ).catch(() => undefined)
      : undefined;
    const socket = previous ?? (await this.#openWhenFree(key, !isKnown));
    known.add(key);
    return socket;
  }

  /** The other machine may be opening a path for somebody else. */
  async #openWhenFree(key: string, isReusable: boolean): Promise<DhtSocket> {
    const endMs = performance.now() + PUNCH_MS_MAX;
    for (;;) {
      let begunMs = Number.NEGATIVE_INFINITY;
      const onBegun = (): void => {
        begunMs = performance.now();
      };
      try {
        return await opened(this.#parts.connect(key, isReusable, onBegun), PUNCH_MS_MAX);
      } catch (error) {
        const now = performance.now();
        if (now - begunMs > BUSY_MS_MAX || now > endMs) throw error;
        await new Promise((resolve) => {
          setTimeout(resolve, AGAIN_MS * (1 + Math.random())).unref();
        });
      }
    }
  }
}

function opened(socket: DhtSocket, milliseconds: number): Promise<DhtSocket> {
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => socket.destroy(new Error('no route was found')), milliseconds);
    socket.once('open', () => {
      clearTimeout(late);
      resolve(socket);
    });
    socket.once('error', reject);
    socket.once('close', () => {
      clearTimeout(late);
      reject(new Error('the connection was closed before it was open'));
    });
  });
}
