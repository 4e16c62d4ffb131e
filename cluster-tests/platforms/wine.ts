/** Installs the package for Windows in a new Wine prefix, with the Windows builds of Node and npm. */

import { execFile, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../support/built.ts';
import { provideProgram } from '../support/install/conda.ts';
import { whyFails } from '../support/privileges.ts';
import { type Installation, Machine } from './machine.ts';

// Under Wine 8, a socket fails to connect if TCP keep-alive was set first, as `fetch` does.
const NO_KEEP_ALIVE =
  "require('node:net').Socket.prototype.setKeepAlive = function () { return this; };";

export interface Wine {
  /** The folder of drive C. On Z, Node would see Linux's /proc. */
  readonly drive: string;
  readonly quantd: Installation;
  /** Kills every program in the prefix. */
  stop(): void;
}

/** The path of node.exe; undefined if it or Wine is missing, and then the reason is printed. */
export function provideWindowsNode(): string | undefined {
  const reason = process.arch === 'x64' ? whyFails('wine', '--version') : 'this CPU is not x86-64';
  if (reason === undefined)
    return provideProgram('nodejs=22.22.2', 'node.exe', '--platform=win-64', '--no-deps');
  console.warn(`Wine: left out, ${reason}`);
  return undefined;
}

export async function installUnderWine(node: string, prefix: string): Promise<Wine> {
  const certificates = process.env['NODE_EXTRA_CA_CERTS'];
  const environment = {
    WINEPREFIX: prefix,
    WINEDEBUG: '-all',
    WINEDLLOVERRIDES: 'mscoree,mshtml,winemenubuilder.exe=',
    WINEPATH: 'C:\\node',
    LANG: 'C.UTF-8',
    NODE_OPTIONS: '--require C:/no-keep-alive.cjs',
    NODE_EXTRA_CA_CERTS: certificates && `Z:${certificates}`,
  };
  const drive = join(prefix, 'drive_c');
  const run = promisify(execFile);
  await new Machine(prefix, { command: ['wine'], environment, separator: '\\' }).run(
    'winecfg -v win10',
  );
  cpSync(dirname(node), join(drive, 'node'), { recursive: true });
  writeFileSync(join(drive, 'no-keep-alive.cjs'), NO_KEEP_ALIVE);

  const downloads = join(drive, 'downloads');
  mkdirSync(downloads);
  const options = ['--platform=win32-x64', '--isa=avx2', '--into', downloads];
  await run(process.execPath, [join(root, 'scripts/package.mjs'), ...options]);
  const [tarball] = readdirSync(downloads);
  const npm = ['wine', 'node', 'C:\\node\\node_modules\\npm\\bin\\npm-cli.js'];
  await new Machine(downloads, { command: npm, environment, separator: '\\' }).run(
    `install -g --offline --no-audit --prefix C:\\npm --cache C:\\npm-cache ./${tarball}`,
  );
  return {
    drive,
    quantd: {
      command: ['wine', 'node', 'C:\\npm\\node_modules\\quantd\\cli\\quantd'],
      environment,
      separator: '\\',
    },
    stop: () => void spawnSync('wineserver', ['-k'], { env: { ...process.env, ...environment } }),
  };
}
