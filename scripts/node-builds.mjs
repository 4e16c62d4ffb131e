// Node builds: official binaries, for tests that need another Node than the one they run in.
//   version + platform ──▶ npm's package of that binary, fetched once ──▶ build/nodes/
import { existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runNpm } from './setup.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
/** docker/Dockerfile has the same version. */
export const supportedNode = '26.15.1';

/** The one that comes with Node, and the newest; npm 12 runs no install scripts. */
export const supportedNpms = ['11.21.3', '12.2.3'];

/** The folder of its package. */
export function fetchNpm(version) {
  const home = join(root, 'build', 'nodes', `npm-${version}`);
  const folder = join(home, 'node_modules', 'npm');
  if (!existsSync(folder)) install(home, `npm@${version}`);
  return folder;
}

/** The file to start. No entry of package.json: npm refuses another architecture unless forced. */
export function fetchNode(version, platform = `${process.platform}-${process.arch}`) {
  const name = `node-${platform.replace('win32', 'win')}`;
  const home = join(root, 'build', 'nodes', `${platform}-${version}`);
  const node = join(
    home,
    'node_modules',
    name,
    'bin',
    platform.startsWith('win32') ? 'node.exe' : 'node',
  );
  if (existsSync(node)) return node;
  install(home, `${name}@${version}`);
  return node;
}

/** Test files may ask for the same build at once, so its folder gets its name last. */
function install(home, name) {
  const temporary = `${home}-${process.pid}`;
  const flags = ['--force', '--ignore-scripts', '--no-save', '--no-audit', '--no-fund'];
  const args = ['install', '--prefix', temporary, '--loglevel=error', ...flags, name];
  runNpm(args, { stdio: ['ignore', 2, 2] });
  if (existsSync(home)) rmSync(temporary, { recursive: true });
  else renameSync(temporary, home);
}
