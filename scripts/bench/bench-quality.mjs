// Bench quality: makes the files of docs/quality.md's table and compares each with the plain type of its size.
// It takes hours for a model of 1.7 B weights; the same command resumes.
//   node scripts/bench/bench-quality.mjs SOURCE --work DIR
//     --sizes TYPES       default: Q4_K_M,Q3_K_M,IQ2_M
//     --text KIND=FILE    --chunks N    --threads N    as in bench-divergence.mjs
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../load.mjs';

const CALIBRATION = ['--calibration', 'default', '--chunks', '16', '--tied-output'];

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string' },
    sizes: { type: 'string', default: 'Q4_K_M,Q3_K_M,IQ2_M' },
    text: { type: 'string', multiple: true, default: [] },
    chunks: { type: 'string' },
    threads: { type: 'string' },
  },
});
const [source] = positionals;
const { work } = options;
if (source === undefined || work === undefined) {
  console.error('usage: bench-quality.mjs SOURCE --work DIR');
  process.exit(2);
}
const passed = (name) => [options[name] ?? []].flat().flatMap((value) => [`--${name}`, value]);
const node = (script, args, output) =>
  execFileSync(process.execPath, [join(root, script), ...args], { stdio: ['ignore', output, 2] });

/** Each file has a folder of its own, since both methods give the same names. */
function make(label, args) {
  const file = join(work, label, `${label}.gguf`);
  const daemon = ['--data', join(work, 'data'), '--solo', ...passed('threads')];
  node('cli/quantd', ['quantize', source, ...args, '--out', file, '--yes', ...daemon], 2);
  return file;
}

const reference = make('BF16', ['--type', 'BF16', '--keep-source']);
for (const size of options.sizes.split(',')) {
  const calibrated = (label, ...args) => make(label, [...args, ...CALIBRATION, '--keep-source']);
  const refined = (label, ...args) => calibrated(label, ...args, '--refine', '--keep-moments');
  // The first run keeps the Gram matrices, so no other one measures.
  const best = refined(`${size}-best`, '--size', size, '--method', '2');
  const files = [
    calibrated(size, '--type', size),
    refined(`${size}-refined-2`, '--type', size, '--method', '2'),
    refined(`${size}-mix-refined-1`, '--size', size),
    best,
  ];
  const comparing = [
    '--work',
    join(work, 'scores'),
    ...['text', 'chunks', 'threads'].flatMap(passed),
  ];
  node('scripts/bench/bench-divergence.mjs', [reference, ...files, ...comparing], 1);
}
