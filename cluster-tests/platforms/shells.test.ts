/**
 * Goal: printed commands, and the lines that install quantd, work in sh and in PowerShell.
 * Method: the real shells run them. The package has the real installer, and a program that prints its arguments.
 *
 * @module-tag long
 */

import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { listInstallLines } from '../../cli/views/install-lines.ts';
import { PackageServer } from '../../daemon/adapters/package/package-server.ts';
import { shellWord } from '../../proto/encoding/escape.ts';
import type { PackageView } from '../../proto/reports/cluster.ts';
import { powerShell, sh } from '../../proto/system/shell.ts';
import { addonPath, root } from '../support/built.ts';
import { provideProgram } from '../support/install/conda.ts';
import { makeScratch } from '../support/quantd.ts';

const PLATFORM = `${process.platform}-${process.arch}`;
const PRINT_ARGUMENTS =
  '#!/usr/bin/env node\nconsole.log(JSON.stringify(process.argv.slice(2)));\n';

let folder: string;
const at = (name: string): string => join(folder, name);

function write(name: string, text: string): void {
  mkdirSync(dirname(at(name)), { recursive: true });
  writeFileSync(at(name), text, { mode: 0o755 });
}

beforeEach(async () => {
  const scratch = await makeScratch('shells');
  folder = scratch.path;
  write('bin/print-arguments', PRINT_ARGUMENTS);
  for (const program of ['node', 'npm', 'curl', 'sha256sum', 'tar', 'gzip', 'rm', 'dirname']) {
    symlinkSync(
      execFileSync('which', [program], { encoding: 'utf8' }).trim(),
      at(`bin/${program}`),
    );
  }
  return scratch.remove;
});

async function servePackage(platform: string): Promise<PackageView> {
  write(
    'package/package.json',
    JSON.stringify({ name: 'quantd', version: '1.0.0', bin: 'main.js' }),
  );
  write('package/main.js', PRINT_ARGUMENTS);
  write(`package/prebuilds/${platform}/${basename(addonPath)}`, '');
  cpSync(join(root, 'build/install.cjs'), at('package/build/install.cjs'));
  const bytes = execFileSync('tar', ['-cz', 'package'], { cwd: folder });
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  const server = new PackageServer(
    { name: 'quantd-1.0.0.tgz', bytes, sha256 },
    { write: () => undefined, hasMessages: false },
  );
  await server.follow(['127.0.0.1'], 0);
  onTestFinished(() => server.follow([], 0));
  return { url: server.url('127.0.0.1') ?? '', sha256 };
}

const shells = [
  { name: 'sh', systems: /Linux/, syntax: sh, program: '/bin/sh' },
  {
    name: 'PowerShell',
    systems: /Windows/,
    syntax: powerShell,
    program: provideProgram('powershell=7.6.6', 'bin/pwsh'),
  },
];

describe.each(shells)('$name', ({ systems, syntax, program }) => {
  const shellTest = test.skipIf(program === undefined);

  /** @returns all that it prints */
  function paste(line: string, environment: NodeJS.ProcessEnv = {}): Promise<string> {
    const env = {
      PATH: at('bin'),
      HOME: folder,
      LANG: 'C.UTF-8',
      POWERSHELL_TELEMETRY_OPTOUT: '1',
      POWERSHELL_UPDATECHECK: 'Off',
      npm_config_prefix: folder,
      npm_config_offline: 'true',
      ...environment,
    };
    return new Promise((resolve) => {
      execFile(program ?? '', ['-c', line], { cwd: folder, env }, (_, stdout, stderr) =>
        resolve(stdout + stderr),
      );
    });
  }

  function install(served: PackageView, environment?: NodeJS.ProcessEnv): Promise<string> {
    const found = listInstallLines(served, 'quantd join -').find((each) =>
      systems.test(each.systems),
    );
    return paste(found?.line ?? '', environment);
  }

  shellTest('reads quoted arguments literally', async () => {
    const words = [
      'C:/My Models/m.gguf',
      'C:\\models\\m',
      "C:/it's here",
      'C:/it’s $(here)',
      "a'$b`c;d",
      '@x',
      'Q4_K_M,Q8_0',
      '8GB',
      'org/name:Q4_0@main',
      'a=b',
      '模型 #1 & (2)',
    ];
    const output = await paste(`print-arguments ${words.map(shellWord).join(' ')}`);
    expect(JSON.parse(output)).toEqual(words);
  });

  shellTest("runs doctor's commands", async () => {
    const files = ["it's [1].part", 'it’s $2.part'];
    for (const file of files) write(file, '');
    const show = syntax.run([process.execPath, '-p', 'process.env.QUANTD_ISA']);
    const commands = [
      syntax.remove(files),
      syntax.setVariable('QUANTD_ISA', 'scalar'),
      show,
      syntax.unsetVariable('QUANTD_ISA'),
      show,
    ];
    expect(await paste(commands.join('; '))).toBe('scalar\nundefined\n');
    expect(files.map(at).filter(existsSync)).toEqual([]);
  });

  shellTest('installs the package, and joins', async () => {
    expect(await install(await servePackage(PLATFORM))).toContain('["join","-"]');
  });

  if (syntax === sh) {
    test("installs into ~/.local if npm's folder is not writable", async () => {
      // Permissions would not stop root.
      writeFileSync(at('lib'), '');
      expect(await install(await servePackage(PLATFORM))).toContain('["join","-"]');
      expect(existsSync(at('.local/bin/quantd'))).toBe(true);
    });
  }

  shellTest('installs nothing, and says why, if something is wrong', async () => {
    const served = await servePackage('linux-riscv64');
    const outputs = [await install({ ...served, sha256: '0'.repeat(64) }), await install(served)];
    write('old.cjs', "Object.defineProperty(process.versions, 'node', { value: '18.19.0' });");
    outputs.push(await install(served, { NODE_OPTIONS: '--require ./old.cjs' }));
    rmSync(at('bin/node'));
    outputs.push(await install(served));
    const reasons = [
      /checksum/,
      /no kernels for .*npm run package -- --all/,
      /Node 18.19.0 is too old/,
      /Install Node 22/,
    ];
    expect(outputs).toEqual(reasons.map((reason) => expect.stringMatching(reason)));
    expect(outputs[0]).not.toMatch(/no kernels/);
    expect(existsSync(at('bin/quantd'))).toBe(false);
  });
});
