// Bench quality: makes the files of docs/quality.md's table and compares each with the plain type of its size.
// It takes over an hour of CPU time for a model of 1.7 B weights; the same command resumes.
//   node scripts/bench/bench-quality.mjs SOURCE --work DIR
//     --sizes TYPES       each gets its plain and its best file (default: Q4_K_M,Q3_K_M)
//     --types TYPES       more plain files
//     --text KIND=FILE    --chunks N    --threads N    as in bench-divergence.mjs
//     --only STEP         `make` or `compare`
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../load.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string' },
    sizes: { type: 'string', default: 'Q4_K_M,Q3_K_M' },
    types: { type: 'string' },
    text: { type: 'string', multiple: true, default: [] },
    chunks: { type: 'string', default: '4' },
    threads: { type: 'string' },
    only: { type: 'string' },
  },
});
const [source] = positionals;
const { work, only } = options;
if (source === undefined || work === undefined) {
  console.error('usage: bench-quality.mjs SOURCE --work DIR');
  process.exit(2);
}
const passed = (name) => [options[name] ?? []].flat().flatMap((value) => [`--${name}`, value]);
const node = (script, args, output) =>
  execFileSync(process.execPath, [join(root, script), ...args], { stdio: ['ignore', output, 2] });
const fileOf = (type) => join(work, 'files', `model-${type}.gguf`);

function make(types, ...args) {
  if (only === 'compare' || types.map(fileOf).every(existsSync)) return;
  const outputs = ['--type', types.join(), '--name', 'model', '--out', join(work, 'files')];
  const daemon = ['--data', join(work, 'data'), '--solo', ...passed('threads')];
  const all = ['quantize', source, ...outputs, ...args, '--keep-source', '--yes', ...daemon];
  node('cli/quantd', all, 2);
}

function compare(types) {
  if (only === 'make') return;
  const how = ['--work', join(work, 'scores'), ...['text', 'chunks', 'threads'].flatMap(passed)];
  node('scripts/bench/bench-divergence.mjs', [...['BF16', ...types].map(fileOf), ...how], 1);
}

const others = options.types?.split(',') ?? [];
make(['BF16']);
for (const size of options.sizes.split(',')) {
  const pair = [size, `${size}_MIXR`];
  // Every run refines, so all of them share one measurement.
  make([...pair, ...others], '--calibration', 'default', '--tied-output', '--keep-moments');
  compare(pair);
}
for (const type of others) compare([type]);
