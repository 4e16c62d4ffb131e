/**
 * Measures where a run's time goes by wrapping the ports, so that no role has to know about it.
 *
 *   RunPorts ──▶ Costs.ports ──▶ run ──▶ RunEvents ──▶ Costs.complete ──▶ `done` with its costs
 */

import type { RunEvent, StageCosts } from '../../../proto/events/events.ts';
import type { Clock, OutputDirectory, OutputFile, Source } from '../../ports/index.ts';
import type { RunPorts } from './run-ports.ts';

/** Seconds that the kernels' threads have computed so far, for all runs together. */
type SpentSoFar = () => {
  readonly compute: number;
  readonly hash: number;
  readonly digest: number;
  readonly wait: number;
};
type Stage = StageCosts['stage'];

export class Costs {
  /** The ports that the run gets in place of its own. */
  readonly ports: RunPorts;
  readonly #clock: Clock;
  readonly #spent: SpentSoFar;
  readonly #reading: Busy;
  readonly #writing: Busy;
  readonly #syncing: Busy;
  readonly #stages: StageCosts[] = [];
  #stage: { readonly name: Stage; readonly before: Omit<StageCosts, 'stage'> } | undefined;

  constructor(ports: RunPorts, spent: SpentSoFar) {
    this.#clock = ports.clock;
    this.#spent = spent;
    this.#reading = new Busy(ports.clock);
    this.#writing = new Busy(ports.clock);
    this.#syncing = new Busy(ports.clock);
    this.ports = {
      ...ports,
      openSource: async (...wanted) => this.#timeSource(await ports.openSource(...wanted)),
      openOutputs: async (path) => this.#timeOutputs(await ports.openOutputs(path)),
    };
  }

  /** Follows the events of the run, and adds the costs of its stages to the last one. */
  complete(event: RunEvent): RunEvent {
    if (event.type === 'progress' && event.stage !== this.#stage?.name) this.#begin(event.stage);
    if (event.type !== 'done') return event;
    this.#end();
    return { ...event, stages: this.#stages };
  }

  #begin(name: Stage): void {
    this.#end();
    this.#stage = { name, before: this.now() };
  }

  #end(): void {
    if (this.#stage === undefined) return;
    const { name, before } = this.#stage;
    const now = this.now();
    this.#stages.push({
      stage: name,
      seconds: now.seconds - before.seconds,
      computeThreadSeconds: now.computeThreadSeconds - before.computeThreadSeconds,
      hashThreadSeconds: now.hashThreadSeconds - before.hashThreadSeconds,
      digestThreadSeconds: now.digestThreadSeconds - before.digestThreadSeconds,
      readSeconds: now.readSeconds - before.readSeconds,
      writeSeconds: now.writeSeconds - before.writeSeconds,
      syncSeconds: now.syncSeconds - before.syncSeconds,
    });
    this.#stage = undefined;
  }

  /** Of the whole run so far; the seconds of threads are those of all runs. */
  now(): Omit<StageCosts, 'stage'> {
    const { compute, hash, digest, wait } = this.#spent();
    return {
      seconds: this.#clock.now() / 1000,
      computeThreadSeconds: compute,
      hashThreadSeconds: hash,
      digestThreadSeconds: digest,
      readSeconds: this.#reading.seconds + wait,
      writeSeconds: this.#writing.seconds,
      syncSeconds: this.#syncing.seconds,
    };
  }

  #timeSource(source: Source): Source {
    return within(source, { read: (...place) => this.#reading.during(source.read(...place)) });
  }

  #timeOutputs(directory: OutputDirectory): OutputDirectory {
    return within(directory, {
      open: async (...wanted) => this.#timeOutput(await directory.open(...wanted)),
    });
  }

  #timeOutput(file: OutputFile): OutputFile {
    const writing = this.#writing;
    const syncing = this.#syncing;
    return within(file, {
      restart: (...begin) => syncing.during(file.restart(...begin)),
      write: (offset, bytes) => writing.during(file.write(offset, bytes)),
      commit: (journal) => syncing.during(file.commit(journal)),
      seal: () => syncing.during(file.seal()),
    });
  }
}

/** The same port, with these methods around its own; everything else stays as it is. */
export function within<Port extends object>(port: Port, around: Partial<Port>): Port {
  return new Proxy(port, {
    get: (_, key) => {
      const found: unknown = Reflect.get(Object.hasOwn(around, key) ? around : port, key);
      return typeof found === 'function' ? found.bind(port) : found;
    },
  });
}

/** Counts the seconds during which at least one operation was active. */
export class Busy {
  readonly #clock: Clock;
  #count = 0;
  #sinceMs = 0;
  #ms = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get seconds(): number {
    const running = this.#count > 0 ? this.#clock.now() - this.#sinceMs : 0;
    return (this.#ms + running) / 1000;
  }

  async during<Result>(work: Promise<Result>): Promise<Result> {
    if (this.#count++ === 0) this.#sinceMs = this.#clock.now();
    try {
      return await work;
    } finally {
      if (--this.#count === 0) this.#ms += this.#clock.now() - this.#sinceMs;
    }
  }
}
