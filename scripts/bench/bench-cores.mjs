// @ts-check
// Bench cores: the time and the busy cores of each stage of a command, on emulated cores. Needs root on Linux.
//   node scripts/bench/bench-cores.mjs [OPTIONS] -- quantize SOURCE --type Q4_K_M --best
//     --threads 1,16       the core counts, each of which is compared with the first
//     --program CHECKOUT   runs another checkout, on which `npm run setup` has run; repeatable
//     --hashed SOURCE      starts with the digests of this source known, as after a download
//     --other              runs the words after -- as they are, such as llama-quantize
//     --core N             the real core to use
//     --keep DIR           keeps the outputs, the samples and the digests
//   node scripts/bench/bench-cores.mjs --check      measures programs with a known serial share
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../load.mjs';
import { hashSource, scratchIn } from './bench-programs.mjs';
import { emulateCores, pinSampler } from './bench-sampler.mjs';

/** @typedef {import('./bench-sampler.mjs').Sample} Sample */

const CONTROLS = [
  { parallel: 128, serial: 0, rounds: 1 },
  { parallel: 32, serial: 0, rounds: 4 },
  { parallel: 128, serial: 8, rounds: 1 },
  { parallel: 32, serial: 1, rounds: 4 },
  { parallel: 4, serial: 0, rounds: 16 },
];
const CONTROL_ERROR_MAX = 0.1;

const { values: options, positionals: words } = parseArgs({
  allowPositionals: true,
  options: {
    threads: { type: 'string', default: '16' },
    program: { type: 'string', multiple: true, default: [root] },
    hashed: { type: 'string' },
    other: { type: 'boolean', default: false },
    core: { type: 'string', default: '0' },
    keep: { type: 'string' },
    check: { type: 'boolean', default: false },
  },
});

/** @param {readonly Sample[]} samples @param {'cpu' | 'seconds'} field */
const total = (samples, field) => samples.reduce((sum, sample) => sum + sample[field], 0);

/** @param {readonly Sample[]} samples */
function printStages(samples) {
  console.log('stage           CPU s  seconds    cores   serial  on main');
  for (const name of [...new Set(samples.map(({ stage }) => stage)), 'all']) {
    const own = samples.filter(({ stage }) => name === 'all' || stage === name);
    const serial = own.filter(({ runnable }) => runnable <= 2);
    const onMain = serial.filter(({ hasMain }) => hasMain);
    const [cpu, seconds] = [total(own, 'cpu'), total(own, 'seconds')];
    const figures = [
      cpu,
      seconds,
      cpu / seconds,
      total(serial, 'seconds'),
      total(onMain, 'seconds'),
    ];
    console.log(name.padEnd(12) + figures.map((each) => each.toFixed(1).padStart(9)).join(''));
  }
}

/** @param {number} cores */
async function checkControls(cores) {
  const program = [process.execPath, join(import.meta.dirname, 'bench-control.mjs')];
  for (const { parallel, serial, rounds } of CONTROLS) {
    const args = [cores, parallel, serial, rounds].map(String);
    const { samples } = await emulateCores([...program, ...args], cores);
    const own = samples.filter(({ stage }) => stage === 'control');
    const measured = total(own, 'cpu') / total(own, 'seconds');
    const expected = (parallel + serial) / (Math.ceil(parallel / cores) + serial);
    const error = measured / expected - 1;
    console.log(
      `${parallel} parallel and ${serial} serial items: ${measured.toFixed(1)} of ${expected.toFixed(1)} cores (${(100 * error).toFixed(0)} %)`,
    );
    if (!(Math.abs(error) <= CONTROL_ERROR_MAX)) process.exitCode = 1;
  }
}

/** @param {string} program @param {number} cores */
async function measure(program, cores) {
  const folder = join(work, `${basename(program)}-${cores}`);
  const data = join(folder, 'data');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(data, { recursive: true, mode: 0o700 });
  if (digests !== undefined) copyFileSync(digests, join(data, basename(digests)));
  const out = join(folder, words[0] === 'tune' ? 'tuned.gguf' : 'out');
  const quantd = [process.execPath, join(program, 'cli/quantd'), ...words];
  const settings = ['--threads', String(cores), '--data', data, '--out', out, '--json', '--yes'];
  const result = await emulateCores(options.other ? words : [...quantd, ...settings], cores);
  writeFileSync(join(folder, 'samples.json'), JSON.stringify(result));
  return result;
}

async function compareAll() {
  /** @type {{ seconds: number, outputs: string } | undefined} */
  let first;
  for (const program of options.program) {
    for (const cores of coreCounts) {
      const { samples, events } = await measure(program, cores);
      const seconds = total(samples, 'seconds');
      const outputs = String(events.flatMap(({ sha256 }) => sha256?.slice(0, 12) ?? []).sort());
      first ??= { seconds, outputs };
      const name = basename(options.other ? String(words[0]) : program);
      console.log(
        `\n${name} on ${cores} cores: ${(first.seconds / seconds).toFixed(2)} × the first  ${outputs}`,
      );
      printStages(samples);
      if (outputs !== first.outputs) throw new Error('the outputs differ');
    }
  }
}

if (process.platform !== 'linux' || process.getuid?.() !== 0) {
  console.error('bench-cores needs root on Linux');
  process.exit(3);
}
const coreCounts = options.threads.split(',').map(Number);
const work = options.keep ?? scratchIn();
const digests = options.hashed === undefined ? undefined : await hashSource(options.hashed, work);
pinSampler(options.core);
if (options.check) for (const cores of coreCounts) await checkControls(cores);
else await compareAll();
