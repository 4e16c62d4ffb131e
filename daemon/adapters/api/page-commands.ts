/**
 * Runs the command line for the dashboard, so that the page has no defaults or advice of its own.
 *
 *   arguments ──▶ node cli.mjs … --json ──▶ its lines, until it exits or nobody wants them
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { FaultError } from '../../../proto/fault.ts';
import { unquote, unwrapPaste } from '../../../proto/hub-name.ts';
import { KEEP_DAEMON_VARIABLE } from '../../../proto/page/commands.ts';
import type { PageEnvironment } from '../../../proto/page/requests.ts';
import { accessOfEnvironment, allowsLogin } from '../../../proto/requests/hub-access.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { system } from '../system/system.ts';
import { apiFaults } from './api-faults.ts';

// A page needs two at a time, and one more for each import.
const CHILDREN_MAX = 6;
const ERRORS_LENGTH_MAX = 2000;
// An import needs a moment to remove what it has copied.
const EXIT_MS_MAX = 10_000;
const HOME = /^(?:~|"?\$HOME"?|\$\{HOME\}|%USERPROFILE%|\$env:USERPROFILE)(?=[/\\]|$)/i;
// A stray quote, a variable, another user's home, or an address.
const NOT_A_PATH = /^["'$%~]|^\w{2,}:\/\/|^$/;
const IMPORT_VARIABLES = /^(OLLAMA_HOST|WSL_\w+)$/;

export class PageCommands {
  readonly #script: string;
  readonly #dataDirectory: string;
  readonly #children = new Set<ChildProcess>();
  /** From the last `quantd dashboard`. */
  environment: PageEnvironment | undefined;
  /** The hub token that the user has entered. It reaches commands only through their environment. */
  token: string | undefined;

  /** @param script the bundle of the command line */
  constructor(script: string, dataDirectory: string) {
    this.#script = script;
    this.#dataDirectory = dataDirectory;
  }

  /** The secrets that the record of a failed or cancelled run no longer has, and the hub that they are for. */
  get hubSecrets(): HubAccess {
    const variables = this.#variables();
    const token = (variables['HF_TOKEN'] || variables['HUGGING_FACE_HUB_TOKEN'])?.trim();
    const login = (allowsLogin(variables) && variables['HF_TOKEN_PATH']) || undefined;
    const { proxy, certificates } = accessOfEnvironment(variables);
    return {
      url: variables['HF_ENDPOINT'] || undefined,
      proxy,
      certificates,
      ...(token ? { token } : { login }),
    };
  }

  /** The variables by which an import finds Ollama and LM Studio. */
  get importVariables(): Record<string, string> {
    const entries = Object.entries({ OLLAMA_HOST: '', ...this.#variables() });
    return Object.fromEntries(entries.filter(([name]) => IMPORT_VARIABLES.test(name)));
  }

  /** An absolute path for one that the user has typed or pasted. */
  resolvePath(text: string): string {
    return system.toPortablePath(resolve(this.#directory(), expandPath(text)));
  }

  /** @throws FaultError if the text would make a folder with an odd name, such as `"` or `$MODELS` */
  resolveFolder(text: string): string {
    const path = this.resolvePath(text);
    if (!existsSync(path) && NOT_A_PATH.test(expandPath(text)))
      throw new FaultError(apiFaults.badFolder, { file: text });
    return path;
  }

  /** A path becomes absolute, so that the shown command works in any folder. A name on a hub stays as it is. */
  resolveSource(text: string): string {
    const path = this.resolvePath(text);
    const isPath = expandPath(text) !== unquote(text) || existsSync(path);
    return isPath ? path : unwrapPaste(text);
  }

  /**
   * The JSON lines of a command. It is ended when `signal` aborts.
   * @param variables override the environment of the last `quantd dashboard`
   * @throws FaultError if too many are running, or if it fails without printing a line
   */
  async *run(
    args: readonly string[],
    signal: AbortSignal,
    variables: NodeJS.ProcessEnv = {},
  ): AsyncGenerator<string> {
    if (signal.aborted) return;
    if (this.#children.size >= CHILDREN_MAX) throw new FaultError(apiFaults.pageBusy);
    const child = spawn(process.execPath, [this.#script, ...args], {
      cwd: this.#directory(),
      env: { ...this.#variables(), ...variables, [KEEP_DAEMON_VARIABLE]: '1' },
      stdio: ['ignore', 'pipe', 'pipe'],
      windowsHide: true,
    });
    let errors = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      errors = (errors + text).slice(-ERRORS_LENGTH_MAX);
    });
    child.on('error', (error) => {
      errors += error.message;
    });
    this.#children.add(child);
    const exited = new Promise<number | null>((done) => child.once('close', done));
    void exited.then(() => this.#children.delete(child));
    const end = (): void => endChild(child);
    signal.addEventListener('abort', end);
    try {
      let hasAnswered = false;
      for await (const line of createInterface({ input: child.stdout })) {
        hasAnswered = true;
        yield line;
      }
      if ((await exited) !== 0 && !hasAnswered && !signal.aborted)
        throw new FaultError(apiFaults.unexpected, { why: errors.trim() });
    } finally {
      signal.removeEventListener('abort', end);
      end();
    }
  }

  /** Starts the one command that replaces this daemon, and therefore has to outlive it. */
  restartDaemon(isOpenToLan: boolean): void {
    const args = ['dashboard', isOpenToLan ? '--lan' : '--no-lan', '--json'];
    // Without the entered token, which the next daemon could never forget.
    const env = this.#inheritedVariables();
    const options = { cwd: this.#directory(), env, windowsHide: true };
    spawn(process.execPath, [this.#script, ...args], {
      ...options,
      stdio: 'ignore',
      detached: true,
    })
      .once('error', () => undefined)
      .unref();
  }

  close(): void {
    for (const child of this.#children) endChild(child);
  }

  #inheritedVariables(): NodeJS.ProcessEnv {
    return { ...process.env, ...this.environment?.variables, QUANTD_DATA: this.#dataDirectory };
  }

  #variables(): NodeJS.ProcessEnv {
    return { ...this.#inheritedVariables(), ...(this.token && { HF_TOKEN: this.token }) };
  }

  #directory(): string {
    const candidates = [this.environment?.directory, homedir()];
    return candidates.find((path) => path !== undefined && existsSync(path)) ?? this.#dataDirectory;
  }
}

/** Does what a shell or a file manager would have done. "Copy as path" in Windows adds quotes. */
function expandPath(text: string): string {
  const bare = unquote(text);
  if (!/^file:/i.test(bare)) return bare.replace(HOME, () => homedir());
  try {
    return fileURLToPath(bare);
  } catch {
    return bare;
  }
}

/** Has no effect on a child that has exited. */
function endChild(child: ChildProcess): void {
  if (child.kill()) setTimeout(() => child.kill('SIGKILL'), EXIT_MS_MAX).unref();
}
