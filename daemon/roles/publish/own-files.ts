/**
 * Finds the files of a repository that quantd may replace or delete.
 *
 *   the repository's record ──▶ OwnFiles ──▶ the record for the next commit
 *
 * A file is quantd's if the record lists it with the bytes that it has now. So a card that somebody has edited
 * on the hub is theirs.
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_BYTES_MAX, LOCK_FILE, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import {
  PUBLISHED_FILE,
  PUBLISHED_SCHEMA,
  publishedRecord,
} from '../../../proto/formats/published-record.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { CARD_FILE, sectionDigest, splitCard } from '../../core/release/card/card-text.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { parseStrictly, readLock, releaseFiles } from '../../core/release/read-lock.ts';
import type { PublishedState } from '../../ports/index.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding } from '../release/release-documents.ts';

export class OwnFiles {
  readonly #repository: PublishedState | undefined;
  readonly #sha256: Sha256;
  /** The SHA-256 with which each file was uploaded. */
  readonly #recorded = new Map<string, string>();

  private constructor(repository: PublishedState | undefined, sha256: Sha256) {
    this.#repository = repository;
    this.#sha256 = sha256;
  }

  /** @param repository undefined if it does not exist yet */
  static async read(repository: PublishedState | undefined, sha256: Sha256): Promise<OwnFiles> {
    const own = new OwnFiles(repository, sha256);
    const record = await own.#download(PUBLISHED_FILE);
    if (record === undefined) await own.#deriveFromLock();
    else await own.#parse(record);
    return own;
  }

  /** Whether the record names the file, whatever has happened to it since. */
  lists(file: string): boolean {
    return this.#recorded.has(file);
  }

  /** Whether the repository has the file as quantd has uploaded it. */
  async has(file: string): Promise<boolean> {
    return this.lists(file) && (await this.#digestOf(file)) === this.#recorded.get(file);
  }

  /**
   * @param uploaded the files that the commit writes
   * @param kept the files that stay as they are; other people's files do not become quantd's
   */
  nextRecord(
    uploaded: readonly { readonly file: string; readonly sha256: string }[],
    kept: readonly string[],
  ): Uint8Array {
    const stays = new Set(kept);
    const next = new Map([...this.#recorded].filter(([file]) => stays.has(file)));
    for (const { file, sha256 } of uploaded) next.set(file, sha256);
    next.delete(PUBLISHED_FILE);
    const files = [...next.keys()].sort().map((file) => ({ file, sha256: next.get(file) }));
    return new TextEncoder().encode(
      `${JSON.stringify({ schema: PUBLISHED_SCHEMA, files }, undefined, 1)}\n`,
    );
  }

  /** A record that cannot be read vouches for no file, not even for itself. */
  async #parse(bytes: Uint8Array): Promise<void> {
    const fail = (why: string) => new FaultError(publishFaults.foreignFiles, { why });
    const record = await asFinding([], () => parseStrictly(bytes, publishedRecord, fail));
    if (record === undefined) return;
    for (const { file, sha256 } of record.files) this.#recorded.set(file, sha256);
    this.#recorded.set(PUBLISHED_FILE, hex(this.#sha256(bytes)));
  }

  /** A release that was uploaded without a record consists of what its lockfile names. */
  async #deriveFromLock(): Promise<void> {
    const bytes = await this.#download(LOCK_FILE);
    const lock = bytes && (await asFinding([], () => readLock(bytes)));
    if (lock === undefined) return;
    for (const { file, sha256 } of releaseFiles(lock)) this.#recorded.set(file, sha256);
    const { section } = splitCard(new TextDecoder().decode(await this.#download(CARD_FILE)));
    const hasCard =
      section !== undefined && sectionDigest(section, this.#sha256) === lock.lock.card;
    for (const file of [LOCK_FILE, SIGNATURE_FILE, SUMS_FILE, ...(hasCard ? [CARD_FILE] : [])]) {
      const sha256 = await this.#digestOf(file);
      if (sha256 !== undefined) this.#recorded.set(file, sha256);
    }
  }

  /** The hub lists a SHA-256 only for files in LFS. */
  async #digestOf(file: string): Promise<string | undefined> {
    const listed = this.#repository?.files.get(file)?.sha256;
    if (listed !== undefined) return listed;
    const bytes = await this.#download(file);
    return bytes && hex(this.#sha256(bytes));
  }

  /** Undefined if the file is missing, or larger than any document of a release. */
  async #download(file: string): Promise<Uint8Array | undefined> {
    const listed = this.#repository?.files.get(file);
    if (listed === undefined || listed.bytes > LOCK_BYTES_MAX) return undefined;
    return await this.#repository?.read(file);
  }
}
