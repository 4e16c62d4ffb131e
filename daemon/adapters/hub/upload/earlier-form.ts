/**
 * Presents the file that the hub has under a name, with another header but the same tensors.
 *
 *   its header, from the hub + the tensors of the file that is sent ──▶ EarlierForm
 *
 * So the tensors of a local file are never downloaded. The storage does not hash the result of an edit, and would
 * serve other tensors under the new SHA-256 for good. These bytes must therefore have the SHA-256 that the hub lists.
 */

import { createHash, type Hash } from 'node:crypto';
import type { CommitOperation } from '@huggingface/hub';
import type { SentFile } from '../../../ports/index.ts';
import { DiskBlob, type Read } from '../connection/disk-blob.ts';
import { fileOfReply, firstHeader, sizeOfReply } from '../hub-file.ts';
import { HubRepository, readInto } from '../hub-repository.ts';
import type { HubTransport } from '../hub-transport.ts';

interface Context {
  readonly transport: HubTransport;
  readonly parent: string;
  readonly signal: AbortSignal;
  /** Called with the bytes of tensors that were hashed since the last call. */
  readonly onChecked: (bytes: number) => void;
}

interface Listed {
  readonly bytes: number;
  readonly sha256: string;
  readonly xetHash: string;
  readonly header: Uint8Array;
}

const OTHER_TENSORS = 'the file on the hub has other tensors';

export class EarlierForm {
  readonly content: Blob;
  readonly #listed: Listed;
  readonly #newHeader: Blob;
  readonly #hash: Hash;

  /** Undefined if the file is not in the Xet storage, to which the hub moves it some time after its upload. */
  static async open(sent: SentFile, context: Context): Promise<EarlierForm | undefined> {
    const { transport, parent, signal, onChecked } = context;
    const reply = await transport.head(parent, sent.file, signal);
    const xetHash = firstHeader(reply.headers, 'x-xet-hash');
    if (xetHash === undefined) return undefined;
    const file = fileOfReply(sent.file, reply, sizeOfReply(reply) ?? 0);
    if (file.sha256 === undefined) return undefined;
    const tensorBytes = sent.bytes - (sent.newHeader?.length ?? (await findHeaderBytes(sent)));
    if (tensorBytes >= file.bytes) throw new Error(OTHER_TENSORS);
    const commit = firstHeader(reply.headers, 'x-repo-commit') ?? parent;
    const header = new Uint8Array(file.bytes - tensorBytes);
    await readInto(new HubRepository(transport, commit, new Map()), file, 0, header, signal);
    return new EarlierForm(sent, { ...file, sha256: file.sha256, xetHash, header }, onChecked);
  }

  private constructor(sent: SentFile, listed: Listed, onChecked: Context['onChecked']) {
    const { bytes, header } = listed;
    const shift = sent.bytes - bytes;
    this.#listed = listed;
    this.#newHeader = new DiskBlob(sent.read, 0, header.length + shift);
    this.#hash = createHash('sha256').update(header);
    let hashedEnd = header.length;
    const read: Read = async (offset, into) => {
      const start = header.subarray(offset, offset + into.length);
      into.set(start);
      const [at, tensors] = [offset + start.length, into.subarray(start.length)];
      if (tensors.length > 0) await sent.read(at + shift, tensors);
      if (at !== hashedEnd) return;
      this.#hash.update(tensors);
      hashedEnd += tensors.length;
      onChecked(tensors.length);
    };
    this.content = new DiskBlob(read, 0, bytes);
  }

  /** The library's operation that replaces the header. */
  async describeEdit(path: string): Promise<CommitOperation> {
    const { __internal_XetBlob: XetBlob } = await import('@huggingface/hub');
    const { bytes: size, xetHash: hash, header } = this.#listed;
    // The library edits only a blob of its own class in place, and reads it only through `slice`.
    const slice = (start?: number, end?: number) => this.content.slice(start, end);
    const originalContent = Object.assign(new XetBlob({ hash, size, refreshUrl: '' }), { slice });
    const content = new Blob([await this.#newHeader.arrayBuffer()]);
    return {
      operation: 'edit',
      path,
      originalContent,
      edits: [{ content, start: 0, end: header.length }],
    };
  }

  /** To be called when the tensors have been read from their start to their end. */
  checkTensors(): void {
    if (this.#hash.copy().digest('hex') !== this.#listed.sha256) throw new Error(OTHER_TENSORS);
  }
}

async function findHeaderBytes({ bytes, read }: SentFile): Promise<number> {
  const { gguf } = await import('@huggingface/gguf');
  const content = new DiskBlob(read, 0, bytes);
  const fetch: typeof globalThis.fetch = async (_, init) => {
    const [, first, last] = /(\d+)-(\d+)/.exec(new Headers(init?.headers).get('range') ?? '') ?? [];
    return new Response(content.slice(Number(first), Number(last) + 1).stream());
  };
  // The reader wants an address, but asks only `fetch`.
  const { tensorDataOffset } = await gguf('https://file.invalid', { fetch });
  return Math.min(bytes, Number(tensorDataOffset));
}
