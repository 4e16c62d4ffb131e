// Bench programs: what the benches share. Runs quantd or llama.cpp and takes the time.
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { setPriority } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { root } from '../load.mjs';

export const libraries = join(root, 'node_modules/@node-llama-cpp/linux-x64/bins/linux-x64');
// As kernels/system/posix.cpp.
export const NICENESS = 10;
// Of /proc, where x86-64 and Arm Linux count CPU time.
const TICKS_PER_SECOND = 100;

export function hasLlama() {
  if (!existsSync(libraries)) console.log('without llama.cpp: its package is not installed');
  return existsSync(libraries);
}

/** A folder that goes when this process ends. */
export function scratchIn(place = join(root, 'build')) {
  const scratch = mkdtempSync(join(place, 'quantd-bench-'));
  process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));
  return scratch;
}

export function median(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** Of a process and the children that it has waited for; NaN where there is no /proc. */
function cpuSeconds(pid) {
  if (!existsSync('/proc/self/stat')) return Number.NaN;
  // The name of the program stands in brackets and may hold anything.
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ');
  return fields.slice(11, 15).reduce((sum, ticks) => sum + ticks / TICKS_PER_SECOND, 0);
}

/** The result of `work` with its seconds, and those of CPU, which other programs hardly change. */
export async function timed(work, pid = 'self') {
  const [startMs, cpu] = [performance.now(), cpuSeconds(pid)];
  const result = await work();
  return { ...result, seconds: (performance.now() - startMs) / 1000, cpu: cpuSeconds(pid) - cpu };
}

/** Runs `quantd` as a whole process. `data` is the daemon's data directory. */
export function runQuantd(args, data) {
  const all = ['cli/quantd', ...args, '--data', data, '--json'];
  return timed(() => promisify(execFile)(process.execPath, all, { cwd: root, maxBuffer: 2 ** 28 }));
}

/** @type {(ran: { stdout: string }) => import('../../proto/events/events.ts').RunEvent[]} */
export const eventsOf = ({ stdout }) => stdout.trim().split('\n').map(JSON.parse);

/** Gives `work` a child of cluster-tests/ that calls llama.cpp, and a function for its next answer. */
export async function withLlama(script, argument, work) {
  const child = fork(join(root, 'cluster-tests', script), [libraries, argument], {
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  // Quantd's threads lower themselves as much: what else the machine does must hit both alike.
  setPriority(child.pid, NICENESS);
  const ended = once(child, 'exit').then(([code, signal]) => [{ error: signal ?? code }]);
  const result = await work(child, async () => {
    const [answer] = await Promise.race([once(child, 'message'), ended]);
    if (answer.error !== undefined) throw new Error(`llama.cpp: ${answer.error}`);
    return answer;
  });
  child.disconnect();
  await ended;
  return result;
}

/**
 * The time of `llama_model_quantize`, without the start of its process.
 * @param {{ input: string, output: string, ftype: number, options: object }} request
 * @param {number} threads
 * @returns {Promise<{ seconds: number, cpu: number }>}
 */
export function quantizeInLlama(request, threads) {
  return withLlama('oracle/llama-child.mjs', `${threads}`, async (child, answer) => {
    await answer();
    child.send({ id: 0, task: 'quantize', ...request });
    return timed(answer, child.pid);
  });
}

/** A copy of this checkout's program that loads other kernels. @param {string} addon */
export function copyWithKernels(addon) {
  const copy = scratchIn();
  const built = readdirSync(join(root, 'build')).filter((name) =>
    /\.mjs$|^(chunks|texts)$/.test(name),
  );
  for (const part of ['cli/quantd', 'package.json', ...built.map((name) => `build/${name}`)]) {
    cpSync(join(root, part), join(copy, part), { recursive: true });
  }
  cpSync(addon, join(copy, 'build/kernels/quantd.node'));
  return copy;
}

/** quantd does not remember the digest of a file that is younger than 2 s. */
export const letSourceSettle = () => sleep(2100);

/** Returns the digest cache of a data directory in `work` that has read the source. @param {string} source @param {string} work */
export async function hashSource(source, work) {
  const [data, out] = [join(work, 'hashed'), join(work, 'hashed-out')];
  const digests = join(data, 'source-digests.json');
  if (!existsSync(digests)) {
    await letSourceSettle();
    await runQuantd(['quantize', source, '--type', 'Q4_0', '--name', 'model', '--out', out], data);
    rmSync(out, { recursive: true });
  }
  return digests;
}
