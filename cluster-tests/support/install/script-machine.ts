/** A user's machine on which a test runs install.sh. Its PATH has only the commands that the test gives it. */

import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { makeUser, type User } from './installed.ts';

const COMMANDS = [
  ...['cat', 'curl', 'dash', 'df', 'dirname', 'getconf', 'grep', 'gzip', 'head', 'mkdir'],
  ...['mktemp', 'mv', 'rm', 'rmdir', 'sed', 'sha256sum', 'sleep', 'tar', 'tr', 'uname'],
];

export function write(path: string, text: string | Uint8Array): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o755 });
  return path;
}

export interface Machine extends User {
  /** Runs a command line, in which $FILES is the folder with the packages. @returns all that it prints */
  must(line: string): Promise<string>;
  /** The same for one that must fail. @returns its standard error */
  refuse(line: string): Promise<string>;
  /** Every path in the home. */
  list(): string[];
}

export interface Equipment {
  readonly hasNode?: boolean;
  readonly hasNpm?: boolean;
  readonly without?: readonly string[];
  readonly commands?: readonly string[];
  /** Shell scripts that stand in for commands. */
  readonly mocks?: Readonly<Record<string, string>>;
  readonly before?: readonly string[];
}

/** @param packages the folder with the packages, and its URL */
export async function makeScriptMachine(
  packages: { readonly path: string; readonly url: string },
  equipment: Equipment,
): Promise<Machine> {
  const { hasNode = true, hasNpm = false, without = [], mocks = {}, before = [] } = equipment;
  const commands = [...COMMANDS, ...(equipment.commands ?? [])].filter(
    (command) => !without.includes(command) && !(command in mocks),
  );
  const user = await makeUser(hasNode ? process.execPath : undefined, {
    commands,
    before,
    ...(hasNpm ? {} : { npm: null }),
  });
  onTestFinished(user.remove);
  for (const [name, script] of Object.entries(mocks))
    write(join(user.tools, name), `#!/bin/sh\n${script}\n`);
  const environment = {
    FILES: packages.path,
    QUANTD_NODE_MIRROR: `${packages.url}/node`,
    PATH: `${user.home}/npm packages/bin:${user.home}/.local/bin:${user.tools}`,
  };
  const run = (line: string) => user.run(['dash', '-ec', line], environment);
  return {
    ...user,
    must: async (line) => {
      const { code, stdout, stderr } = await run(line);
      expect(code, stdout + stderr).toBe(0);
      return stdout + stderr;
    },
    refuse: async (line) => {
      const { code, stdout, stderr } = await run(line);
      expect(code, stdout + stderr).toBe(3);
      return stderr;
    },
    list: () => readdirSync(user.home, { recursive: true, encoding: 'utf8' }).sort(),
  };
}
