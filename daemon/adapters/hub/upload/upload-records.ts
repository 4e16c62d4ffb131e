/**
 * Stores unfinished multipart uploads, so that the next run sends only the missing parts.
 *
 *   DIR/uploads/<digest of hub, repository and file>/{addresses,parts}
 *
 * The addresses are secrets: only the user can read these files, and they are deleted with their upload.
 */

import { createHash } from 'node:crypto';
import * as z from 'zod';
import type { DurableFiles, DurableFolders, SentFile } from '../../../ports/index.ts';
import { Mutex } from '../../../util/mutex.ts';
import { readText } from '../../disk/durable-files.ts';
import { type MultipartUpload, multipartUpload } from './lfs-batch.ts';

const FORMAT = 1;
// No storage accepts a signature that is older than a week.
const AGE_MS_MAX = 7 * 24 * 3_600_000;

const storedAddresses = z.object({
  format: z.literal(FORMAT),
  startedMs: z.number(),
  upload: multipartUpload,
});

const sentPart = z.object({
  partNumber: z.int(),
  etag: z.string(),
  /** For a file on another machine: the SHA-256 of all that was sent up to the end of this part. */
  prefixDigest: z.string().optional(),
});

export type SentPart = z.infer<typeof sentPart>;

export interface UploadState {
  readonly upload: MultipartUpload;
  readonly startedMs: number;
  /** The parts that have arrived, by number. */
  readonly sent: Map<number, SentPart>;
}

/** A record that cannot be written costs only the resuming, so it never fails an upload. */
export class UploadRecords {
  readonly #folders: DurableFolders;
  readonly #repositoryUrl: string;
  readonly #writes = new Mutex();

  constructor(folders: DurableFolders, repositoryUrl: string) {
    this.#folders = folders;
    this.#repositoryUrl = repositoryUrl;
  }

  /** Deletes the records of abandoned uploads, to any repository. */
  async prune(): Promise<void> {
    for (const id of await this.#folders.list()) {
      const files = await this.#folders.open(id);
      const { startedMs = 0 } = (await readJson(files, 'addresses', storedAddresses)) ?? {};
      if (Date.now() - startedMs > AGE_MS_MAX) await files.drop().catch(() => undefined);
    }
  }

  async read(file: SentFile): Promise<UploadState | undefined> {
    const files = await this.#open(file);
    const stored = await readJson(files, 'addresses', storedAddresses);
    if (stored === undefined) return undefined;
    const parts = (await readJson(files, 'parts', z.array(sentPart))) ?? [];
    return { ...stored, sent: new Map(parts.map((part) => [part.partNumber, part])) };
  }

  /** Replaces the file's earlier upload. */
  begin(file: SentFile, { upload, startedMs }: UploadState): Promise<void> {
    return this.#change(file, async (files) => {
      await files.drop();
      await files.write('addresses', encode({ format: FORMAT, startedMs, upload }));
    });
  }

  writeParts(file: SentFile, { sent }: UploadState): Promise<void> {
    return this.#change(file, (files) => files.write('parts', encode([...sent.values()])));
  }

  remove(file: SentFile): Promise<void> {
    return this.#change(file, (files) => files.drop());
  }

  #change(file: SentFile, change: (files: DurableFiles) => Promise<void>): Promise<void> {
    return this.#writes.run(() => this.#open(file).then(change)).catch(() => undefined);
  }

  #open({ sha256 }: SentFile): Promise<DurableFiles> {
    const id = createHash('sha256').update(`${this.#repositoryUrl} ${sha256}`).digest('hex');
    return this.#folders.open(id);
  }
}

function encode(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

/** Undefined if the file is missing, damaged, or of another format. */
async function readJson<Value>(
  files: DurableFiles,
  name: string,
  schema: z.ZodType<Value>,
): Promise<Value | undefined> {
  try {
    return schema.parse(JSON.parse(await readText(files, name)));
  } catch {
    return undefined;
  }
}
