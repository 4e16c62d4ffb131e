/** Keeps the events of a run, so that late listeners can replay them. */

import type { RunEvent } from '../../../proto/events/events.ts';
import type { Listener } from '../../ports/queue.ts';

// Later events are not stored: a run with this many repeats itself.
const EVENTS_MAX = 5000;

export class RunHistory {
  readonly #events: RunEvent[] = [];
  readonly #listeners = new Map<Listener, () => void>();
  #progress: RunEvent | undefined;
  #isOver = false;

  /** All events but progress. */
  get events(): readonly RunEvent[] {
    return this.#events;
  }

  appendHistory(event: RunEvent): void {
    if (event.type === 'progress') this.#progress = event;
    else if (this.#events.length < EVENTS_MAX) this.#events.push(event);
    for (const listener of this.#listeners.keys()) listener(event);
  }

  /** Resolves when the run has ended, or the listener has left. */
  async follow(listener: Listener, signal: AbortSignal): Promise<void> {
    for (const event of this.#events) listener(event);
    if (this.#isOver || signal.aborted) return;
    if (this.#progress !== undefined) listener(this.#progress);
    await new Promise<void>((resolve) => {
      this.#listeners.set(listener, resolve);
      signal.addEventListener('abort', () => resolve(), { once: true });
    });
    this.#listeners.delete(listener);
  }

  end(): void {
    this.#isOver = true;
    for (const resolve of this.#listeners.values()) resolve();
  }
}
