// @ts-check
// Bench quality: compares the files that `--best` and `tune` write with the plain types of their sizes.
// docs/benchmarks.md has results. It takes hours of CPU time for a model of 1.7 B weights; the same
// command resumes.
//   node scripts/bench/bench-quality.mjs SOURCE --work DIR
//     --sizes TYPES       default: Q4_K_M,Q3_K_M,IQ2_M
//     --tune NAMES        the files to tune, such as Q2_K or Q2_K_MIXR (default: IQ2_M_MIXR)
//     --text KIND=FILE    --quick    --threads N    as in bench-divergence.mjs
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../load.mjs';
import { measureRun, usageText } from './bench-usage.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string', default: '' },
    sizes: { type: 'string', default: 'Q4_K_M,Q3_K_M,IQ2_M' },
    tune: { type: 'string', default: 'IQ2_M_MIXR' },
    text: { type: 'string', multiple: true, default: [] },
    quick: { type: 'boolean', default: false },
    threads: { type: 'string', default: String(availableParallelism()) },
  },
});
const [source = ''] = positionals;
const { work, threads } = options;
if (source === '' || work === '') {
  console.error('usage: bench-quality.mjs SOURCE --work DIR');
  process.exit(2);
}
const sizes = options.sizes.split(',');
const tuned = options.tune.split(',').filter(Boolean);

/** @param {string} name */
const fileOf = (name) => join(work, 'files', `model-${name}.gguf`);

/**
 * Makes those of the types whose file is missing.
 * @param {string[]} types
 * @param {string} suffix of the files' names
 * @param {string[]} args
 */
function quantize(types, suffix, ...args) {
  const missing = types.filter((type) => !existsSync(fileOf(type + suffix)));
  if (missing.length === 0) return;
  const outputs = ['--type', missing.join(), '--name', 'model', '--out', join(work, 'files')];
  const daemon = ['--data', join(work, 'data'), '--solo', '--threads', threads];
  const command = ['quantize', source, ...outputs, ...args, '--keep-source', '--yes', ...daemon];
  // Only the results go to standard output.
  execFileSync(process.execPath, [join(root, 'cli/quantd'), ...command], {
    stdio: ['ignore', 2, 2],
  });
}

/** Its disk space is that of a data directory of its own, which has the source if that is on a hub. @param {string} name */
async function tune(name) {
  const [out, data] = [fileOf(`${name}-tuned`), join(work, 'tune-data')];
  if (existsSync(out)) return;
  mkdirSync(data, { recursive: true });
  const args = ['tune', source, fileOf(name), '--out', out, '--data', data, '--threads', threads];
  console.log(`tuning ${name}: ${usageText(await measureRun(root, args, data))}`);
}

/** The first is the baseline. A tuning without a gain leaves no file. @param {string[]} names */
function compare(...names) {
  const args = [
    ...['BF16', ...names].map(fileOf).filter(existsSync),
    ...options.text.flatMap((text) => ['--text', text]),
    ...(options.quick ? ['--quick'] : []),
    ...['--work', join(work, 'scores'), '--threads', threads],
  ];
  const script = join(root, 'scripts/bench/bench-divergence.mjs');
  execFileSync(process.execPath, [script, ...args], { stdio: 'inherit' });
}

quantize(sizes, '_MIXR', '--best', '--score-chunks', '0');
quantize(['BF16'], '');
quantize(sizes, '', '--imatrix', fileOf('imatrix'));
for (const name of tuned) await tune(name);
for (const size of sizes) compare(size, `${size}_MIXR`, `${size}_MIXR-tuned`);
for (const name of tuned) compare(name, `${name}-tuned`);
