// Package: one tarball that installs without a compiler, a registry or Python.
//   npm run package                 quantd-VERSION.tgz, with kernels for x64 and arm64 on Linux
//   npm run package -- --here       with those of this machine's architecture alone
//   npm run package -- --into DIR
// What is in it says package-layout.mjs.
import { cpSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { architectureOf } from '../kernels/toolchain.mjs';
import { provide } from './debian-packages.mjs';
import { layOutPackage } from './package-layout.mjs';
import { installPackages, runOrExit } from './setup.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const staging = join(root, 'build', 'package');
const prebuilds = join(root, 'build', 'prebuilds');
// Debian's cross compilers, and the packages they are in.
const compilers = {
  x86_64: ['x86_64-linux-gnu-g++', 'g++-x86-64-linux-gnu'],
  aarch64: ['aarch64-linux-gnu-g++', 'g++-aarch64-linux-gnu'],
};

function buildKernels(architecture) {
  const args = ['kernels/build.mjs', '--prebuilt'];
  if (architecture === architectureOf(undefined)) return runOrExit(process.execPath, args);
  const [command, debian] = compilers[architecture];
  if (!provide([command], [debian])) process.exit(3);
  const env = { ...process.env, CXX: command };
  runOrExit(process.execPath, [...args, `--target=${architecture}`], { env });
}

const { values } = parseArgs({
  options: { here: { type: 'boolean', default: false }, into: { type: 'string', default: root } },
});
if (process.platform !== 'linux' && !values.here) {
  console.error(
    'kernels for other machines are made on Linux; for this one: npm run package -- --here',
  );
  process.exit(3);
}
installPackages(false);
for (const old of [staging, prebuilds]) rmSync(old, { recursive: true, force: true });
for (const architecture of values.here ? [architectureOf(undefined)] : Object.keys(compilers)) {
  buildKernels(architecture);
}
await layOutPackage(staging, readdirSync(prebuilds));
cpSync(prebuilds, join(staging, 'prebuilds'), { recursive: true });
const into = resolve(values.into);
mkdirSync(into, { recursive: true });
runOrExit('npm', ['pack', staging, '--pack-destination', into, '--loglevel=error']);
