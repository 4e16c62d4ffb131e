// @ts-check
// Bench GPU: the bytes and the times of `quantize --best` with its score, on the graphics card and on the CPU.
//   node scripts/bench/bench-gpu.mjs [OPTIONS] [-- OPTIONS OF QUANTD]
//     --model llama|gemma  the shapes of Llama 3.1 8B or Gemma 4 26B; repeatable, default: both
//     --layers N           default: all
//     --threads N          default: 8; at most the number of cores
//     --type TYPE          default: Q4_K_M
//     --only gpu|cpu       runs one side, and compares nothing
//     --keep DIR           keeps the generated models in DIR, and uses those that are there
// It exits with 1 if the results differ, or if no card has worked. The whole models take 16 GB and 51 GB of disk space.
// It needs a build but no npm package, so that it runs on a rented machine. That rules out bench-programs.mjs.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { isDeepStrictEqual, parseArgs } from 'node:util';
import { launcher, root } from '../../cluster-tests/support/built.ts';
import { writeLayers } from '../../cluster-tests/support/checkpoints/real-shapes.ts';

/**
 * @import { GpuShare, GpuWork } from '../../proto/events/gpu-work.ts'
 * @import { RunEvent, StageCosts } from '../../proto/events/events.ts'
 * @import { FileScore } from '../../proto/events/score.ts'
 * @typedef {'gpu' | 'cpu'} Side
 * @typedef {object} Result
 * @property {number} seconds of the whole command
 * @property {readonly StageCosts[]} stages
 * @property {string[]} digests of its files
 * @property {(FileScore & { file: string })[]} scores
 * @property {GpuWork | undefined} gpu
 */

/** @type {Readonly<Record<string, string>>} */
const MODELS = { llama: 'Llama-3.1-8B', gemma: 'gemma-4-26B-A4B-it' };
/** @type {readonly Side[]} The card comes first, so that a machine without one fails early. */
const SIDES = ['gpu', 'cpu'];

const { values: options, positionals: quantdOptions } = parseArgs({
  allowPositionals: true,
  options: {
    model: { type: 'string', multiple: true, default: Object.keys(MODELS) },
    layers: { type: 'string' },
    threads: { type: 'string', default: '8' },
    type: { type: 'string', default: 'Q4_K_M' },
    only: { type: 'string' },
    keep: { type: 'string' },
  },
});

/** @param {string} why @returns {never} */
function fail(why, exitCode = 1) {
  console.error(`bench-gpu: ${why}`);
  process.exit(exitCode);
}

/** @param {string} option @param {string} text */
function parseCount(option, text) {
  return /^[1-9]\d*$/.test(text) ? Number(text) : fail(`${option} must be a positive integer`, 2);
}

/** @param {number} startMs */
const secondsSince = (startMs) => (performance.now() - startMs) / 1000;

/** @param {string} label @param {string} text */
const printRow = (label, text) => console.log(`    ${label.padEnd(12)} ${text}`);

/** @param {string} model @param {string} folder @returns {Promise<string>} the path of the checkpoint */
async function provideModel(model, folder) {
  const path = join(folder, layers === undefined ? model : `${model}-${layers}-layers`);
  if (existsSync(path)) return path;
  const startMs = performance.now();
  // An interrupted generation must not be taken for a model.
  await writeLayers(model, `${path}.part`, layers);
  renameSync(`${path}.part`, path);
  console.log(`  generated in ${secondsSince(startMs).toFixed(1)} s`);
  return path;
}

/** @param {string[]} args @returns {Promise<RunEvent[]>} */
async function runQuantd(args) {
  const child = spawn(process.execPath, [launcher, ...args, '--json'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const events = [];
  for await (const line of createInterface(child.stdout)) {
    /** @type {RunEvent} */
    const event = JSON.parse(line);
    events.push(event);
    // They say why a card is not used.
    if (event.type === 'notice') printRow('notice', event.text);
    if (event.type === 'fault') console.error(line);
  }
  const [code, signal] = await closed;
  return code === 0 ? events : fail(`quantd has ended with ${signal ?? `exit code ${code}`}`);
}

/** @param {string} source @param {Side} side @returns {Promise<Result>} */
async function measure(source, side) {
  // With the data directory of an earlier run, quantd would reuse its results.
  const folder = join(scratch, 'run');
  const startMs = performance.now();
  const events = await runQuantd([
    ...['quantize', source, '--best', '--type', options.type, '--name', 'model'],
    ...['--gpu', side === 'gpu' ? 'on' : 'off', '--threads', String(threads)],
    ...['--out', join(folder, 'out'), '--data', join(folder, 'data'), '--solo', '--yes'],
    ...quantdOptions,
  ]);
  const seconds = secondsSince(startMs);
  rmSync(folder, { recursive: true });
  const done = events.find((event) => event.type === 'done');
  const digests = events.flatMap((event) => (event.type === 'output' ? [event.sha256] : []));
  if (done === undefined || digests.length === 0) fail('quantd has made no file');
  const scores = events
    .filter((event) => event.type === 'score')
    .map(({ file, all, kinds }) => ({ file, all, kinds }));
  return { seconds, stages: done.stages ?? [], digests, scores, gpu: done.gpu };
}

/** @param {GpuShare} share */
function shareText({ gpu, cpu, checked }) {
  if (gpu === 0) return 'none on the card';
  const percent = (/** @type {number} */ share) => `${(100 * share).toFixed(1)} %`;
  return `${percent(gpu / (gpu + cpu))} on the card, of which the CPU repeated ${percent(checked / gpu)}`;
}

/** @param {Result} result */
function printResult({ seconds, stages, digests, scores, gpu }) {
  printRow('wall time', `${seconds.toFixed(1)} s`);
  for (const stage of stages) printRow(stage.stage, `${stage.seconds.toFixed(1)} s`);
  for (const digest of digests) printRow('SHA-256', digest);
  for (const { file, all } of scores) printRow('score', `KLD ${all.kld.value} for ${file}`);
  if (gpu === undefined) return;
  printRow('card', gpu.name);
  printRow('layers', shareText(gpu.layers));
  printRow('weights', shareText(gpu.weights));
}

/** @param {Result} onGpu @param {Result} onCpu */
function compare(onGpu, onCpu) {
  console.log('  comparison');
  for (const [label, key] of /** @type {const} */ ([
    ['files', 'digests'],
    ['scores', 'scores'],
  ])) {
    const isEqual = isDeepStrictEqual(onGpu[key], onCpu[key]);
    if (!isEqual) process.exitCode = 1;
    const equal = onCpu[key].length === 0 ? 'none' : 'equal';
    printRow(label, isEqual ? equal : 'DIFFERENT');
  }
  printRow('speed', `${(onCpu.seconds / onGpu.seconds).toFixed(2)} times that of the CPU`);
}

const models = options.model.map(
  (name) => MODELS[name] ?? fail('--model must be llama or gemma', 2),
);
const sides = SIDES.filter((side) => side === (options.only ?? side));
if (sides.length === 0) fail('--only must be gpu or cpu', 2);
const layers = options.layers === undefined ? undefined : parseCount('--layers', options.layers);
const threads = Math.min(parseCount('--threads', options.threads), availableParallelism());
const scratch = mkdtempSync(join(root, 'build', 'quantd-bench-'));
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));
// Without a listener, the signal would leave the model on the disk.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));

for (const model of models) {
  console.log(`${model}, ${options.type}, layers: ${layers ?? 'all'}, threads: ${threads}`);
  const source = await provideModel(model, resolve(options.keep ?? scratch));
  /** @type {Partial<Record<Side, Result>>} */
  const results = {};
  for (const side of sides) {
    console.log(`  ${side.toUpperCase()}`);
    const result = await measure(source, side);
    printResult(result);
    const hasCardWorked = (result.gpu?.layers.gpu ?? 0) + (result.gpu?.weights.gpu ?? 0) > 0;
    if (side === 'gpu' && !hasCardWorked) fail('no card has worked; quantd doctor says why');
    results[side] = result;
  }
  if (results.gpu && results.cpu) compare(results.gpu, results.cpu);
  if (options.keep === undefined) rmSync(source, { recursive: true });
}
