/**
 * Reads finished outputs that this machine stores for others.
 *
 *   release, id of the output, offset ──▶ SealedOutputs ──▶ bytes of the file
 *
 * No coordinator has to open them: the journal beside a file says which output it is. Read next: outputs.ts
 * (access control), remote-output-reader.ts (the client).
 */

import type { BlobName } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { journalOutput } from '../../core/plan/extent-journal.ts';
import type { Clock, HeldOutputs, OutputDirectory, OutputFile } from '../../ports/index.ts';
import type { ReleaseFolders } from './release-folders.ts';

interface SealedOutputsParts {
  readonly outputs: Pick<HeldOutputs, 'list'>;
  readonly folders: Pick<ReleaseFolders, 'open'>;
  readonly clock: Clock;
  readonly sha256: Sha256;
}

type OutputBlob = Extract<BlobName, { kind: 'output' }>;

interface OpenOutput {
  readonly file: OutputFile;
  readonly bytes: number;
  close(): Promise<void>;
}

interface Entry {
  readonly opened: Promise<OpenOutput | undefined>;
  /** Running reads. */
  users: number;
  usedMs: number;
}

export class SealedOutputs {
  readonly #parts: SealedOutputsParts;
  /** By release and id. They stay open, since a reader comes block by block and opening reads the journal. */
  readonly #open = new Map<string, Entry>();

  constructor(parts: SealedOutputsParts) {
    this.#parts = parts;
  }

  /** Undefined if there is no such sealed output here, or the blob is outside of it. */
  async read(blob: OutputBlob, offset: number, bytes: number): Promise<Uint8Array | undefined> {
    const key = `${blob.run}/${blob.id.toHex()}`;
    const entry = this.#open.get(key) ?? this.#begin(key, blob);
    entry.users++;
    try {
      const found = await entry.opened;
      if (found === undefined || blob.offset + blob.bytes > found.bytes) return undefined;
      const into = new Uint8Array(bytes);
      await found.file.read(offset, into);
      return into;
    } finally {
      entry.users--;
      entry.usedMs = this.#parts.clock.now();
    }
  }

  /** Closes outputs that nobody has read for this long. */
  async closeIdle(milliseconds: number): Promise<void> {
    const now = this.#parts.clock.now();
    const idle = [...this.#open].filter(
      ([, { users, usedMs }]) => users === 0 && now - usedMs >= milliseconds,
    );
    for (const [key] of idle) this.#open.delete(key);
    // Never rejects: these files were only read.
    const close = async ([, { opened }]: (typeof idle)[number]): Promise<void> =>
      (await opened)?.close();
    await Promise.all(idle.map((entry) => close(entry).catch(() => undefined)));
  }

  #begin(key: string, { run, id }: OutputBlob): Entry {
    const forget = (): void => void this.#open.delete(key);
    const opened = this.#find(run, id.toHex()).then(
      (found) => {
        // The output may appear later.
        if (found === undefined) forget();
        return found;
      },
      (error: unknown) => {
        forget();
        throw error;
      },
    );
    const entry = { opened, users: 0, usedMs: this.#parts.clock.now() };
    this.#open.set(key, entry);
    return entry;
  }

  async #find(release: string, id: string): Promise<OpenOutput | undefined> {
    const listed = (await this.#parts.outputs.list()).filter((each) => each.release === release);
    if (listed.length === 0) return undefined;
    const folder = await this.#parts.folders.open(release);
    try {
      for (const { file, bytes } of listed) {
        const found = await this.#openSealed(folder.directory, file, bytes, id);
        if (found === undefined) continue;
        const close = async (): Promise<void> => {
          await found.close();
          await folder.close();
        };
        return { file: found, bytes, close };
      }
    } catch (error) {
      await folder.close();
      throw error;
    }
    await folder.close();
    return undefined;
  }

  async #openSealed(
    directory: OutputDirectory,
    name: string,
    bytes: number,
    id: string,
  ): Promise<OutputFile | undefined> {
    const file = await directory.open(name, bytes, { overwrite: false });
    try {
      if (file.state === 'sealed') {
        const found = journalOutput(this.#parts.sha256, await file.readJournal());
        if (found !== undefined && found.toHex() === id) return file;
      }
    } catch (error) {
      await file.close();
      throw error;
    }
    await file.close();
    return undefined;
  }
}
