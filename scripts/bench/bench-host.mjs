// @ts-check
// Bench host: the share of the CPU time of `quantize --best --no-score` that is not arithmetic, and that a graphics card
// would therefore not shorten. It needs Linux, perf, and the right to profile the kernel.
//   node scripts/bench/bench-host.mjs [SOURCE] [OPTIONS]
//     SOURCE           a folder; default: four generated layers of Llama 3.1 8B
//     --quantd FILE    the launcher of another build; default: that of this one
import { execFileSync } from 'node:child_process';
import { createReadStream, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { parseArgs } from 'node:util';
import { launcher, root } from '../../cluster-tests/support/built.ts';
import { writeLayers } from '../../cluster-tests/support/checkpoints/real-shapes.ts';

/**
 * @import { RunEvent } from '../../proto/events/events.ts'
 * @typedef {object} Sample
 * @property {boolean} isMainThread
 * @property {string} symbol
 * @property {string} library
 */

const SAMPLES_PER_SECOND = 199;
const ARITHMETIC = 'arithmetic';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: { quantd: { type: 'string', default: launcher } },
});

/** @param {Sample} sample */
function kindOf({ symbol, library }) {
  if (library.includes('kallsyms')) return 'the system';
  if (/^__mem(set|move|cpy)/.test(symbol)) return 'memset and memcpy';
  if (!/quantd[^/]*\.node$/.test(library)) return 'Node';
  return /Sha256|Checksum/.test(symbol) ? 'hashing' : ARITHMETIC;
}

/** @param {string} file @returns {Sample[]} */
function readSamples(file) {
  const args = ['script', '--input', file, '--fields', 'pid,tid,ip,sym,dso'];
  const text = execFileSync('perf', args, { encoding: 'utf8', maxBuffer: 2 ** 30 });
  const lines = [...text.matchAll(/^ *(\d+)\/(\d+) +\w+ (.*) \((.*)\)$/gm)];
  return lines.map(([, process, thread, symbol = '', library = '']) => ({
    isMainThread: process === thread,
    symbol,
    library,
  }));
}

/** @param {string} source @param {string} file @returns {RunEvent[]} */
function profile(source, file) {
  const args = [
    ...['record', '--quiet', '--event', 'cpu-clock', '--freq', `${SAMPLES_PER_SECOND}`],
    ...['--output', file, '--', process.execPath, options.quantd],
    ...['quantize', source, '--best', '--no-score', '--type', 'Q4_K_M', '--name', 'model'],
    ...['--out', join(scratch, 'out'), '--data', join(scratch, 'data')],
    ...['--gpu', 'off', '--solo', '--yes', '--json'],
  ];
  const lines = execFileSync('perf', args, { encoding: 'utf8', maxBuffer: 2 ** 30 });
  return lines
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

/** @param {string} label @param {readonly Sample[]} some */
function printRow(label, some) {
  const seconds = (some.length / SAMPLES_PER_SECOND).toFixed(1);
  const percent = ((100 * some.length) / samples.length).toFixed(1);
  console.log(`${label.padEnd(24)} ${seconds.padStart(6)} s ${percent.padStart(6)} %`);
}

const scratch = mkdtempSync(join(root, 'build', 'quantd-bench-'));
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));
// Without a listener, the signal would leave the model on the disk.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));

const [source = join(scratch, 'source')] = positionals;
if (positionals.length === 0) await writeLayers('Llama-3.1-8B', source, 4);
// The page cache starts with the source, so that the disk is not part of the measurement.
for (const file of readdirSync(source, { withFileTypes: true })) {
  if (!file.isDirectory()) await finished(createReadStream(join(source, file.name)).resume());
}
const recording = join(scratch, 'perf.data');
for (const event of profile(source, recording)) {
  if (event.type === 'output') console.log(`SHA-256 ${event.sha256}`);
  if (event.type === 'done') console.log(`wall time ${event.seconds.toFixed(1)} s`);
}
const samples = readSamples(recording);
const outside = samples.filter((sample) => kindOf(sample) !== ARITHMETIC);
printRow('CPU time', samples);
printRow('outside the arithmetic', outside);
for (const [kind, some] of Map.groupBy(outside, kindOf)) printRow(`  ${kind}`, some);
printRow(
  'main threads',
  samples.filter(({ isMainThread }) => isMainThread),
);
