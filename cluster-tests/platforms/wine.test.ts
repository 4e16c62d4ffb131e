/**
 * Goal: the package for Windows makes the bytes of Linux, alone and in a cluster with it.
 * Method: install.ps1 installs it under Wine, with one instruction set. strict.test.ts covers the rules that Wine does not enforce.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { listInstallLines } from '../../cli/views/install-lines.ts';
import { PackageServer } from '../../daemon/adapters/package/package-server.ts';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import type { InstallScript } from '../../proto/system/install-scripts.ts';
import { launcher, root } from '../support/built.ts';
import { sha256Of } from '../support/install/node-mirror.ts';
import { TARBALL, version } from '../support/install/test-package.ts';
import { makeScratch } from '../support/quantd.ts';
import { isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';
import type { Machine } from './machine.ts';
import {
  BEST,
  BEST_FILE,
  CHANGED_RELEASE,
  linuxDigests,
  prepareMachine,
  scenarios,
} from './scenarios.ts';
import {
  buildPackage,
  provideWindowsPrograms,
  startWine,
  WINDOWS_NODE,
  type Wine,
} from './wine.ts';

// The first run compiles zig's runtime and the kernels.
const SLOW_MS = 40 * 60_000;
const programs = provideWindowsPrograms();

// Path holds a variable, which the script must not expand.
const USER_PATH = '%USERPROFILE%\\tools';
const KEY = "[Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment')";
const SHOW_PATH = `"Path=$(${KEY}.GetValue('Path', '', 'DoNotExpandEnvironmentNames'))."`;
const SHORTCUT = 'AppData/Roaming/Microsoft/Windows/Start Menu/Programs/quantd.lnk';

/** Pastes the line that `up --lan` would print for the package. @returns what PowerShell shows */
async function installByLine({ downloads, paste }: Wine): Promise<string> {
  const read = (script: InstallScript) => readFileSync(join(root, 'cli/installer', script), 'utf8');
  const tarball = join(downloads, TARBALL);
  const templates = { 'install.sh': read('install.sh'), 'install.ps1': read('install.ps1') };
  const server = new PackageServer(
    { name: TARBALL, bytes: readFileSync(tarball), sha256: sha256Of(tarball), templates },
    { write: () => undefined, hasMessages: false },
  );
  await server.follow(['127.0.0.1'], 0);
  try {
    const lines = listInstallLines(
      server.view('127.0.0.1') ?? expect.unreachable(),
      'quantd --version',
    );
    const line = lines.find(({ systems }) => systems.includes('Windows'))?.line;
    const setPath = `${KEY}.SetValue('Path', '${USER_PATH}', 'ExpandString')`;
    const fail = 'quantd no-such-command; "exit code $LASTEXITCODE"';
    return await paste(`${setPath}; ${line}; ${fail}; ${SHOW_PATH}`, 'Restricted').finish();
  } finally {
    await server.follow([], 0);
  }
}

describe.skipIf(programs === undefined)('under Wine', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let wine: Wine;
  let installation: string;
  let windows: Machine;
  let linux: Machine;
  beforeAll(async () => {
    scratch = await makeScratch('wine');
    wine = await startWine(programs ?? expect.unreachable(), join(scratch.path, 'wine'));
    installation = await installByLine(wine);
    windows = prepareMachine(join(wine.drive, 'My Modèles'), wine.quantd);
    linux = prepareMachine(join(scratch.path, 'linux'), {
      command: [process.execPath, launcher],
      separator: '/',
    });
  }, SLOW_MS);
  afterAll(async () => {
    wine?.stop();
    await scratch.remove();
  });
  const machinesFrom = (first: string) =>
    first === 'Windows' ? ([windows, linux] as const) : ([linux, windows] as const);

  test('the pasted line brings a Node, and adds quantd to Path and the Start menu', () => {
    expect(installation).toContain(`with its own Node ${WINDOWS_NODE}`);
    expect(installation).toMatch(new RegExp(`^${version}\\b.*exit code 2$`, 'ms'));
    expect(installation).toContain(`\\Programs\\quantd\\bin;${USER_PATH}.`);
    expect(installation).not.toMatch(/warning/i);
    expect(existsSync(join(wine.home, SHORTCUT))).toBe(true);
  });

  test.each(Object.entries(scenarios))('%s', async (name, scenario) => {
    expect(windows.digest(await scenario(windows))).toBe(linuxDigests[name]);
  });

  test.each(sampleEvery(['Windows', 'Linux'], 2))(
    'a release made on %s is reproduced on the other OS',
    async (system) => {
      const [maker, checker] = machinesFrom(system);
      // On Windows, the scenario `released` has finished this command already.
      await maker.run(CHANGED_RELEASE);
      const lock = readFileSync(join(maker.folder, 'out/m-GGUF/quantd.lock.json'), 'utf8');
      expect(lock).not.toMatch(/inputs[\\/]|C:/);
      cpSync(join(maker.folder, 'out/m-GGUF'), join(checker.folder, 'received'), {
        recursive: true,
      });
      await checker.run('verify ./received --source ./inputs/qwen3');
      const output = await checker.run(
        'reproduce ./received/quantd.lock.json --source ./inputs/qwen3 --data ./checker --json',
      );
      expect(output).toContain('"isSame":true');
    },
  );

  test.each(sampleEvery(['Windows', 'Linux'], 2, 1))(
    'a coordinator on %s uses a worker on the other OS',
    async (system) => {
      const [coordinator, worker] = machinesFrom(system);
      const up = coordinator.start('up --threads 0 --listen 127.0.0.1:0 --data ./coordinator');
      onTestFinished(up.kill);
      const joined = worker.start(
        `join ${await up.waitFor(/qd1[\w-]{40,}/)} --name spare --threads 1 --data ./worker`,
      );
      onTestFinished(joined.kill);
      await up.waitFor(/spare .* is connected/);

      const output = await coordinator.run(
        `quantize ./inputs/qwen3 ${BEST} --out ./cluster --data ./coordinator --json`,
      );
      expect(output).toMatch(/"type":"done".*"name":"spare"/);
      expect(coordinator.digest(`cluster/${BEST_FILE}`)).toBe(linuxDigests['resumed']);
      await worker.run('leave --data ./worker');
      expect(await joined.exitCode).toBe(0);
    },
  );

  test('the other commands work', async () => {
    const commands = {
      'imatrix ./inputs/qwen3 --calibration ./inputs/text.txt --chunks 2 --ctx 64 --out ./misc/i.gguf':
        /misc\/i\.gguf/,
      'quantize ./inputs/qwen3 --type Q4_0 --imatrix ./misc/i.gguf --out ./misc/m.gguf --notify echo.%QUANTD_STATE%>notified':
        /misc\/m\.gguf/,
      'score ./inputs/qwen3 ./misc/m.gguf --chunks 2 --ctx 64 --json': /"kld"/,
      'inspect ./misc/m.gguf': /qwen3/,
      'plan ./inputs/qwen3 --type Q4_K_M': /Q4_K_M/,
      'choose ./inputs/qwen3 --fits 1GB': /quantd quantize/,
      status: /avx2/,
      logs: /quantize is done/,
      'dashboard --no-open': /http:\/\/127\.0\.0\.1/,
      doctor: /self-test passed/,
      'clean --all --json': /"freed"/,
    };
    for (const [command, expected] of Object.entries(commands)) {
      expect(await windows.run(command, { HF_HUB_OFFLINE: '1' })).toMatch(expected);
    }
    expect(readFileSync(join(windows.folder, 'notified'), 'utf8')).toContain('done');
  });

  test('imports into LM Studio', async () => {
    const home = join(wine.home, '.lmstudio');
    mkdirSync(home);
    await windows.run('quantize ./inputs/qwen3 --name m --type Q8_0 --out ./studio --lm-studio');
    expect(existsSync(join(home, 'models/quantd/m/m-Q8_0.gguf'))).toBe(true);
  });

  soakTest(
    'a PC with one thread is not taken to be faster than it is',
    async ({ skip }) => {
      skip(await isWithoutRealModel('a real model under Wine'));
      const avx2 = { QUANTD_ISA: 'avx2' };
      const plan = async (machine: Machine, options: string): Promise<RunEstimate> => {
        const command = `plan ${REAL_MODEL} --type Q4_K_M --calibration default --json ${options}`;
        const [estimate = ''] =
          /.*"type":"estimate".*/.exec(await machine.run(command, avx2)) ?? [];
        return JSON.parse(estimate);
      };
      const calibrationSeconds = async (machine: Machine): Promise<number> => {
        const { stages } = await plan(machine, '--solo --threads 1');
        return stages.find(({ stage }) => stage === 'measure')?.seconds ?? 0;
      };
      const ratio = (await calibrationSeconds(windows)) / (await calibrationSeconds(linux));

      const up = linux.start('up --threads 2 --listen 127.0.0.1:0 --data ./fast', avx2);
      onTestFinished(up.kill);
      const invite = await up.waitFor(/qd1[\w-]{40,}/);
      onTestFinished(windows.start(`join ${invite} --name pc --threads 1 --data ./slow`).kill);
      await up.waitFor(/pc .* is connected/);
      const { peers } = await plan(linux, '--data ./fast');
      const [own = 0, pc = 0] = peers.map(({ layers }) => (layers ? layers.to - layers.from : 0));
      console.log(
        `Windows plans ${ratio.toFixed(2)} times Linux's time, and gets ${pc} of ${own + pc} layers`,
      );
      expect(ratio).toSatisfy((each: number) => each > 0.5 && each < 2);
      expect(pc).toSatisfy((layers: number) => layers > 0 && layers < own);
    },
    SLOW_MS,
  );

  soakTest(
    "the README's --best file of a real model is identical to the one made on Linux",
    async ({ skip }) => {
      skip(await isWithoutRealModel('a real model under Wine'));
      const command = `quantize ${REAL_MODEL} --type Q4_K_M --best --out models`;
      for (const machine of [windows, linux]) await machine.run(command);
      const file = 'models/SmolLM2-135M-Instruct-Q4_K_M_MIXR.gguf';
      expect(windows.digest(file)).toBe(linux.digest(file));
    },
    SLOW_MS,
  );

  soakTest(
    "zig's whole runtime gives the same addon as the trimmed one",
    async () => {
      const whole = join(scratch.path, 'whole');
      await buildPackage(whole, 'whole');
      const readPrebuilds = (folder: string): Buffer =>
        execFileSync('tar', ['xzOf', join(folder, TARBALL), 'package/prebuilds'], {
          maxBuffer: 1 << 28,
        });
      expect(readPrebuilds(whole).equals(readPrebuilds(wine.downloads))).toBe(true);
    },
    SLOW_MS,
  );

  test('install.ps1 refuses a bad package, upgrades beside a daemon and over npm, and uninstalls', async () => {
    const up = windows.start('up --threads 1 --data ./upgraded');
    onTestFinished(up.kill);
    await up.waitFor(/In another terminal/);
    const listVersions = () => readdirSync(join(wine.program, 'versions'));
    const before = listVersions();
    mkdirSync(join(wine.drive, 'npm/node_modules/quantd'), { recursive: true });
    for (const shim of ['quantd', 'quantd.cmd', 'quantd.ps1'])
      writeFileSync(join(wine.drive, 'npm', shim), 'node node_modules/quantd/cli/quantd');
    writeFileSync(join(wine.drive, 'npm/node_modules/quantd/package.json'), '{"name":"quantd"}');
    const tarball = readFileSync(join(wine.downloads, TARBALL));
    writeFileSync(join(wine.drive, 'cut.tgz'), tarball.subarray(0, 100_000));

    const install = 'C:\\downloads\\install.ps1';
    const attempts = [`-Sha256 ${'0'.repeat(64)}`, 'cut.tgz', '', '-Uninstall'].map(
      (args) => `& ${install} ${args}; "exit code $LASTEXITCODE"`,
    );
    const output = await wine
      .paste(['$env:Path += ";C:\\npm"', ...attempts].join('; '), 'Bypass')
      .finish();
    expect(output.split(/exit code \d+/)).toEqual([
      expect.stringContaining('wrong checksum'),
      expect.stringContaining('is damaged'),
      expect.stringMatching(
        /Installed quantd.*earlier quantd is still running.*Removed the quantd that npm/s,
      ),
      expect.stringContaining('quantd is still running'),
      expect.anything(),
    ]);
    expect(output.match(/(?<=exit code )\d+/g)).toEqual(['3', '3', '0', '3']);
    expect(listVersions()).toEqual(expect.arrayContaining(before));
    expect(readdirSync(join(wine.drive, 'npm'), { recursive: true })).toEqual(['node_modules']);

    wine.killPrograms();
    // A newer release appears on the mirror, with a checksum that is not its own.
    const release = join(wine.mirror, 'latest-v26.x');
    mkdirSync(join(wine.mirror, 'v26.99.0'));
    writeFileSync(join(wine.mirror, 'v26.99.0', 'node-v26.99.0-win-x64.zip'), 'damaged');
    writeFileSync(
      join(release, 'SHASUMS256.txt'),
      `${'0'.repeat(64)}  node-v26.99.0-win-x64.zip\n`,
    );
    const uninstall = `& "$PSHOME\\pwsh" -NoProfile -File "$env:LOCALAPPDATA\\Programs\\quantd\\install.ps1" -Uninstall`;
    const last = await wine.paste(`${uninstall}; & ${install}; ${SHOW_PATH}`, 'Bypass').finish();
    expect(last).toMatch(/Uninstalled quantd.*win-x64.zip has the wrong checksum/s);
    expect(last).toContain(`Path=${USER_PATH}.`);
    expect([wine.program, join(wine.home, SHORTCUT)].filter(existsSync)).toEqual([]);
  });
});
