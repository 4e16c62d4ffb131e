/** Samples what a long run uses, logs its progress, and saves the figures so that an interrupted test can resume. */

import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { servedBytes } from '../download/streamed.ts';
import type { Daemon } from '../support/cluster.ts';
import { currentStage, type RunningCommand } from '../support/cluster-run.ts';
import { usedBytes } from '../support/disk-use.ts';
import type { LoopbackHub } from '../support/hub/loopback-hub.ts';
import { sampleUntil } from '../support/sample-until.ts';

const SAMPLE_MS = 100;
const LOG_SECONDS = 30;

const INITIAL = {
  /** A resumed run expects the hub at the same address. */
  hubPort: 0,
  wasKilled: false,
  seconds: 0,
  downloads: 0,
};

interface MachineFigures {
  peakDiskBytes: number;
  peakAnonymousBytes: number;
  /** The layers that it was seen running. */
  layers: number[];
}

type Figures = typeof INITIAL & {
  readonly machines: Record<string, MachineFigures>;
  /** Set once the run has finished. */
  output?: { readonly path: string; readonly bytes: number; readonly sha256: string };
};

interface Watched {
  readonly hub: LoopbackHub;
  readonly sourceBytes: number;
  readonly machines: readonly WatchedMachine[];
}

export interface WatchedMachine {
  readonly name: string;
  readonly disk: string;
  /** It is replaced when the machine restarts. */
  daemon: Daemon;
}

export const formatGiB = (bytes: number): string => `${(bytes / 2 ** 30).toFixed(3)} GiB`;

export class RunRecord {
  readonly figures: Figures;
  readonly #file: string;
  readonly #logFile: string;
  /** The hub's count at the last sample. */
  #servedBytes = 0;

  constructor(file: string, logFile: string) {
    this.#file = file;
    this.#logFile = logFile;
    this.figures = existsSync(file)
      ? JSON.parse(readFileSync(file, 'utf8'))
      : { ...INITIAL, machines: {} };
  }

  log(text: string): void {
    const line = `${new Date().toISOString().slice(11, 19)} ${text}\n`;
    process.stdout.write(line);
    appendFileSync(this.#logFile, line);
  }

  save(): void {
    writeFileSync(`${this.#file}.part`, JSON.stringify(this.figures));
    renameSync(`${this.#file}.part`, this.#file);
  }

  findMachine(name: string): MachineFigures {
    this.figures.machines[name] ??= { peakDiskBytes: 0, peakAnonymousBytes: 0, layers: [] };
    return this.figures.machines[name];
  }

  /** Resolves when the command has ended, whether or not it succeeded. */
  async watch(run: RunningCommand, { hub, sourceBytes, machines }: Watched): Promise<void> {
    const { figures } = this;
    const start = performance.now() / 1000 - figures.seconds;
    const stages = new Set<string>();
    let nextLog = 0;
    let loggedEvents = 0;
    await sampleUntil(run.done, SAMPLE_MS, () => {
      const stage = currentStage(run);
      const usage = machines.map((machine) => this.#sample(machine));
      figures.seconds = performance.now() / 1000 - start;
      figures.downloads += (servedBytes(hub) - this.#servedBytes) / sourceBytes;
      this.#servedBytes = servedBytes(hub);
      for (const event of run.events.slice(loggedEvents))
        if (event.type === 'notice') this.log(event.text);
      loggedEvents = run.events.length;
      if (stages.has(stage) && figures.seconds < nextLog) return;
      stages.add(stage);
      nextLog = figures.seconds + LOG_SECONDS;
      this.save();
      this.log(
        `${figures.seconds.toFixed(0)} s, ${stage} ${percentDone(run)} %, ${figures.downloads.toFixed(3)} downloads; ${usage.join('; ')}`,
      );
    });
    this.save();
  }

  /** @returns what the machine uses now, for the log */
  #sample({ name, disk, daemon }: WatchedMachine): string {
    const [used, anonymous] = [usedBytes(disk), anonymousBytes(daemon.pid)];
    const figures = this.findMachine(name);
    figures.peakDiskBytes = Math.max(figures.peakDiskBytes, used);
    figures.peakAnonymousBytes = Math.max(figures.peakAnonymousBytes, anonymous);
    return `${name}: disk ${formatGiB(used)}, memory ${formatGiB(anonymous)}`;
  }
}

function percentDone({ events }: RunningCommand): number {
  const last = events.findLast((event) => event.type === 'progress');
  return last?.bytesTotal ? Math.floor((100 * last.bytesDone) / last.bytesTotal) : 0;
}

/** The memory group's figure would include the `quantd up` that holds the daemon. */
function anonymousBytes(pid: number): number {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? 0);
  } catch {
    // The daemon has been killed.
    return 0;
  }
}
