/**
 * The installer that install.sh and install.ps1 start once they have a package and a Node. It is one bundle, which
 * they take out of the package.
 *
 *   node installer.mjs install FOLDER TARBALL
 *   node installer.mjs uninstall FOLDER
 */

import { normalize } from 'node:path';
import { exitCodes, reasonOf } from '../../proto/fault.ts';
import { codeOf } from '../../proto/system-faults.ts';
import { writeLines } from '../format.ts';
import { install } from './install.ts';
import { layoutOf } from './layout.ts';
import { uninstall } from './uninstall.ts';

const [action, folder, tarball] = process.argv.slice(2);

async function run(): Promise<void> {
  if (action === 'install' && folder && tarball)
    return install(layoutOf(normalize(folder)), tarball);
  if (action === 'uninstall' && folder) return uninstall(layoutOf(normalize(folder)));
  throw new Error('run install.sh or install.ps1, which start this program.');
}

try {
  await run();
} catch (error) {
  const isFull = ['ENOSPC', 'EDQUOT'].includes(codeOf(error));
  const reason = isFull ? 'the disk is full. Free some space, and try again.' : reasonOf(error);
  writeLines(process.stderr, [`error: ${reason}`]);
  process.exitCode = exitCodes.environment;
}
