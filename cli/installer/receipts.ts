/**
 * Reads and writes receipts, the files in which the installer lists what it creates before it creates it.
 *
 * A receipt has a first line that identifies it, and then one JSON object per line. Each process appends only to its own,
 * and install.sh and install.ps1 write theirs in the same format. Read next: own-files.ts.
 */

import { randomBytes } from 'node:crypto';
import { appendFileSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join, normalize } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { codeOf } from '../../proto/system-faults.ts';
import { printVerbatim } from '../format.ts';
import { relative, resolve } from '../system/paths.ts';

const FIRST_LINE = '{"quantdReceipt":1}\n';
const ANY_FIRST_LINE = /^\{"quantdReceipt":\d+\}\n/;

export type Entry =
  /** A file is the installer's as long as it has this digest. */
  | { readonly kind: 'file'; readonly path: string; readonly sha256: string }
  /** A folder is removed only when it is empty. */
  | { readonly kind: 'folder'; readonly path: string }
  /** A temporary file or folder with a random name is removed with whatever it contains. */
  | { readonly kind: 'scratch'; readonly path: string }
  /** quantd compiles its kernels into this folder of a version, if the package has none that run. */
  | { readonly kind: 'build'; readonly path: string };

type Writer = { readonly kind: 'script' | 'installer'; readonly pid: number };
type Line = Entry | Writer | { readonly kind: 'end' };

export interface Receipt {
  readonly path: string;
  readonly entries: readonly Entry[];
  /** The process that is still writing it. */
  readonly writer: Writer | undefined;
}

// After a kill, another program may get the process id. A script may spend hours on a download.
const RUNNING_MS_MAX = { script: 24 * 60 * 60_000, installer: 10 * 60_000 };
const RETRY_MS_MAX = 500;

export const randomName = (): string => randomBytes(6).toString('hex');

export function readReceipts(folder: string): Receipt[] {
  return readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name.startsWith('receipt-'))
    .flatMap(({ name }) => readReceipt(folder, join(folder, name)) ?? []);
}

function readReceipt(folder: string, path: string): Receipt | undefined {
  let text: string;
  let ageMs: number;
  try {
    text = readFileSync(path, 'utf8');
    ageMs = Date.now() - statSync(path).mtimeMs;
  } catch (error) {
    // Its writer has just removed it, or it is another user's file.
    if (['ENOENT', 'EACCES'].includes(codeOf(error))) return undefined;
    throw error;
  }
  if (!ANY_FIRST_LINE.test(text)) return undefined;
  if (!text.startsWith(FIRST_LINE))
    throw new Error(`a newer quantd is installed in ${folder}. Uninstall it with its own script.`);
  const entries: Entry[] = [];
  let writer: Writer | undefined;
  for (const line of text.split('\n').slice(1).flatMap(parseLine)) {
    if ('path' in line) entries.push({ ...line, path: normalize(resolve(folder, line.path)) });
    else writer = line.kind === 'end' ? undefined : line;
  }
  const isRunning = writer && ageMs < RUNNING_MS_MAX[writer.kind] && isOtherProcess(writer.pid);
  return { path, entries, writer: isRunning ? writer : undefined };
}

/** A kill or a full disk may cut a line short. What it was about to list has then not been created. */
function parseLine(line: string): Line[] {
  try {
    return [JSON.parse(line)];
  } catch {
    return [];
  }
}

function isOtherProcess(pid: number): boolean {
  try {
    return pid !== process.pid && process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** The receipt of this process, which also keeps other installers waiting until it ends. */
export class OpenReceipt {
  readonly path: string;
  readonly #folder: string;
  #writeError: unknown;

  private constructor(folder: string) {
    this.#folder = folder;
    this.path = join(folder, `receipt-${randomName()}`);
  }

  /** Each installer announces itself before it looks for others, so two can both step back, but never both go on. */
  static async takeTurn(folder: string): Promise<OpenReceipt> {
    const receipt = new OpenReceipt(folder);
    for (let attempt = 0; ; attempt++) {
      receipt.#announce();
      const other = readReceipts(folder).find(({ writer }) => writer?.kind === 'installer');
      if (other === undefined) return receipt;
      receipt.remove();
      if (attempt === 0)
        printVerbatim([`Waiting for another installer (process ${other.writer?.pid}).`]);
      await delay(Math.random() * RETRY_MS_MAX);
    }
  }

  #announce(): void {
    this.#writeError = undefined;
    try {
      const writer: Writer = { kind: 'installer', pid: process.pid };
      appendFileSync(this.path, `${FIRST_LINE}${JSON.stringify(writer)}\n`);
    } catch (error) {
      this.remove();
      // Uninstalling must work on a full disk, where no other installer can get far.
      if (!isDiskFull(error)) throw error;
      this.#writeError = error;
    }
  }

  add(entries: readonly Entry[]): void {
    // Relative paths stay valid if the home folder moves.
    this.#append(entries.map((each) => ({ ...each, path: relative(this.#folder, each.path) })));
  }

  end(): void {
    this.#append([{ kind: 'end' }]);
  }

  remove(): void {
    rmSync(this.path, { force: true });
  }

  #append(lines: readonly Line[]): void {
    if (this.#writeError !== undefined) throw this.#writeError;
    const text = lines.map((line) => `\n${JSON.stringify(line)}`).join('');
    appendFileSync(this.path, `${text}\n`, { flush: true });
  }
}

export const isDiskFull = (error: unknown): boolean => ['ENOSPC', 'EDQUOT'].includes(codeOf(error));
