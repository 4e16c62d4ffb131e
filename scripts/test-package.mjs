// Installs a package into a temporary folder, and checks that it makes the bytes of Linux on this system.
//   node scripts/test-package.mjs quantd-VERSION.tgz
// @ts-check
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve, sep } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { installPackages, runNpm } from './setup.mjs';

const [, , tarball] = process.argv;
if (tarball === undefined || !existsSync(tarball)) {
  console.error('usage: node scripts/test-package.mjs TARBALL');
  process.exit(2);
}

installPackages(false);
const { load } = await import('./load.mjs');
/** @type {typeof import('../cluster-tests/platforms/scenarios.ts')} */
const { linuxDigests, prepareMachine, scenarios } = await load('platforms/scenarios.ts');

const folder = mkdtempSync(join(tmpdir(), 'quantd-'));
runNpm(['install', '--offline', '--no-audit', '--no-fund', '--prefix', folder, resolve(tarball)]);
const command = [process.execPath, join(folder, 'node_modules/quantd/cli/quantd')];
// Without a compiler, so that only the packaged kernels can pass.
const machine = prepareMachine(folder, {
  command,
  environment: { CXX: 'no-compiler' },
  separator: sep,
});

for (const [name, scenario] of Object.entries(scenarios)) {
  const result = await scenario(machine).then((file) => machine.digest(file), String);
  const hasPassed = result === linuxDigests[name];
  console.log(hasPassed ? `ok      ${name}` : `FAILED  ${name}: ${result}`);
  if (!hasPassed) process.exitCode = 1;
}

if (process.exitCode) console.log(`the logs are in ${folder}`);
else {
  // The daemon exits when this file is gone; until then Windows cannot delete its kernels.
  rmSync(join(folder, 'data/api.sock'), { force: true });
  await setTimeout(2000);
  rmSync(folder, { recursive: true, maxRetries: 10 });
}
