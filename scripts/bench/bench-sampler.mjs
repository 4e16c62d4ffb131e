// @ts-check
// Estimates how long a command would take on many cores. All its threads share one core equally, and the CPU time
// of each sample is divided by the number of threads that could run. docs/internals/benchmarks.md has the limits.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cgroup, listThreads } from './bench-cgroup.mjs';

/**
 * @typedef {object} Sample
 * @property {number} clock seconds on CLOCK_MONOTONIC, to match it with a profile
 * @property {string} stage from the command's last progress event
 * @property {number} cpu seconds since the sample before
 * @property {number} runnable threads
 * @property {boolean} hasMain whether a main thread is among them
 * @property {number} seconds on the emulated cores
 *
 * @typedef {{ type?: string, stage?: string, sha256?: string }} Event
 */

// A short stage needs dense samples. In a long one, they would only evict the caches.
const INTERVAL_MS = { least: 4, most: 30, perStageSecond: 0.25 };

class ThreadStates {
  /** The open `stat` file of each thread. @type {Map<string, number>} */
  #files = new Map();
  #buffer = Buffer.alloc(64);

  /** @param {readonly string[]} processes */
  findRunnable(processes) {
    const paths = new Set(processes.flatMap(listThreadPaths));
    for (const [path, file] of this.#files) {
      if (paths.has(path)) continue;
      closeSync(file);
      this.#files.delete(path);
    }
    return [...paths].filter((path) => this.#isRunnable(path));
  }

  /** @param {string} path */
  #isRunnable(path) {
    try {
      const file = this.#files.get(path) ?? openSync(`${path}/stat`, 'r');
      this.#files.set(path, file);
      readSync(file, this.#buffer, 0, this.#buffer.length, 0);
      return this.#buffer.includes(') R ');
    } catch {
      // The thread has ended.
      return false;
    }
  }
}

/** @param {string} pid */
function listThreadPaths(pid) {
  return listThreads(pid).map((thread) => `/proc/${pid}/task/${thread}`);
}

/** A sample sees all threads at the same instant if it preempts them on their core. @param {string} core */
export function pinSampler(core) {
  execFileSync('taskset', ['--pid', '--cpu-list', core, String(process.pid)]);
  execFileSync('chrt', ['--fifo', '--reset-on-fork', '--pid', '1', String(process.pid)]);
}

/** @param {readonly string[]} command @param {number} cores */
export async function emulateCores(command, cores) {
  const group = new Cgroup(`quantd-cores-${process.pid}`);
  // This policy ignores niceness, which would make the main thread seem nine times as fast as the kernels.
  const child = spawn('sh', group.wrap(['chrt', '--idle', '0', ...command]), {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const interrupt = () => void group.killAll();
  process.once('SIGINT', interrupt);
  const closed = once(child, 'close');
  /** @type {Event[]} */
  const events = [];
  let stage = { name: 'start', sinceMs: performance.now() };
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (!line.startsWith('{')) return;
    const event = JSON.parse(line);
    if (event.type !== 'progress') events.push(event);
    else if (event.stage !== stage.name) stage = { name: event.stage, sinceMs: performance.now() };
  });
  /** @type {Sample[]} */
  const samples = [];
  const states = new ThreadStates();
  for (let used = 0; child.exitCode === null && child.signalCode === null;) {
    const { least, most, perStageSecond } = INTERVAL_MS;
    const intervalMs = Math.min(
      most,
      least + (perStageSecond * (performance.now() - stage.sinceMs)) / 1000,
    );
    // A fixed interval could fall into step with a loop.
    await sleep(intervalMs * (0.5 + Math.random()));
    const runnable = states.findRunnable(group.listProcesses());
    const cpu = group.cpuSeconds() - used;
    used += cpu;
    samples.push({
      clock: Number(process.hrtime.bigint()) / 1e9,
      stage: stage.name,
      cpu,
      runnable: runnable.length,
      hasMain: runnable.some((path) => /\/(\d+)\/task\/\1$/.test(path)),
      seconds: cpu / Math.min(cores, Math.max(1, runnable.length)),
    });
  }
  // The daemon stays for the next command.
  await group.killAll();
  await closed;
  process.off('SIGINT', interrupt);
  group.remove();
  if (child.exitCode !== 0) throw new Error(`the command failed: ${JSON.stringify(events.at(-1))}`);
  return { samples, events };
}
