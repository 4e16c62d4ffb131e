// Gated checks: the slow checks that `npm run test:long` runs only if their inputs have changed since they last passed.
//   inputs ──▶ digestInputs ──▶ compared with .ci/passed.json, which is committed
// @ts-check
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { listImports } from './test-files.mjs';

/**
 * @typedef {object} Check
 * @property {string} name
 * @property {string} [script] A script that must succeed.
 * @property {string[]} tests The files whose long tests must pass.
 * @property {string[]} inputs Files and folders that matter, besides the tests and all that they import.
 * @property {Record<string, string[]>} [tools] The Debian packages for each command that it needs.
 */

const root = fileURLToPath(new URL('../..', import.meta.url));
export const RECORD = '.ci/passed.json';

const tinyModels = readdirSync(join(root, 'fixtures'))
  .filter((name) => name.startsWith('tiny-'))
  .map((name) => `fixtures/${name}`);

/** @param {string} folder @param {string[]} names */
const pathsIn = (folder, ...names) => names.map((name) => `${folder}/${name}`);
/** @param {string} folder @param {string[]} names */
const testsIn = (folder, ...names) =>
  names.map((name) => `cluster-tests/${folder}/${name}.test.ts`);

/** @type {Check[]} */
export const gatedChecks = [
  {
    name: 'kernels',
    script: 'scripts/kernel-checks.mjs',
    tests: [],
    inputs: ['kernels', 'scripts/kernel-checks.mjs'],
    tools: {
      'aarch64-linux-gnu-g++': ['g++-aarch64-linux-gnu'],
      'qemu-aarch64': ['qemu-user'],
      'clang++-14': ['clang-14', 'libclang-rt-14-dev'],
    },
  },
  {
    name: 'macos',
    script: 'scripts/packaging/check-macos.mjs',
    tests: [],
    inputs: ['kernels', 'scripts/packaging'],
    tools: { 'llvm-objdump': ['llvm'] },
  },
  {
    name: 'quantizers',
    tests: testsIn('oracle', 'quantizers', 'quantizers-iq1', 'quantizers-iq2-iq3'),
    inputs: [
      ...pathsIn('kernels', 'quantize', 'dequantize', 'simd', 'addon/quantize-tasks.h'),
      ...pathsIn('kernels', 'job.cpp', 'job.h', 'dispatch.cpp', 'dispatch.h'),
      ...pathsIn('kernels', 'formats.h', 'kernels.h', 'toolchain.mjs'),
      'fixtures/tiny-gemma4',
    ],
  },
  {
    name: 'forward',
    tests: ['equals-interpreter', 'layers', 'perplexity', 'whole'].map(
      (name) => `cluster-tests/forward/native-${name}.test.ts`,
    ),
    inputs: [
      'kernels',
      'daemon/core/models',
      'cluster-tests/forward',
      'cluster-tests/oracle',
      'fixtures/published',
      'fixtures/evaluation.txt',
      ...tinyModels,
    ],
  },
  {
    name: 'families',
    tests: [
      ...testsIn('published', 'families', 'official-sources', 'variants', 'real-shapes'),
      ...testsIn('published', 'other-programs', 'nvfp4', 'vision-encoders'),
      ...testsIn('forward', 'mixtures', 'oracle-self'),
      ...testsIn('mix', 'families'),
    ],
    inputs: [
      'kernels',
      ...pathsIn('daemon/core', 'models', 'checkpoint', 'gguf', 'recipe', 'mix', 'plan'),
      'daemon/roles/inputs',
      ...pathsIn('cluster-tests', 'forward', 'oracle'),
      ...pathsIn('fixtures', 'published', 'real-shapes', 'saved-by'),
    ],
  },
  {
    name: 'adapters',
    tests: testsIn('adapters', 'adapter-only', 'applied-factors', 'families', 'logits', 'trainers'),
    inputs: [
      'kernels/lora',
      ...pathsIn('daemon/core', 'lora', 'models', 'checkpoint'),
      'daemon/roles/lora',
      ...pathsIn('fixtures', 'adapters', 'published', 'trainers'),
    ],
  },
  {
    name: 'downloads',
    tests: testsIn(
      'download',
      'hub-pool',
      'layouts',
      'outage',
      'overlap',
      'pooled-disks',
      'pooled-plans',
      'stream',
      'stream-cluster',
    ),
    inputs: [
      'daemon/core/run',
      ...pathsIn('daemon/adapters', 'hub', 'disk'),
      ...pathsIn('daemon/roles', 'windows', 'proof', 'runs', 'measure', 'worker'),
    ],
  },
  {
    name: 'spread',
    tests: testsIn('spread', 'best', 'guests', 'members', 'quantize'),
    inputs: [
      'daemon/core/spread',
      'daemon/cluster',
      ...pathsIn('daemon/roles', 'spread', 'guests', 'queue', 'release', 'runs'),
    ],
  },
  {
    name: 'package',
    tests: [
      'cluster-tests/install/package.test.ts',
      'cluster-tests/install/instruction-sets.test.ts',
    ],
    inputs: [
      'package.json',
      'kernels',
      'cli/quantd',
      'cli/library',
      'cli/commands/up.ts',
      'daemon/adapters/package',
      'scripts/node-builds.mjs',
      ...listImports('scripts/package.mjs'),
    ],
  },
  {
    name: 'wine',
    tests: ['cluster-tests/platforms/wine.test.ts'],
    inputs: [
      'kernels',
      'cli/client',
      'cli/system',
      'proto/system',
      ...['disk', 'native', 'system'].map((name) => `daemon/adapters/${name}`),
      'cluster-tests/platforms',
      ...listImports('scripts/package.mjs'),
    ],
    tools: { wine: ['wine', 'wine64'] },
  },
  {
    name: 'browser',
    tests: ['cluster-tests/dashboard/page.test.ts'],
    inputs: [
      'cli/page',
      'scripts/page.mjs',
      'daemon/adapters/api',
      'daemon/overview',
      'daemon/core/overview',
      ...listImports('cli/page/page.tsx'),
    ],
    tools: { chromium: ['chromium', 'fonts-dejavu-core'] },
  },
  {
    name: 'nat',
    tests: [
      'cluster-tests/cluster/nat-traversal.test.ts',
      'cluster-tests/cluster/home-networks.test.ts',
    ],
    inputs: [
      'daemon/adapters/network',
      'daemon/adapters/wan',
      'daemon/cluster',
      'daemon/roles/membership',
      'cluster-tests/support/network',
      ...['join', 'up', 'foreground'].map((name) => `cli/commands/${name}.ts`),
    ],
  },
];

/** Lists a folder without its documentation and tests. @param {string} path @returns {string[]} */
function listFiles(path) {
  if (!statSync(join(root, path)).isDirectory()) return [path];
  return readdirSync(join(root, path))
    .filter((name) => !/^\.|\.md$|\.test\.ts$/.test(name))
    .flatMap((name) => listFiles(join(path, name)));
}

/** The locked dependencies, without quantd's own version. */
function readDependencies() {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  delete packages[''].version;
  return JSON.stringify(packages);
}

/** @param {Check} check */
export function digestInputs({ tests, inputs }) {
  const files = [...tests.flatMap(listImports), ...inputs.flatMap(listFiles)];
  const hash = createHash('sha256').update(readDependencies());
  for (const file of [...new Set(files)].sort()) {
    const bytes = readFileSync(join(root, file));
    hash.update(`${file} ${bytes.length}\n`).update(bytes);
  }
  return hash.digest('hex');
}

/** @returns {Record<string, string>} the digest with which each check last passed */
export function readPasses() {
  const path = join(root, RECORD);
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {};
}

/** @param {string} name @param {string | undefined} digest undefined withdraws an earlier pass */
export function recordResult(name, digest) {
  const passes = { ...readPasses(), [name]: digest };
  const order = gatedChecks.map((check) => check.name);
  writeFileSync(join(root, RECORD), `${JSON.stringify(passes, order, 2)}\n`);
}
