/**
 * Carries a run of this machine through pauses. The run is interrupted when this machine's part in it changes, and
 * then resumes as it would after a restart.
 *
 *   not paused ──▶ works      paused, with other machines ──▶ coordinates      paused and alone ──▶ waits
 */

import type { Report, RunEvent } from '../../proto/events/events.ts';
import { FaultError } from '../../proto/fault.ts';
import { outputFaults, runFaults } from '../roles/shared/faults.ts';
import { Deferred } from '../util/deferred.ts';
import type { PausedPeer } from './standings.ts';

export interface TurnParts {
  readonly machine: string;
  /** False with `--threads 0`. */
  readonly hasThreads: boolean;
  /** Why this machine is paused for the run. */
  readonly pause: () => string | undefined;
  /** Whether a machine is connected that could compute the run. */
  readonly hasHelpers: () => boolean;
  readonly pausedHelpers: () => readonly PausedPeer[];
  /** Calls the function when any of those may have changed. @returns a function that stops that */
  readonly watch: (onChange: () => void) => () => void;
  readonly report: Report;
  readonly drain: AbortSignal;
}

export interface Turn {
  /** False if this machine must leave the computing to the others. */
  readonly computes: boolean;
  /** Whether an earlier turn has made its plan, after which the files in the output folder are the run's own. */
  readonly hasPlanned: boolean;
  readonly report: Report;
  readonly drain: AbortSignal;
}

type Part = 'works' | 'coordinates' | 'waits';

export class RunTurns {
  readonly #parts: TurnParts;
  /** The events that earlier turns have reported. */
  readonly #reported = new Set<string>();
  #hasPlanned = false;

  constructor(parts: TurnParts) {
    this.#parts = parts;
  }

  /** Resolves when a turn has finished the run. */
  async carryOut(takeTurn: (turn: Turn) => Promise<void>): Promise<void> {
    const { watch, drain, pausedHelpers } = this.#parts;
    for (;;) {
      await this.#waitWhile(() => whyAlone(this.#parts));
      const [part, pausedBefore] = [this.#part(), pausedHelpers().map(({ peer }) => peer)];
      const changed = new AbortController();
      this.#notePauses('detail');
      const stopWatching = watch(() => {
        this.#notePauses();
        if (this.#part() !== part) changed.abort();
      });
      try {
        return await takeTurn(this.#openTurn(part, AbortSignal.any([drain, changed.signal])));
      } catch (error) {
        if (drain.aborted) throw error;
        const lost = pausedHelpers().filter(({ peer }) => !pausedBefore.includes(peer));
        if (lacksSpace(error) && lost.length > 0) await this.#waitFor(lost);
        else if (!changed.signal.aborted) throw error;
      } finally {
        stopWatching();
      }
    }
  }

  #part(): Part {
    if (whyAlone(this.#parts) !== undefined) return 'waits';
    return this.#parts.pause() === undefined ? 'works' : 'coordinates';
  }

  #openTurn(part: Part, drain: AbortSignal): Turn {
    const { machine, pause } = this.#parts;
    const earlier = new Set(this.#reported);
    const report: Report = (event) => {
      const key = keyOf(event);
      if (key !== undefined && earlier.has(key)) return;
      if (key !== undefined) this.#reported.add(key);
      this.#hasPlanned ||= event.type === 'plan';
      this.#parts.report(event);
    };
    if (part === 'coordinates')
      report({
        type: 'notice',
        text: pauseText({ name: machine, why: pause() ?? '' }),
        kind: 'pause',
      });
    return { computes: part === 'works', hasPlanned: this.#hasPlanned, report, drain };
  }

  /** Notes each pause of a worker once. One that began before the run is only a detail. */
  #notePauses(kind: 'pause' | 'detail' = 'pause'): void {
    for (const paused of this.#parts.pausedHelpers()) {
      const text = pauseText(paused);
      if (this.#reported.has(text) || this.#part() === 'waits') continue;
      this.#reported.add(text);
      this.#parts.report({ type: 'notice', text, kind });
    }
  }

  /** The run was planned with the disks of these machines. */
  #waitFor(lost: readonly PausedPeer[]): Promise<void> {
    return this.#waitWhile(() => {
      const still = this.#parts
        .pausedHelpers()
        .filter((paused) => lost.some(({ peer }) => peer === paused.peer));
      if (still.length < lost.length) return undefined;
      return `the other machines lack the disk space: ${still.map(describePause).join('; ')}`;
    });
  }

  async #waitWhile(whyWait: () => string | undefined): Promise<void> {
    const { watch, report, drain } = this.#parts;
    if (whyWait() === undefined) return;
    const over = new Deferred<void>(drain);
    let told: string | undefined;
    const look = (): void => {
      const why = whyWait();
      if (why === undefined) over.resolve();
      else if (why !== told) report({ type: 'waits', behind: [], why });
      told = why;
    };
    const stopWatching = watch(look);
    look();
    await over.promise.finally(stopWatching).catch((cause: unknown) => {
      throw new FaultError(runFaults.interrupted, {}, { cause });
    });
    report({ type: 'continues' });
  }
}

/** For a spread run, which needs no turns: reports while no machine could take it. @returns a function that stops that */
export function reportWaiting(parts: TurnParts): () => void {
  let told: string | undefined;
  const look = (): void => {
    const why = whyAlone(parts);
    if (why === told) return;
    told = why;
    parts.report(why === undefined ? { type: 'continues' } : { type: 'waits', behind: [], why });
  };
  look();
  return parts.watch(look);
}

/** Undefined unless pauses leave the run without a machine. A coordinator without threads waits for a paused worker. */
function whyAlone(parts: TurnParts): string | undefined {
  const { machine: name, hasThreads, hasHelpers, pausedHelpers } = parts;
  const why = parts.pause();
  if (hasHelpers() || (why === undefined && hasThreads)) return undefined;
  const paused = [...(why === undefined ? [] : [{ name, why }]), ...pausedHelpers()];
  return paused.length === 0 ? undefined : paused.map(describePause).join('; ');
}

const describePause = ({ name, why }: Pick<PausedPeer, 'name' | 'why'>): string =>
  `${name} is paused ${why}`;

const pauseText = (paused: Pick<PausedPeer, 'name' | 'why'>): string =>
  `${describePause(paused)}, so the other machines take over`;

function lacksSpace(error: unknown): boolean {
  return error instanceof FaultError && error.kind === outputFaults.notEnoughDisk;
}

/** What makes an event the same as one of an earlier turn; undefined for those that are news every time. */
function keyOf(event: RunEvent): string | undefined {
  if (event.type === 'progress' || event.type === 'done') return undefined;
  if (event.type === 'notice') return event.text;
  if (event.type === 'plan' || event.type === 'estimate') return event.type;
  return 'file' in event ? `${event.type} ${event.file}` : JSON.stringify(event);
}
