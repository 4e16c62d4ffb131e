/**
 * Measures this machine's CPU, memory and disk usage.
 *
 *   kernels ──▶ OwnUsage.timing ──▶ the same kernels;  tick, each second ──▶ Usage
 */

import type { Usage } from '../../proto/peer/peer-messages.ts';
import type { Clock, ForwardKernels, Kernels } from '../ports/index.ts';
import type { TuningKernels } from '../ports/tuning.ts';
import { Busy, within } from '../roles/runs/costs.ts';

// Long enough for the gap between two tasks, short enough for somebody who watches.
const WINDOW_TICKS = 4;
// Smaller changes are not worth a message.
const MEMORY_STEP = 4 * 1024 * 1024;

/** How fast some counters of seconds have grown lately, 0 to 1. */
export class Shares<Key extends string> {
  readonly #samples: (Record<Key, number> & { readonly seconds: number })[] = [];

  add(sample: Record<Key, number> & { readonly seconds: number }): void {
    if (this.#samples.push(sample) > WINDOW_TICKS + 1) this.#samples.shift();
  }

  of(key: Key): number {
    const [first, last] = [this.#samples[0], this.#samples.at(-1)];
    if (first === undefined || last === undefined || first === last) return 0;
    return Math.max(0, Math.min(1, (last[key] - first[key]) / (last.seconds - first.seconds)));
  }
}

export class OwnUsage {
  readonly #clock: Clock;
  readonly #threads: number;
  readonly #busy: Busy;
  readonly #shares = new Shares<'busy' | 'processor'>();
  #memoryBytes = 0;

  constructor(clock: Clock, threads: number) {
    this.#clock = clock;
    this.#threads = Math.max(1, threads);
    this.#busy = new Busy(clock);
    this.tick();
  }

  timeQuantizing<Timed extends Kernels>(kernels: Timed): Timed {
    const quantize: Kernels['quantize'] = (...job) => this.#busy.during(kernels.quantize(...job));
    return within<Kernels>(kernels, { quantize }) as Timed;
  }

  timeLayers(kernels: ForwardKernels): ForwardKernels {
    return within(kernels, {
      prepareLayer: async (...wanted) => {
        const layer = await kernels.prepareLayer(...wanted);
        return within(layer, { run: (...job) => this.#busy.during(layer.run(...job)) });
      },
    });
  }

  timeTuning(kernels: TuningKernels): TuningKernels {
    return within(kernels, {
      prepareLayer: async (...wanted) => {
        const layer = await kernels.prepareLayer(...wanted);
        return within(layer, {
          forward: (...job) => this.#busy.during(layer.forward(...job)),
          backward: (...job) => this.#busy.during(layer.backward(...job)),
        });
      },
    });
  }

  tick(): void {
    const { user, system } = process.cpuUsage();
    const processor = (user + system) / 1e6 / this.#threads;
    this.#shares.add({ seconds: this.#clock.now() / 1000, busy: this.#busy.seconds, processor });
    const resident = process.memoryUsage.rss();
    if (Math.abs(resident - this.#memoryBytes) >= MEMORY_STEP) this.#memoryBytes = resident;
  }

  /** A machine whose kernels must share the CPU with other programs still counts as computing. */
  get now(): Pick<Usage, 'computing' | 'memoryBytes'> {
    const computing = Math.max(this.#shares.of('busy'), this.#shares.of('processor'));
    return { computing: Math.round(computing * 10) / 10, memoryBytes: this.#memoryBytes };
  }
}
