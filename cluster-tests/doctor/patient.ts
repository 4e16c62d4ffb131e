/**
 * Patient: a user's shell on a machine with a problem, in which the commands that `quantd doctor` prints are typed.
 *
 *   a folder, lines that make the problem ──▶ Patient ──▶ finds, fixes
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { shellWord } from '../../proto/encoding/escape.ts';
import type { Finding, Problem } from '../../proto/reports/doctor.ts';
import { addonPath, launcher, root } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

type Found = Partial<Record<Problem, Finding>>;

export class Patient {
  readonly home: string;
  /** With a name that printed commands have to quote. */
  readonly data: string;
  /** Lines that the shell runs before each command. */
  profile = '';
  /** What stands before the shell, such as a network namespace. */
  prefix: readonly string[] = [];
  launcher: string = launcher;

  private constructor(home: string) {
    this.home = home;
    this.data = join(home, "it's data");
  }

  static async make(): Promise<Patient> {
    const { path, remove } = await makeScratch('doctor');
    onTestFinished(remove);
    return new Patient(path);
  }

  write(file: string, text: string): string {
    const path = join(this.home, file);
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeFileSync(path, text, { mode: 0o700 });
    return path;
  }

  /** From now on it uses a copy of the program, which has no kernels. */
  copyProgram(): void {
    const programs = readdirSync(join(root, 'build')).filter((name) => name.endsWith('.mjs'));
    const built = [...programs, 'chunks'].map((name) => `build/${name}`);
    const filter = (path: string): boolean => !path.endsWith('.map');
    for (const part of [
      'cli/quantd',
      'package.json',
      'kernels/toolchain.mjs',
      'kernels/zig.mjs',
      ...built,
    ]) {
      cpSync(join(root, part), join(this.home, part), { recursive: true, filter });
    }
    this.launcher = join(this.home, 'cli/quantd');
  }

  /** From now on it uses a program that calls itself 9.9.9. */
  async upgrade(): Promise<void> {
    this.copyProgram();
    cpSync(addonPath, join(this.home, relative(root, addonPath)));
    await this.type(`sed -i '/QUANTD_BUILD/s/version: "[^"]*"/version: "9.9.9"/' build/chunks/*`);
  }

  /** Code that each process runs first, for hardware that a test cannot have. */
  pretend(code: string): void {
    this.profile = `export NODE_OPTIONS=--require=${this.write('pretend.cjs', code)}`;
  }

  type(line: string): Promise<{ code: unknown; stdout: string; stderr: string }> {
    const program = [process.execPath, this.launcher].map(shellWord).join(' ');
    const script = [`quantd() { ${program} "$@"; }`, this.profile, line].join('\n');
    const [command = '', ...args] = [...this.prefix, 'sh', '-c', script];
    const PATH = `${this.home}/bin:${process.env['PATH']}`;
    const env = { PATH, HOME: this.home, QUANTD_DATA: this.data, HF_HUB_OFFLINE: '1' };
    return new Promise((resolve) => {
      execFile(command, args, { cwd: this.home, env }, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, stdout, stderr }),
      );
    });
  }

  /** Expects exactly these problems, with what their text and hint say. */
  async finds(args: string, wanted: Partial<Record<Problem, RegExp>>, first = ''): Promise<Found> {
    const { code, stdout, stderr } = await this.type(`${first}\nquantd doctor ${args} --json`);
    expect(stdout, stderr).not.toBe('');
    const findings = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Finding);
    // The machine that runs the tests may well have its temporary files there.
    const isOwn = (problem: Problem): boolean => problem === 'disk-in-memory' && !wanted[problem];
    const wrong = findings.filter(({ problem }) => problem !== undefined && !isOwn(problem));
    const output = wrong.map(({ problem, text, hint }) => [problem, `${text}; ${hint}`]);
    const patterns = Object.entries(wanted).map(([key, text]) => [
      key,
      expect.stringMatching(text),
    ]);
    expect(Object.fromEntries(output)).toEqual(Object.fromEntries(patterns));
    expect(code).toBe(wrong.some(({ level }) => level === 'fault') ? 3 : 0);
    return Object.fromEntries(wrong.map((finding) => [finding.problem, finding]));
  }

  /** Finds the problems, types the printed commands, and finds what is `left`. */
  async mends(
    args: string,
    wanted: Partial<Record<Problem, RegExp>>,
    left: typeof wanted = {},
  ): Promise<void> {
    const commands = Object.values(await this.finds(args, wanted)).map(({ command }) => command);
    await this.finds(args, left, `{\n${commands.join('\n')}\n} >&2`);
  }
}
