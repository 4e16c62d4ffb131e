// @ts-check
// Runs `quantize --best` and `tune` on 16 threads, with the kernels built for ThreadSanitizer. Needs Linux and g++.
//   node scripts/testing/check-races.mjs
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { copyWithKernels, scratchIn } from '../bench/bench-programs.mjs';
import { root } from '../load.mjs';

const SOURCE = 'fixtures/tiny-gemma4-k';
// The build's self-test needs the sanitizer preloaded, but a shell or g++ would crash with it.
const WRAPPER = `#!${process.execPath}
delete process.env.LD_PRELOAD;
const args = [...process.argv.slice(2), '-fsanitize=thread', '-O1', '-w'];
process.exitCode = require('node:child_process').spawnSync('g++', args, { stdio: 'inherit' }).status ?? 1;
`;

const built = join(root, 'build', 'kernels-tsan');
const scratch = scratchIn();
const compiler = join(built, 'compiler.cjs');
mkdirSync(built, { recursive: true });
writeFileSync(compiler, WRAPPER, { mode: 0o755 });
const env = {
  ...process.env,
  CXX: compiler,
  QUANTD_ISA: process.arch === 'x64' ? 'avx2' : 'neon',
  LD_PRELOAD: String(execFileSync('g++', ['-print-file-name=libtsan.so'])).trim(),
  // Node itself is not instrumented, so its own synchronization is invisible.
  TSAN_OPTIONS: `ignore_noninstrumented_modules=1 exitcode=0 log_path=${join(scratch, 'report')}`,
};

/** The sanitizer needs addresses that are not randomized. @param {string[]} args */
function runNode(...args) {
  const { LD_PRELOAD, ...others } = env;
  const command = ['-R', 'env', `LD_PRELOAD=${LD_PRELOAD}`, process.execPath, ...args];
  execFileSync('setarch', command, { cwd: root, env: others, stdio: 'inherit' });
}

runNode('kernels/build.mjs', `--isa=${env.QUANTD_ISA}`, `--into=${built}`);
const quantd = join(copyWithKernels(join(built, 'quantd.node')), 'cli/quantd');
const settings = [
  '--threads=16',
  '--ctx=32',
  '--score-chunks=1',
  `--data=${join(scratch, 'data')}`,
  '--yes',
];
runNode(
  quantd,
  'quantize',
  SOURCE,
  '--type=Q4_K_M',
  '--best',
  '--chunks=18',
  '--name=m',
  `--out=${scratch}`,
  ...settings,
);
runNode(
  quantd,
  'tune',
  SOURCE,
  join(scratch, 'm-Q4_K_M_MIXR.gguf'),
  `--out=${join(scratch, 'tuned.gguf')}`,
  '--steps=2',
  ...settings,
);

const reports = readdirSync(scratch)
  .filter((name) => name.startsWith('report.'))
  .flatMap((name) => readFileSync(join(scratch, name), 'utf8').split(/^=+$/m))
  .filter((report) => report.includes('quantd.node'));
console.log(reports.join('\n') || 'ThreadSanitizer has found nothing in the kernels');
process.exitCode = reports.length > 0 ? 1 : 0;
