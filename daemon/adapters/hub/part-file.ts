/**
 * A download in progress: its data, and the list of its finished fragments.
 *
 * The list has one number a line, and is written after the fragments are synced: if a crash tears its end off, those
 * fragments are downloaded again.
 */

import { type FileHandle, mkdir, open, readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { codeOf, systemFault, systemFaults, systemMessage } from '../../../proto/system-faults.ts';
import { Mutex } from '../../util/mutex.ts';
import { closeQuietly, fill, sizeOf } from '../disk/file-access.ts';
import { system } from '../system/system.ts';
import { hubFaults } from './hub-faults.ts';
import { digestOf, type HubFile } from './hub-file.ts';
import type { HubRange } from './hub-repository.ts';

// The most fragments that are downloaded again after a crash, and the longest time.
const COMMIT_FRAGMENTS = 64;
const COMMIT_MS = 2_000;
// The limit of a list of fragments: that of a file of 16 TiB, one number a line.
const LIST_BYTES_MAX = 256 << 20;
const TOO_LARGE_HINT =
  'FAT32 limits files to 4 GiB: add --stream, which stores smaller pieces, or choose another disk with --data';

export class PartFile {
  readonly path: string;
  readonly listPath: string;
  readonly #file: HubFile;
  readonly #data: FileHandle;
  readonly #list: FileHandle;
  readonly #fragments: Set<number>;
  #listBytes: number;
  #unsaid: number[] = [];
  #committedMs: number = performance.now();
  readonly #commits = new Mutex();

  static async open(file: HubFile, path: string, listPath: string): Promise<PartFile> {
    await mkdir(dirname(path), { recursive: true });
    const head = listHead(file);
    const text = (await sizeOf(path)) === undefined ? '' : await readList(listPath);
    const isSame = text.startsWith(head);
    // A line without an end was torn by a crash.
    const whole = isSame ? text.slice(0, text.lastIndexOf('\n') + 1) : head;
    await using onFailure = new AsyncDisposableStack();
    const data = onFailure.use(await open(path, isSame ? 'r+' : 'w+', 0o600));
    system.makeSparse(data.fd);
    const list = onFailure.use(await open(listPath, isSame ? 'r+' : 'w+', 0o600));
    await list.truncate(whole.length);
    if (!isSame) await list.write(head, 0);
    const fragmentCount = Math.ceil(file.bytes / FRAGMENT_BYTES);
    const numbers = whole.slice(head.length).split('\n').filter(Boolean).map(Number);
    const fragments = new Set(
      numbers.filter((fragment) => Number.isInteger(fragment) && fragment < fragmentCount),
    );
    const { size } = await data.stat();
    const isThere = (fragment: number): boolean => fragmentEnd(file, fragment) <= size;
    const opened = { path, listPath, data, list, listBytes: whole.length };
    onFailure.move();
    return new PartFile(file, opened, new Set([...fragments].filter(isThere)));
  }

  constructor(
    file: HubFile,
    opened: {
      readonly path: string;
      readonly listPath: string;
      readonly data: FileHandle;
      readonly list: FileHandle;
      readonly listBytes: number;
    },
    fragments: Set<number>,
  ) {
    this.#file = file;
    this.path = opened.path;
    this.listPath = opened.listPath;
    this.#data = opened.data;
    this.#list = opened.list;
    this.#listBytes = opened.listBytes;
    this.#fragments = fragments;
  }

  has(fragment: number): boolean {
    return this.#fragments.has(fragment);
  }

  missing(bytesMax: number): HubRange[] {
    const ranges: HubRange[] = [];
    for (let offset = 0; offset < this.#file.bytes; offset += FRAGMENT_BYTES) {
      const fragment = offset / FRAGMENT_BYTES;
      if (this.#fragments.has(fragment)) continue;
      const bytes = fragmentEnd(this.#file, fragment) - offset;
      const last = ranges.at(-1);
      if (
        last !== undefined &&
        last.offset + last.bytes === offset &&
        last.bytes + bytes <= bytesMax
      ) {
        ranges[ranges.length - 1] = { offset: last.offset, bytes: last.bytes + bytes };
      } else ranges.push({ offset, bytes });
    }
    return ranges;
  }

  async write(fragment: number, bytes: Uint8Array): Promise<void> {
    await stored(this.#file.file, async () => {
      // A disk that fills up takes a part of the bytes, and only the next write fails.
      for (let done = 0; done < bytes.length;) {
        const offset = fragment * FRAGMENT_BYTES + done;
        done += (await this.#data.write(bytes, done, bytes.length - done, offset)).bytesWritten;
      }
    });
    this.#fragments.add(fragment);
    this.#unsaid.push(fragment);
    const isDue = performance.now() - this.#committedMs >= COMMIT_MS;
    if (isDue || this.#unsaid.length >= COMMIT_FRAGMENTS) await this.commit();
  }

  async read(offset: number, into: Uint8Array): Promise<void> {
    if ((await fill(this.#data, offset, into)) === into.length) return;
    throw new FaultError(hubFaults.storeFailed, { file: this.#file.file, why: 'it ends early' });
  }

  /** Keeps only the first fragments. */
  async truncate(count: number): Promise<void> {
    const later = [...this.#fragments].filter((fragment) => fragment >= count);
    if (later.length === 0) return;
    await this.commit();
    for (const fragment of later) this.#fragments.delete(fragment);
    this.#unsaid = [...this.#fragments];
    this.#listBytes = listHead(this.#file).length;
    await stored(this.#file.file, async () => {
      await this.#list.truncate(this.#listBytes);
      await this.#list.datasync();
      await this.commit();
      await this.#data.truncate(count * FRAGMENT_BYTES);
    });
  }

  /** Makes the written fragments durable, then lists them. */
  commit(): Promise<void> {
    return this.#commits.run(() => this.#commit());
  }

  async #commit(): Promise<void> {
    const fragments = this.#unsaid;
    if (fragments.length === 0) return;
    this.#unsaid = [];
    this.#committedMs = performance.now();
    await stored(this.#file.file, async () => {
      await this.#data.datasync();
      const lines = `${fragments.join('\n')}\n`;
      await this.#list.write(lines, this.#listBytes);
      this.#listBytes += lines.length;
      await this.#list.datasync();
    });
  }

  async close(): Promise<void> {
    await this.commit().catch(() => undefined);
    await closeQuietly(this.#data);
    await closeQuietly(this.#list);
  }
}

export function listHead(file: HubFile): string {
  return `${file.bytes} ${digestOf(file)}\n`;
}

function fragmentEnd({ bytes }: HubFile, fragment: number): number {
  return Math.min(bytes, (fragment + 1) * FRAGMENT_BYTES);
}

async function readList(path: string): Promise<string> {
  const bytes = await sizeOf(path);
  return bytes === undefined || bytes > LIST_BYTES_MAX ? '' : readFile(path, 'utf8');
}

/** Turns the system's errors into faults; everything else passes unchanged. */
export async function stored<Result>(file: string, work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    const code = codeOf(error);
    if (!/^E[A-Z0-9]+$/.test(code)) throw error;
    const known = systemFault(error);
    if (known?.kind === systemFaults.tooManyFiles) throw known;
    const kind = known?.kind === systemFaults.diskFull ? hubFaults.noSpace : hubFaults.storeFailed;
    const detail = {
      why: systemMessage(error),
      hint: code === 'EFBIG' ? TOO_LARGE_HINT : known?.detail.hint,
    };
    throw new FaultError(kind, { ...(file === '' ? {} : { file }), ...detail }, { cause: error });
  }
}
