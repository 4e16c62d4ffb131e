// @ts-check
// Bench quality: compares the file that `--best` writes with the plain type of its size. docs/quality.md has results.
// It takes hours of CPU time for a model of 1.7 B weights; the same command resumes.
//   node scripts/bench/bench-quality.mjs SOURCE --work DIR
//     --sizes TYPES       default: Q4_K_M
//     --text KIND=FILE    --threads N    as in bench-divergence.mjs
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../load.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string', default: '' },
    sizes: { type: 'string', default: 'Q4_K_M' },
    text: { type: 'string', multiple: true, default: [] },
    threads: { type: 'string', default: String(availableParallelism()) },
  },
});
const [source = ''] = positionals;
const { work, threads } = options;
if (source === '' || work === '') {
  console.error('usage: bench-quality.mjs SOURCE --work DIR');
  process.exit(2);
}

/** @param {string} label */
const fileOf = (label) => join(work, 'files', `model-${label}.gguf`);

/**
 * @param {string} type
 * @param {string[]} args
 */
function quantize(type, ...args) {
  const outputs = ['--type', type, '--name', 'model', '--out', join(work, 'files')];
  const daemon = ['--data', join(work, 'data'), '--solo', '--threads', threads];
  const command = ['quantize', source, ...outputs, ...args, '--keep-source', '--yes', ...daemon];
  // Only the tables go to standard output.
  execFileSync(process.execPath, [join(root, 'cli/quantd'), ...command], {
    stdio: ['ignore', 2, 2],
  });
}

/** @param {string[]} files */
function compare(...files) {
  const texts = options.text.flatMap((text) => ['--text', text]);
  const args = [...files, ...texts, '--work', join(work, 'scores'), '--threads', threads];
  const script = join(root, 'scripts/bench/bench-divergence.mjs');
  execFileSync(process.execPath, [script, fileOf('BF16'), ...args], { stdio: 'inherit' });
}

if (!existsSync(fileOf('BF16'))) quantize('BF16');
for (const size of options.sizes.split(',')) {
  const [plain, best] = [fileOf(size), fileOf(`${size}_MIXR`)];
  // With the Gram matrices kept, all sizes share one calibration.
  if (!existsSync(best)) quantize(size, '--best', '--score-chunks', '0', '--keep-moments');
  if (!existsSync(plain)) quantize(size, '--imatrix', fileOf('imatrix'));
  compare(plain, best);
}
