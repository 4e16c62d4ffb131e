/**
 * Decides when a daemon exits by itself.
 *
 *   requests, runs ──▶ idle for long enough ──▶ end
 *   the data directory is gone ──▶ end at once
 */

import { stat } from 'node:fs/promises';

const LOOK_MS = 1000;

interface LifetimeOptions {
  /** Undefined: it runs as long as its command. */
  readonly idleMs: number | undefined;
  /** The socket of the local API: without it nobody finds this daemon. */
  readonly socket: string;
  readonly hasWork: () => boolean;
  readonly end: () => void;
  readonly leave: () => void;
}

export class Lifetime {
  readonly #options: LifetimeOptions;
  #looking: NodeJS.Timeout | undefined;
  #idleMs: number;
  #isStopped = false;
  #usedMs = performance.now();

  constructor(options: LifetimeOptions) {
    this.#options = options;
    this.#idleMs = options.idleMs ?? Number.POSITIVE_INFINITY;
  }

  begin(): void {
    this.#looking = setInterval(() => void this.#look(), LOOK_MS);
  }

  /** Called for each request; stops the daemon if its directory was moved away. */
  async touch(): Promise<void> {
    this.#usedMs = performance.now();
    await this.#look();
  }

  /** The command has ended: the daemon exits after its last run. */
  lose(): void {
    this.#idleMs = 0;
    this.#endIfIdle();
  }

  /** Whether the command that has started the daemon has gone. */
  get isLost(): boolean {
    return this.#idleMs === 0;
  }

  stop(): void {
    clearInterval(this.#looking);
    this.#isStopped = true;
  }

  async #look(): Promise<void> {
    const isThere = await stat(this.#options.socket).catch(isNotMissing);
    // A daemon that is stopping removes the socket itself.
    if (this.#isStopped) return;
    if (isThere === false) this.#options.leave();
    else this.#endIfIdle();
  }

  #endIfIdle(): void {
    if (this.#options.hasWork()) this.#usedMs = performance.now();
    else if (performance.now() - this.#usedMs >= this.#idleMs) this.#options.end();
  }
}

/** A disk that does not answer now may do so later. */
function isNotMissing(error: unknown): boolean {
  return !(error instanceof Error && 'code' in error && error.code === 'ENOENT');
}
