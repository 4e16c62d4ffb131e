/** A program that a test types into, and whose output it waits for. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { stripVTControlCharacters } from 'node:util';

const TITLE = new RegExp(`${'\x1b'}\\]0;.*?${'\x07'}`, 'g');

export class Terminal {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;
  #output = '';
  #isClosed = false;

  constructor([command = '', ...args]: readonly string[], env: NodeJS.ProcessEnv = process.env) {
    this.#child = spawn(command, args, { env });
    this.#child.stdin.on('error', () => undefined);
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.#output += text;
        this.#child.emit('output');
      });
    }
    this.#closed = once(this.#child, 'close').then(() => {
      this.#isClosed = true;
    });
  }

  get output(): string {
    // Node's function leaves most of a window's title in the text.
    const untitled = this.#output.replace(TITLE, '');
    return stripVTControlCharacters(untitled).replaceAll('\r', '');
  }

  type(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  /** @returns the text that matches, or its first group. @throws if the program ends first */
  async waitFor(pattern: RegExp): Promise<string> {
    for (;;) {
      const match = pattern.exec(this.output);
      if (match !== null) return match[1] ?? match[0];
      if (this.#isClosed) throw new Error(`it ended before ${pattern}:\n${this.output}`);
      await Promise.race([once(this.#child, 'output'), this.#closed]);
    }
  }

  async exitCode(): Promise<number | null> {
    await this.#closed;
    return this.#child.exitCode;
  }

  /** @returns all output. @throws if the program fails */
  async finish(): Promise<string> {
    const code = await this.exitCode();
    if (code !== 0) throw new Error(`it exited with ${code}:\n${this.output}`);
    return this.output;
  }

  async stop(): Promise<void> {
    this.#child.kill();
    await this.#closed;
  }
}
