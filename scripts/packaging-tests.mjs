// Decides whether the tests tagged `packaging` must run. They cross-compile the kernels, install from git and
// build the Docker image, which takes minutes, so they run only when a file that they cover has changed.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
const PASSED = 'cluster-tests/install/passed.sha256';
const FOLDERS = ['docker', 'cluster-tests/install', 'cluster-tests/support/install'];
const SCRIPTS = [
  'package',
  'package-layout',
  'prepare',
  'setup',
  'native-parts',
  'notice',
  'page',
  'generate-proto',
  'node-builds',
];
const FILES = [
  ...['package.json', 'package-lock.json', 'cli/quantd', 'cli/client/kernels.ts'],
  // It stands for the code of the kernels.
  'kernels/checks/passed.sha256',
  ...SCRIPTS.map((name) => `scripts/${name}.mjs`),
];

function digest() {
  const below = (folder) => readdirSync(join(root, folder)).map((name) => `${folder}/${name}`);
  const files = [...FILES, ...FOLDERS.flatMap(below)].filter((file) => file !== PASSED);
  const hash = createHash('sha256');
  for (const file of files.sort()) hash.update(`${file}\n`).update(readFileSync(join(root, file)));
  return `${hash.digest('hex')}\n`;
}

export function hasPackagingPassed() {
  return existsSync(join(root, PASSED)) && readFileSync(join(root, PASSED), 'utf8') === digest();
}

export function recordPackagingPassed() {
  writeFileSync(join(root, PASSED), digest());
  console.log(`packaging tests: passed; commit ${PASSED}`);
}
