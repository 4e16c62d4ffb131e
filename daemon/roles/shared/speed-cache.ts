/**
 * Remembers this machine's benchmarks in the data directory, so that estimates and runs do not repeat them.
 *
 *   a live probe + speeds.json ──▶ Speeds ──▶ a remembered time, or a new benchmark
 *
 * The probe is one short benchmark that is always repeated. Remembered times are scaled by it, so they follow a
 * processor that has become slower, for example on battery.
 */

import {
  encodeSpeeds,
  parseSpeeds,
  SPEEDS_FILE,
  type StoredTiming,
} from '../../../proto/formats/speeds.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';

const HOUR_MS = 3_600_000;
// A benchmark may have been disturbed without the probe noticing.
const CPU_LIFETIME_MS: number = 7 * 24 * HOUR_MS;
// No probe tells whether a disk was busy, or whether the reads came from the page cache.
const DISK_LIFETIME_MS = HOUR_MS;
// The estimates of one answer share a probe.
const PROBE_LIFETIME_MS = 2000;
// If the probe has become this much faster, something slowed the processor while the benchmark ran.
const SPEEDUP_MAX = 1.25;
const TIMINGS_MAX = 2000;

export interface Probe {
  /** The time to quantize one weight to the type of the offers, with all threads computing. */
  readonly seconds: number;
  /** The probe's wall time, divided by its CPU time. */
  readonly crowding: number;
}

/** Returns the seconds that are remembered under the key, or else runs the benchmark. */
type Recall = <Seconds extends number | undefined>(
  key: string,
  benchmark: () => Promise<Seconds>,
) => Promise<Seconds | number>;

export interface Speeds {
  readonly probe: Probe;
  readonly cpuSeconds: Recall;
  readonly diskSeconds: Recall;
}

/** Calls `cpuSeconds` for a benchmark whose result is work per second. */
export async function recallSpeed(
  speeds: Speeds,
  key: string,
  benchmark: () => Promise<number>,
): Promise<number> {
  return 1 / (await speeds.cpuSeconds(key, async () => 1 / (await benchmark())));
}

export interface SpeedCachePorts {
  readonly files: Pick<DurableFiles, 'read' | 'write'>;
  /** Names the build, the processor and the threads. Times that were stored under another name are not used. */
  readonly describeMachine: () => string;
  readonly probe: () => Promise<Probe>;
  readonly date: () => Date;
}

export class SpeedCache {
  readonly #ports: SpeedCachePorts;
  readonly #probing = new Mutex();
  readonly #saving = new Mutex();
  #machine: string | undefined;
  #latest: (Probe & { readonly measuredAt: number }) | undefined;

  constructor(ports: SpeedCachePorts) {
    this.#ports = ports;
  }

  /** Stores the new benchmarks of `work` when it ends. */
  async use<Result>(work: (speeds: Speeds) => Promise<Result>): Promise<Result> {
    const probe = await this.#probe();
    const stored = await this.#load();
    const added = new Map<string, StoredTiming>();
    this.#machine ??= this.#ports.describeMachine();
    const recaller =
      (probeSeconds: number | undefined): Recall =>
      async (name, benchmark) => {
        const key = `${this.#machine}: ${name}`;
        const known = added.get(key) ?? stored.get(key);
        const scale = (probeSeconds ?? 1) / (known?.probeSeconds ?? 1);
        if (known !== undefined && scale * SPEEDUP_MAX > 1) return known.seconds * scale;
        const seconds = await benchmark();
        if (seconds) added.set(key, { seconds, probeSeconds, measuredAt: this.#now() });
        return seconds;
      };
    try {
      const [cpuSeconds, diskSeconds] = [recaller(probe.seconds), recaller(undefined)];
      return await work({ probe, cpuSeconds, diskSeconds });
    } finally {
      if (added.size > 0) await this.#saving.run(() => this.#save(added));
    }
  }

  #probe(): Promise<Probe> {
    return this.#probing.run(async () => {
      if (this.#latest === undefined || !this.#isRecent(this.#latest, PROBE_LIFETIME_MS))
        this.#latest = { ...(await this.#ports.probe()), measuredAt: this.#now() };
      return this.#latest;
    });
  }

  async #load(): Promise<Map<string, StoredTiming>> {
    const timings = parseSpeeds(await this.#ports.files.read(SPEEDS_FILE));
    for (const [key, timing] of timings) {
      const lifetimeMs = timing.probeSeconds === undefined ? DISK_LIFETIME_MS : CPU_LIFETIME_MS;
      if (!this.#isRecent(timing, lifetimeMs)) timings.delete(key);
    }
    return timings;
  }

  async #save(added: ReadonlyMap<string, StoredTiming>): Promise<void> {
    // Another estimate may have stored its own benchmarks meanwhile.
    const others = [...(await this.#load())].filter(([key]) => !added.has(key));
    const bytes = encodeSpeeds([...others, ...added].slice(-TIMINGS_MAX));
    // On a full disk, the next estimate repeats the benchmarks.
    await this.#ports.files.write(SPEEDS_FILE, bytes).catch(() => undefined);
  }

  /** A time in the future is not recent: the clock was wrong, or is now. */
  #isRecent({ measuredAt }: { readonly measuredAt: number }, lifetimeMs: number): boolean {
    const ageMs = this.#now() - measuredAt;
    return ageMs >= 0 && ageMs < lifetimeMs;
  }

  #now(): number {
    return this.#ports.date().getTime();
  }
}
