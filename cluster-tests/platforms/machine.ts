/** Runs an installation of quantd in a folder of its own, on any system. It also works without vitest. */

import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';

export interface Installation {
  /** The program, and the arguments before the command. */
  readonly command: readonly string[];
  readonly environment?: NodeJS.ProcessEnv;
  /** How a user of that system separates the parts of a path. */
  readonly separator: string;
}

export interface Started {
  readonly exitCode: Promise<number | null>;
  /** Standard output and standard error so far. */
  output(): string;
  /** Waits for text that matches. */
  waitFor(pattern: RegExp): Promise<string>;
  kill(): void;
}

const POLL_MS = 100;

export class Machine {
  readonly folder: string;
  readonly #installation: Installation;
  #commands = 0;

  constructor(folder: string, installation: Installation) {
    this.folder = folder;
    this.#installation = installation;
    mkdirSync(folder, { recursive: true });
  }

  /** @param line arguments between spaces; those that start with `./` are paths */
  start(line: string, environment: NodeJS.ProcessEnv = {}): Started {
    const { command, separator } = this.#installation;
    const args = line
      .split(' ')
      .map((word) => (word.startsWith('./') ? word.replaceAll('/', separator) : word));
    const [program = '', ...prefix] = command;
    // Under Wine, Node cannot write to a Unix pipe.
    const log = join(this.folder, `command-${++this.#commands}.log`);
    const descriptor = openSync(log, 'a');
    const env = {
      ...process.env,
      QUANTD_DATA: 'data',
      QUANTD_DHT: 'none',
      QUANTD_SCORE_CHUNKS: undefined,
      HF_HUB_CACHE: 'hub-cache',
      ...this.#installation.environment,
      ...environment,
    };
    const child = spawn(program, [...prefix, ...args], {
      cwd: this.folder,
      env,
      stdio: ['ignore', descriptor, descriptor],
    });
    closeSync(descriptor);
    const output = (): string => readFileSync(log, 'utf8');
    return {
      exitCode: once(child, 'exit').then(() => child.exitCode),
      output,
      waitFor: async (pattern) => {
        for (; ; await delay(POLL_MS)) {
          const match = pattern.exec(output());
          if (match !== null) return match[0];
          if ((child.exitCode ?? child.signalCode) !== null)
            throw new Error(`quantd ${line} never printed ${pattern}:\n${output()}`);
        }
      },
      kill: () => void child.kill(),
    };
  }

  /** Runs a command that must succeed. @returns its output */
  async run(line: string, environment?: NodeJS.ProcessEnv): Promise<string> {
    const { exitCode, output } = this.start(line, environment);
    const code = await exitCode;
    if (code !== 0) throw new Error(`quantd ${line} exited with ${code}:\n${output()}`);
    return output();
  }

  digest(file: string): string {
    return createHash('sha256')
      .update(readFileSync(join(this.folder, file)))
      .digest('hex');
  }
}
