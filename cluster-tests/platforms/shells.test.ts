/**
 * Goal: printed commands, and the lines that install quantd, work in sh and in PowerShell.
 * Method: the real shells run them. The commands that they start only print their arguments.
 *
 * @module-tag long
 */

import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { wrapLine } from '../../cli/format.ts';
import { listInstallLines } from '../../cli/views/install-lines.ts';
import { PackageServer } from '../../daemon/adapters/package/package-server.ts';
import { shellWord } from '../../proto/encoding/escape.ts';
import type { PackageView } from '../../proto/reports/cluster.ts';
import { powerShell, sh } from '../../proto/system/shell.ts';
import { root } from '../support/built.ts';
import { provideProgram } from '../support/install/conda.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';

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
  for (const program of ['node', 'sh', 'curl', 'sha256sum', 'grep', 'rm', 'dirname']) {
    symlinkSync(
      execFileSync('which', [program], { encoding: 'utf8' }).trim(),
      at(`bin/${program}`),
    );
  }
  return scratch.remove;
});

/** Serves scripts that only print a word, or fail. The real ones have tests of their own. */
async function serveScripts(outcome: 'succeed' | 'fail'): Promise<PackageView> {
  const templates = {
    'install.sh': `echo installed; exit ${outcome === 'fail' ? 3 : 0}\n`,
    'install.ps1': `Write-Host installed; ${outcome === 'fail' ? 'throw "no"' : ''}\n`,
  };
  const server = new PackageServer(
    { name: 'quantd-1.0.0.tgz', bytes: new Uint8Array(), sha256: '', templates },
    { write: () => undefined, hasMessages: false },
  );
  await server.follow(['127.0.0.1'], 0);
  onTestFinished(() => server.follow([], 0));
  return server.view('127.0.0.1') ?? expect.unreachable();
}

/** @returns all that the shell prints */
function pasteInto(program: string, line: string): Promise<string> {
  const env = {
    PATH: at('bin'),
    HOME: folder,
    LANG: 'C.UTF-8',
    POWERSHELL_TELEMETRY_OPTOUT: '1',
    POWERSHELL_UPDATECHECK: 'Off',
  };
  return new Promise((resolve) => {
    execFile(program, ['-c', line], { cwd: folder, env }, (_, stdout, stderr) =>
      resolve(stdout + stderr),
    );
  });
}

function lineFor(systems: RegExp, served: PackageView): string {
  const lines = listInstallLines(served, 'echo TOKEN | print-arguments join -');
  const line = `  ${lines.find((each) => systems.test(each.systems))?.line}`;
  // A narrow terminal must not break it.
  expect(wrapLine(line, 40)).toEqual([line]);
  return line;
}

const INSTALLED_AND_JOINED = 'installed\n["join","-"]\n';
const pwsh = provideProgram('powershell=7.6.6', 'bin/pwsh');

const shells = [
  { name: 'sh', systems: /Linux/, syntax: sh, program: '/bin/sh' },
  {
    name: 'PowerShell',
    systems: /Windows/,
    syntax: powerShell,
    program: pwsh,
  },
];

describe.each(shells)('$name', ({ systems, syntax, program }) => {
  const shellTest = test.skipIf(program === undefined);

  const paste = (line: string): Promise<string> => pasteInto(program ?? '', line);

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

  shellTest('the install line runs its script, and then joins', async () => {
    expect(await paste(lineFor(systems, await serveScripts('succeed')))).toBe(INSTALLED_AND_JOINED);
  });

  shellTest('the install line does not join if its script fails', async () => {
    const output = await paste(lineFor(systems, await serveScripts('fail')));
    expect(output).toMatch(/^installed\n/);
    expect(output).not.toContain('["join"');
  });

  shellTest('the install line runs nothing that has another checksum, or is missing', async () => {
    const line = lineFor(systems, await serveScripts('succeed'));
    const outputs = [
      await paste(line.replace(/[0-9a-f]{64}/, '0'.repeat(64))),
      await paste(line.replace('/install.', '/missing.')),
    ];
    expect(outputs).toEqual([
      expect.stringContaining('wrong checksum'),
      expect.stringMatching(/Cannot download|Only these are served/),
    ]);
    expect(outputs.join()).not.toMatch(/installed\n|\["join"/);
  });
});

const which = (program: string): string | undefined =>
  spawnSync('which', [program], { encoding: 'utf8' }).stdout.trim() || undefined;
const whyMissing = (program: string): string | undefined =>
  which(program) === undefined ? 'it is not installed' : undefined;

test.for(['bash', 'zsh', 'fish'])('the install line also works in %s', async (shell, { skip }) => {
  skip(requireOrSkip(shell, whyMissing(shell)));
  const line = lineFor(/Linux/, await serveScripts('succeed'));
  expect(await pasteInto(which(shell) ?? '', line)).toContain(INSTALLED_AND_JOINED);
});

test('the install line falls back on wget and shasum, or names what is missing', async ({
  skip,
}) => {
  skip(requireOrSkip('wget and shasum', whyMissing('wget') ?? whyMissing('shasum')));
  const line = lineFor(/Linux/, await serveScripts('succeed'));
  for (const program of ['curl', 'sha256sum']) rmSync(at(`bin/${program}`));
  expect(await pasteInto('/bin/sh', line)).toMatch(/Cannot download .* with curl or wget/);
  for (const program of ['wget', 'shasum']) symlinkSync(which(program) ?? '', at(`bin/${program}`));
  expect(await pasteInto('/bin/sh', line)).toContain(INSTALLED_AND_JOINED);
});

describe.skipIf(pwsh === undefined)('install.ps1', () => {
  const SCRIPT = join(root, 'cli/installer/install.ps1');

  // Each of these is in Microsoft's reference for Windows PowerShell 5.1.
  const PARAMETERS_OF_5_1: Readonly<Record<string, readonly string[]>> = {
    'Add-Type': ['AssemblyName'],
    'Convert-Path': ['LiteralPath'],
    'Get-FileHash': ['InputStream'],
    'Invoke-Expression': [],
    'Invoke-WebRequest': ['Uri', 'UseBasicParsing'],
    'Join-Path': [],
    'New-Object': ['ComObject'],
    'Test-Path': ['LiteralPath', 'PathType'],
    'Where-Object': [],
    'Write-Host': [],
    'Write-Warning': [],
  };

  // PowerShell's own parser lists the commands, and the syntax that came after 5.1.
  const INSPECT = `$tokens = $errors = $null
    $tree = [Management.Automation.Language.Parser]::ParseFile("$HOME/script.ps1", [ref]$tokens, [ref]$errors)
    $nodes = $tree.FindAll({ $true }, $true)
    $own = @($nodes | ? { $_.GetType().Name -eq 'FunctionDefinitionAst' } | % Name)
    $calls = $nodes | ? { $_.GetType().Name -eq 'CommandAst' -and $_.GetCommandName() -and $_.GetCommandName() -notin $own }
    $newer = $tokens | ? { "$($_.Kind)" -match '^(AndAnd|OrOr|Question.*|Clean)$' -or $_.Text -match '^\\$Is(Windows|Linux|MacOS)$' }
    ConvertTo-Json -Depth 4 @{
      unsupported = @($errors | % Message) + @($newer | % Text)
      calls = @($calls | % { @{ name = $_.GetCommandName(); words = $_.CommandElements.Count; parameters = @($_.CommandElements | % { $_.ParameterName } | ? { $_ }) } })
    }`;

  interface Inspection {
    readonly unsupported: string[];
    readonly calls: { name: string; words: number; parameters: string[] }[];
  }

  async function listUnsupported(text: string): Promise<string[]> {
    write('script.ps1', text);
    const { unsupported, calls }: Inspection = JSON.parse(await pasteInto(pwsh ?? '', INSPECT));
    const isKnown = ({ name, words, parameters }: Inspection['calls'][number]): boolean =>
      PARAMETERS_OF_5_1[name] !== undefined &&
      parameters.every((parameter) => PARAMETERS_OF_5_1[name]?.includes(parameter)) &&
      // Join-Path takes only two paths in 5.1.
      (name !== 'Join-Path' || words === 3);
    return [...unsupported, ...calls.filter((call) => !isKnown(call)).map(({ name }) => name)];
  }

  test('uses only the syntax and commands of Windows PowerShell 5.1, like its line', async () => {
    const script = readFileSync(SCRIPT, 'utf8');
    // Without a byte order mark, 5.1 reads a file in the system's code page.
    expect(script).toMatch(/^[\n -~]+$/);
    const line = lineFor(/Windows/, await serveScripts('succeed'));
    const newer = '$a ?? (Join-Path a b c); Test-Path a && Invoke-WebRequest -Resume';
    // The last two commands are the test's own, at the end of the line.
    expect(await listUnsupported([script, newer, line].join('\n'))).toEqual([
      ...['??', '&&', 'Join-Path', 'Invoke-WebRequest'],
      ...['echo', 'print-arguments'],
    ]);
  });

  test('does not parse when it is truncated', async () => {
    const countValid = `$text = [IO.File]::ReadAllText('${SCRIPT}'); $tokens = $errors = $null
      @(1..$text.LastIndexOf('}') | ? { $_ % 37 -eq 0 -or $text[$_] -eq "\`n" } | ? {
        $null = [Management.Automation.Language.Parser]::ParseInput($text.Substring(0, $_), [ref]$tokens, [ref]$errors)
        !$errors
      }).Count`;
    expect(await pasteInto(pwsh ?? '', countValid)).toBe('0\n');
  });
});
