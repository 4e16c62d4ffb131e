// @ts-check
// Bench usage: the CPU time, peak memory and peak disk space of a run on one machine. Linux only.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { timed } from './bench-programs.mjs';

const SAMPLE_MS = 2000;
const SHOWN_EVENTS = ['fault', 'held-out', 'tuned'];

/**
 * @typedef {object} Usage
 * @property {number} seconds
 * @property {number} cpu Seconds.
 * @property {{ memory: number, disk: number }} peak Bytes.
 * @property {Map<string, number>} stageSeconds
 */

/** Of the daemon that a command has started, without mapped files. @param {number | undefined} command */
function memoryBytes(command) {
  try {
    const [daemon] = readFileSync(`/proc/${command}/task/${command}/children`, 'utf8').split(' ');
    const status = readFileSync(`/proc/${daemon}/status`, 'utf8');
    return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? 0);
  } catch {
    // It has not started yet, or has exited.
    return 0;
  }
}

/** @param {string} folder */
function diskBytes(folder) {
  // du fails if a file is deleted while it counts.
  const command = ['-c', 'du -sB1 "$0" 2>/dev/null || true', folder];
  return Number.parseInt(execFileSync('sh', command, { encoding: 'utf8' }), 10);
}

/** @param {string} program @param {string[]} args @param {string} folder */
async function sample(program, args, folder) {
  const child = spawn(process.execPath, [join(program, 'cli/quantd'), ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const peak = { memory: 0, disk: 0 };
  const sampler = setInterval(() => {
    peak.memory = Math.max(peak.memory, memoryBytes(child.pid));
    peak.disk = Math.max(peak.disk, diskBytes(folder));
  }, SAMPLE_MS);
  /** @type {Map<string, number>} */
  const stageSeconds = new Map();
  let [stage, lastMs] = ['starting', performance.now()];
  for await (const line of createInterface(child.stdout)) {
    const nowMs = performance.now();
    stageSeconds.set(stage, (stageSeconds.get(stage) ?? 0) + (nowMs - lastMs) / 1000);
    lastMs = nowMs;
    const event = JSON.parse(line);
    if (event.type === 'progress') stage = event.stage;
    if (SHOWN_EVENTS.includes(event.type)) console.error(line);
  }
  const [code] = await closed;
  clearInterval(sampler);
  if (code !== 0) throw new Error(`${program} exited with ${code}`);
  return { peak, stageSeconds };
}

/**
 * Runs a command of the checkout `program`, and prints its notable events to standard error.
 * @param {string} program
 * @param {string[]} args
 * @param {string} folder the one whose size is measured
 * @returns {Promise<Usage>}
 */
export function measureRun(program, args, folder) {
  return timed(() => sample(program, [...args, '--solo', '--json'], folder));
}

/** @param {Usage} usage */
export function usageText({ seconds, cpu, peak, stageSeconds }) {
  const gigabytes = (/** @type {number} */ bytes) => `${(bytes / 1e9).toFixed(2)} GB`;
  return [
    `${Math.round(seconds)} s, ${Math.round(cpu)} CPU s, memory ${gigabytes(peak.memory)}, disk ${gigabytes(peak.disk)}`,
    ...[...stageSeconds].map(([stage, taken]) => `  ${stage} ${Math.round(taken)} s`),
  ].join('\n');
}
