/**
 * Reads small ranges from a hub without their files, and compares each with its digest from a verified download.
 *
 *   a verified sweep ──▶ note, save ──▶ the cache of finished results ──▶ a later run ──▶ read
 */

import { differsFromEarlier } from '../../../proto/source-changed.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { runId, type Sha256 } from '../../core/ids/unit-id.ts';
import type { FinishedFiles, Kernels, RemoteFiles, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { addChecksum, checkedBody } from '../shared/checksummed.ts';

interface KnownPorts {
  readonly finished: FinishedFiles;
  readonly kernels: Pick<Kernels, 'sha256' | 'checksum'>;
  readonly sha256: Sha256;
}

interface HashedSource {
  readonly source: Pick<Source, 'remote'>;
  readonly fileDigests: ReadonlyMap<string, string>;
}

export class KnownRanges {
  readonly #id: string;
  readonly #remote: RemoteFiles | undefined;
  readonly #digests: Map<string, string>;
  readonly #ports: KnownPorts;

  private constructor(
    id: string,
    remote: RemoteFiles | undefined,
    digests: Map<string, string>,
    ports: KnownPorts,
  ) {
    this.#id = id;
    this.#remote = remote;
    this.#digests = digests;
    this.#ports = ports;
  }

  static async open({ source, fileDigests }: HashedSource, ports: KnownPorts) {
    const id = runId(ports.sha256, ['digests of ranges', ...[...fileDigests].flat()]);
    const body = await checkedBody((await ports.finished.find(id))?.bytes, ports.kernels);
    const digests = new Map<string, string>(body && JSON.parse(new TextDecoder().decode(body)));
    return new KnownRanges(id, source.remote, digests, ports);
  }

  has(range: SourceRange): boolean {
    return this.#digests.has(keyOf(range));
  }

  /** The bytes must have matched the hub's digest of their file. */
  note(range: SourceRange, bytes: Uint8Array): void {
    this.#digests.set(keyOf(range), this.#ports.sha256(bytes).toHex());
  }

  /** If the disk is full, a later run only has to sweep the source again. */
  async save(): Promise<void> {
    const body = new TextEncoder().encode(JSON.stringify([...this.#digests]));
    await this.#ports.finished.keep(this.#id, addChecksum([body])).catch(() => undefined);
  }

  /** @throws FaultError QD-2514 if the hub sends other bytes, or if the cache has lost the digest */
  async read(range: SourceRange, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    assert(this.#remote !== undefined, 'the source is on a hub');
    await this.#remote.readUnverified(range.file, range.offset, into, signal);
    if (this.#ports.sha256(into).toHex() !== this.#digests.get(keyOf(range)))
      throw differsFromEarlier(range);
  }
}

/** Reads weights for blocks whose digests are known. The caller must drop every block that has another digest. */
export function openForKnownBlocks(remote: RemoteFiles): Pick<Source, 'read'> {
  return { read: remote.readUnverified };
}

function keyOf({ file, offset, bytes }: SourceRange): string {
  return `${offset} ${bytes} ${file}`;
}
