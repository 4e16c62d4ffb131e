/**
 * The installer that install.sh and install.ps1 start once they have a package and a Node. It is one bundle, which
 * they take out of the package.
 *
 *   node installer.mjs install FOLDER TARBALL
 *   node installer.mjs upgrade FOLDER TARBALL       for `quantd upgrade` of every earlier version, so it never changes
 *   node installer.mjs uninstall FOLDER [TEMPORARY]
 */

import { normalize } from 'node:path';
import { exitCodes, reasonOf } from '../../proto/fault.ts';
import { writeLines } from '../format.ts';
import { install, upgrade } from './install.ts';
import { layoutOf } from './layout.ts';
import { isDiskFull } from './receipts.ts';
import { uninstall } from './uninstall.ts';

const [action, folder, path] = process.argv.slice(2);

async function run(): Promise<void> {
  if (action === 'install' && folder && path) return install(layoutOf(normalize(folder)), path);
  if (action === 'upgrade' && folder && path) return upgrade(layoutOf(normalize(folder)), path);
  if (action === 'uninstall' && folder) return uninstall(layoutOf(normalize(folder)), path);
  throw new Error('run install.sh or install.ps1, which start this program.');
}

try {
  await run();
} catch (error) {
  const reason = isDiskFull(error)
    ? 'the disk is full. Free some space, and try again.'
    : reasonOf(error);
  writeLines(process.stderr, [`error: ${reason}`]);
  process.exitCode = exitCodes.environment;
}
