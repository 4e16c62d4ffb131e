/** A Windows PC in a new Wine prefix, with PowerShell 7 but without Node, and a mirror from which it can get one. */

import { execFile, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join, win32 } from 'node:path';
import { promisify } from 'node:util';
import { posixWord } from '../../proto/encoding/escape.ts';
import { fetchNode } from '../../scripts/node-builds.mjs';
import { root } from '../support/built.ts';
import { provideProgram } from '../support/install/conda.ts';
import { addBuild, serveFolder } from '../support/install/node-mirror.ts';
import { Terminal } from '../support/install/terminal.ts';
import { provideFolder } from '../support/install/test-package.ts';
import { whyFails } from '../support/privileges.ts';
import { type Installation, Machine } from './machine.ts';
import { provideTrimmedLibrary } from './zig-runtime.ts';

// Under Wine 8, a socket fails to connect if TCP keep-alive was set first, as `fetch` does.
const NO_KEEP_ALIVE =
  "require('node:net').Socket.prototype.setKeepAlive = function () { return this; };";

export const WINDOWS_NODE = '26.15.0';
// Wine names the profile after the Linux user, so the program gets an awkward folder of its own.
const LOCAL_APP_DATA = 'C:\\Zoë [Müller]';
const FOR_WINDOWS = ['--platform=win-64', '--no-deps'];

export interface WindowsPrograms {
  readonly node: string;
  readonly powerShell: string;
}

export interface Wine {
  /** The folder of drive C. On Z, Node would see Linux's /proc. */
  readonly drive: string;
  /** The user's profile, as seen from Linux. */
  readonly home: string;
  /** The folder into which the script installs, as seen from Linux. */
  readonly program: string;
  /** The folder of the mirror of Node. */
  readonly mirror: string;
  /** The folder with the package and its scripts, which is C:\downloads. */
  readonly downloads: string;
  /** What the command runs once the install script has installed it. */
  readonly quantd: Installation;
  /** Runs commands in a new PowerShell, with this execution policy. Under Wine it needs a terminal. */
  paste(commands: string, policy: 'Restricted' | 'Bypass'): Terminal;
  killPrograms(): void;
  /** Also stops the mirror of Node. */
  stop(): void;
}

/** Undefined if one of them or Wine is missing, and then the reason is printed. */
export function provideWindowsPrograms(): WindowsPrograms | undefined {
  const reason =
    process.arch === 'x64'
      ? (whyFails('wine', '--version') ?? whyFails('zip', '-v'))
      : 'this CPU is not x86-64';
  if (reason !== undefined) {
    console.warn(`Wine: left out, ${reason}`);
    return undefined;
  }
  const powerShell = provideProgram('powershell=7.5.4', 'powershell/pwsh.exe', ...FOR_WINDOWS);
  return powerShell === undefined ? undefined : { node: provideNode(), powerShell };
}

/**
 * Wine 8 has VirtualAlloc2, but not its placeholders, so V8 crashes at start. This copy of Node looks the
 * function up under a wrong name, and V8 then does without it, as on an early Windows 10.
 */
function provideNode(): string {
  const folder = provideFolder(join(root, 'build', 'nodes', `wine-${WINDOWS_NODE}`), (into) => {
    const program = readFileSync(fetchNode(WINDOWS_NODE, 'win32-x64'));
    program.write('VirtualAlloc_', program.indexOf('VirtualAlloc2\0'));
    writeFileSync(join(into, 'node.exe'), program);
  });
  return join(folder, 'node.exe');
}

/** @param runtime which copy of zig's library it links with */
export async function buildPackage(into: string, runtime: 'trimmed' | 'whole'): Promise<void> {
  const options = ['--platform=win32-x64', '--isa=avx2', '--into', into];
  const library = runtime === 'trimmed' ? { ZIG_LIB_DIR: provideTrimmedLibrary() } : {};
  await promisify(execFile)(process.execPath, [join(root, 'scripts/package.mjs'), ...options], {
    env: { ...process.env, ...library },
  });
}

export async function startWine(programs: WindowsPrograms, prefix: string): Promise<Wine> {
  const drive = join(prefix, 'drive_c');
  const downloads = join(drive, 'downloads');
  const mirrorFolder = join(prefix, 'mirror');
  addBuild(mirrorFolder, WINDOWS_NODE, 'win-x64', programs.node);
  const mirror = await serveFolder(mirrorFolder);
  const certificates = process.env['NODE_EXTRA_CA_CERTS'];
  const environment = {
    WINEPREFIX: prefix,
    WINEDEBUG: '-all',
    WINEDLLOVERRIDES: 'mshtml,winemenubuilder.exe=',
    LANG: 'C.UTF-8',
    NODE_OPTIONS: '--require C:/no-keep-alive.cjs',
    NODE_EXTRA_CA_CERTS: certificates && `Z:${certificates}`,
    POWERSHELL_TELEMETRY_OPTOUT: '1',
    POWERSHELL_UPDATECHECK: 'Off',
    QUANTD_NODE_MIRROR: mirror.url,
  };
  const env = { ...process.env, ...environment };
  // Without mscoree, a new prefix does not try to install Mono. PowerShell needs it afterwards.
  await new Machine(prefix, { command: ['wine'], environment, separator: '\\' }).run(
    'winecfg -v win10',
    { WINEDLLOVERRIDES: `mscoree,${environment.WINEDLLOVERRIDES}` },
  );
  writeFileSync(join(drive, 'no-keep-alive.cjs'), NO_KEEP_ALIVE);

  await buildPackage(downloads, 'trimmed');

  const killPrograms = (): void => {
    for (const option of ['--kill', '--wait']) spawnSync('wineserver', [option], { env });
  };
  const installed = `${LOCAL_APP_DATA}\\Programs\\quantd`;
  return {
    drive,
    home: join(drive, 'users', userInfo().username),
    program: join(drive, win32.basename(LOCAL_APP_DATA), 'Programs/quantd'),
    mirror: mirrorFolder,
    downloads,
    quantd: {
      command: ['wine', `${installed}\\node\\node.exe`, `${installed}\\quantd.cjs`],
      environment,
      separator: '\\',
    },
    paste: (commands, policy) => {
      const encoded = Buffer.from(
        `$env:LOCALAPPDATA = '${LOCAL_APP_DATA}'; ${commands}`,
        'utf16le',
      ).toString('base64');
      const pwsh = `wine ${posixWord(programs.powerShell)} -NoProfile -ExecutionPolicy ${policy} -OutputFormat Text -EncodedCommand ${encoded}`;
      const line = `cd ${posixWord(drive)}; stty cols 1000 rows 50; exec ${pwsh}`;
      return new Terminal(['script', '-qec', line, '/dev/null'], env);
    },
    killPrograms,
    stop: () => {
      mirror.stop();
      killPrograms();
    },
  };
}
