// Soak: what takes longer than every commit should wait. docs/internals/soak.md describes the parts,
// and the results are appended to build/soak-results.tsv.
//   npm run soak                  all of it, in several hours
//   npm run soak -- 3 7           some parts, by their numbers in that page
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { fileURLToPath } from 'node:url';
import { provide } from './debian-packages.mjs';
import { setup, timed } from './setup.mjs';
import { testFiles } from './testing/test-files.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
/** @param {string} text */
const filesWith = (text) =>
  testFiles().filter((file) => readFileSync(`${root}/${file}`, 'utf8').includes(text));
const HAS_OWN_PART =
  /\/(memory-pool|stream|stream-option|outage|same-bytes|same-bytes-gguf|real-shapes|all-platforms|wine|one-pc|source-reads|three-machines)\.test\.ts$/;
const parts = [
  [
    '50 million weights a type against llama.cpp',
    'cluster-tests/oracle/quantizers-long.ts',
    '--write',
  ],
  [
    '20 000 simulated runs of a cluster',
    'scripts/simulate.mjs',
    '--from',
    '1000000',
    '--count',
    '20000',
  ],
  [
    '2 000 simulated measurements by a cluster',
    'scripts/simulate.mjs',
    '--measure',
    '--from',
    '1000000',
    '--count',
    '2000',
  ],
  [
    'four machines of 512 MiB measure and quantize 6.5 GB',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/imatrix/memory-pool.test.ts',
  ],
  [
    'every type of every model against llama.cpp',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/imatrix/same-bytes.test.ts',
    'cluster-tests/oracle/same-bytes.test.ts',
    'cluster-tests/reference/against-llama.test.ts',
    'cluster-tests/oracle/same-bytes-gguf.test.ts',
  ],
  ['kernels on Arm, under sanitizers, fuzzed', 'scripts/kernel-checks.mjs', '--soak'],
  ['whole models by an emulated Arm machine', 'cluster-tests/arm/emulated-arm.mjs'],
  [
    'two and three bits with a matrix and without',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/forward/matrix-gains.test.ts',
  ],
  [
    'scores of a real model against llama.cpp',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/score/real-model.test.ts',
  ],
  [
    'a real mixture of experts against llama.cpp',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/published/real-experts.test.ts',
  ],
  [
    'a source of 12 GB streamed past small disks',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/download/stream.test.ts',
  ],
  [
    'every family streamed, and the plan of a trillion weights',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/download/large-plans.test.ts',
    'cluster-tests/download/stream-option.test.ts',
    'cluster-tests/cluster/busy-coordinator.test.ts',
  ],
  [
    'best releases and tunings on one machine and on three, with random kills',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/cluster/random-kills.test.ts',
  ],
  [
    'plans of published models, and the best file of two layers of real width',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/published/real-shapes.test.ts',
    'cluster-tests/published/real-widths.test.ts',
  ],
  [
    'a hub that is down for eight minutes',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/download/outage.test.ts',
  ],
  [
    'all cases of the tests that CI samples',
    'node_modules/vitest/vitest.mjs',
    'run',
    ...filesWith('support/soak.ts').filter((file) => !HAS_OWN_PART.test(file)),
    'cluster-tests/simulator/seeds-',
    'cluster-tests/home-lab/month.test.ts',
  ],
  [
    'property tests with a new seed',
    'node_modules/vitest/vitest.mjs',
    'run',
    ...filesWith('fast-check'),
  ],
  [
    '2 000 simulated runs in several windows',
    'scripts/simulate.mjs',
    '--stream',
    '--from',
    '1000000',
    '--count',
    '2000',
  ],
  [
    '400 simulated measurements in several windows',
    'scripts/simulate.mjs',
    '--stream',
    '--measure',
    '--from',
    '1000000',
    '--count',
    '400',
  ],
  [
    'tuning two layers of real width',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/tune/real-widths.test.ts',
  ],
  [
    'the package for five platforms, without a compiler and on emulated Arm',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/install/all-platforms.test.ts',
  ],
  [
    'the package under Wine, with a real model',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/platforms/wine.test.ts',
  ],
  ['--best and tune under ThreadSanitizer', 'scripts/testing/check-races.mjs'],
  ['200 simulated runs of --best', 'scripts/simulate.mjs', '--best', '--count', '200'],
  [
    '--best of Gemma 4 26B with 30 GiB of disk and 8 GiB of memory',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/full-size/one-pc.test.ts',
  ],
  [
    'reads of a local source of three times the memory',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/full-size/source-reads.test.ts',
  ],
  [
    'the same 26B on three machines with 30, 15 and 15 GiB of disk',
    'node_modules/vitest/vitest.mjs',
    'run',
    'cluster-tests/full-size/three-machines.test.ts',
  ],
  [
    '200 simulated runs of --best whose workers keep the source',
    'scripts/simulate.mjs',
    '--best',
    '--pooled',
    '--count',
    '200',
  ],
  [
    '200 simulated runs of --best with two windows at once',
    'scripts/simulate.mjs',
    '--best',
    '--pipelined',
    '--count',
    '200',
  ],
];

const table = `${root}/build/soak-results.tsv`;
const chosen = process.argv.slice(2).map(Number);
const unknown = chosen.find((number) => parts[number - 1] === undefined);
if (unknown !== undefined) {
  console.error(`soak: there are parts 1 to ${parts.length}`);
  process.exit(2);
}
await setup({ dev: true, isas: 'all' });
// The image is built without Docker.
provide(['debootstrap'], ['debootstrap']);
provide(['wine', 'zip'], ['wine', 'wine64', 'zip']);
// The package's imports are read with LLVM's tools.
provide(['llvm-nm', 'llvm-readobj'], ['llvm']);
// The whole package has kernels for Arm, which run emulated.
if (process.arch !== 'arm64')
  provide(['aarch64-linux-gnu-g++', 'qemu-aarch64'], ['g++-aarch64-linux-gnu', 'qemu-user']);
const git = spawnSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: root, encoding: 'utf8' });
const commit = git.stdout.trim();
const machine = `${cpus()[0]?.model ?? 'unknown CPU'}, ${cpus().length} cores`;
const seed = process.env.QUANTD_TEST_SEED ?? String(randomInt(2, 2 ** 31));
console.log(`soak: property tests use QUANTD_TEST_SEED=${seed}`);
const results = [];
let failed = 0;
for (const [index, [name, ...command]] of parts.entries()) {
  if (chosen.length > 0 && !chosen.includes(index + 1)) continue;
  let status;
  const seconds = await timed(() => {
    const env = {
      ...process.env,
      QUANTD_SOAK: '1',
      QUANTD_TEST_SEED: seed,
      VITEST_MAX_WORKERS: '2',
    };
    status = spawnSync(process.execPath, command, { cwd: root, stdio: 'inherit', env }).status;
  });
  if (status !== 0) failed++;
  const result = status === 0 ? 'passed' : `FAILED with seed ${seed}`;
  const row = [index + 1, name, result, `${seconds} s`, commit, machine];
  results.push(row.slice(0, 4).join('  '));
  // The row is written at once, because the next part may take hours or be interrupted.
  appendFileSync(table, `${[new Date().toISOString(), ...row].join('\t')}\n`);
}
console.log(`\nsoak of ${commit} on ${machine}, with Node ${process.versions.node}`);
console.log(results.join('\n'));
console.log(`These results were added to ${table}`);
process.exit(failed);
