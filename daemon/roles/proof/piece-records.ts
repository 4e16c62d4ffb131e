/**
 * Records which bytes of a repository a run has used, as reported by its machines.
 *
 *   piece, its fragments, who stores it ──▶ PieceRecords ──▶ files in the data directory
 *
 * A record that a crash loses costs only time: extents from unrecorded pieces are recomputed. So records are
 * written once a second. Read next: source-proof.ts.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { pieceKey } from '../../core/plan/file-segments.ts';
import type { Clock, DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { Waiters } from '../../util/waiters.ts';
import { isSameFragments, type PiecePlace } from './origin-pieces.ts';

export interface PieceRecord extends PiecePlace {
  readonly fragments: readonly Uint8Array[];
  /** Machines that store the piece, as far as known. */
  readonly holders: readonly PeerId[];
}

/** The written form: file digest, offset, bytes, fragments and holder. */
type Line = readonly [string, number, number, string, PeerId];

const WRITE_MS = 1000;

export class PieceRecords {
  readonly #files: DurableFiles;
  readonly #sha256: Sha256;
  readonly #clock: Clock;
  readonly #records = new Map<string, PieceRecord>();
  readonly #waiting = new Waiters();
  #unwritten: Line[] = [];
  #names = new Set<string>();
  #number = 0;
  #cancelTimer: (() => void) | undefined;
  readonly #writing = new Mutex();

  private constructor(files: DurableFiles, sha256: Sha256, clock: Clock) {
    this.#files = files;
    this.#sha256 = sha256;
    this.#clock = clock;
  }

  /** Reads the records of an earlier process. */
  static async open(files: DurableFiles, sha256: Sha256, clock: Clock): Promise<PieceRecords> {
    const records = new PieceRecords(files, sha256, clock);
    records.#names = new Set(await files.list());
    const doubtful = new Set<string>();
    for (const name of records.#names) {
      for (const line of linesOf(await files.read(name))) {
        const place = { fileDigest: line[0], offset: line[1], bytes: line[2] };
        const fragments =
          line[3].match(/.{64}/g)?.map((fragment) => Buffer.from(fragment, 'hex')) ?? [];
        if (!records.#note(place, fragments, line[4])) doubtful.add(pieceKey(place));
      }
    }
    for (const key of doubtful) records.#records.delete(key);
    return records;
  }

  /** From now on, only these records say from which bytes something was made. */
  async begin(): Promise<void> {
    if (this.#names.size === 0) await this.#writeFile([]);
  }

  get(place: PiecePlace): PieceRecord | undefined {
    return this.#records.get(pieceKey(place));
  }

  /** Resolves with the record, as soon as there is one. */
  async when(place: PiecePlace, signal: AbortSignal): Promise<PieceRecord> {
    const known = this.get(place);
    if (known !== undefined) return known;
    signal.throwIfAborted();
    await this.#waiting.wait(pieceKey(place), signal);
    return await this.when(place, signal);
  }

  /** @returns false if the piece has been used with other bytes */
  add(place: PiecePlace, fragments: readonly Uint8Array[], holder: PeerId): boolean {
    const known = this.get(place);
    if (known?.holders.includes(holder)) return isSameFragments(known.fragments, fragments);
    if (!this.#note(place, fragments, holder)) return false;
    const { fileDigest, offset, bytes } = place;
    this.#unwritten.push([
      fileDigest,
      offset,
      bytes,
      fragments.map((bytes) => bytes.toHex()).join(''),
      holder,
    ]);
    // After a failure the next write includes these records; whoever waits for it gets its error.
    this.#cancelTimer ??= this.#clock.after(
      WRITE_MS,
      () => void this.write().catch(() => undefined),
    );
    this.#waiting.wake(pieceKey(place));
    return true;
  }

  /** Writes all new records, and those of failed writes. */
  write(): Promise<void> {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    return this.#writing.run(() => this.#writeLines());
  }

  /** Forgets the records of a file. */
  async forget(fileDigest: string): Promise<PieceRecord[]> {
    await this.write();
    const gone = [...this.#records.values()].filter((record) => record.fileDigest === fileDigest);
    for (const record of gone) this.#records.delete(pieceKey(record));
    const before = [...this.#names];
    const lines = [...this.#records.values()].flatMap(({ fragments, holders, ...place }) => {
      const { offset, bytes } = place;
      const text = fragments.map((bytes) => bytes.toHex()).join('');
      return holders.map((holder): Line => [place.fileDigest, offset, bytes, text, holder]);
    });
    // Until the old files are deleted they count; then the chain does not close again.
    await this.#writeFile(lines);
    for (const name of before) await this.#files.remove(name);
    return gone;
  }

  async drop(): Promise<void> {
    this.#cancelTimer?.();
    this.#unwritten = [];
    await this.#writing.run(() => this.#files.drop());
  }

  #note(place: PiecePlace, fragments: readonly Uint8Array[], holder: PeerId): boolean {
    const known = this.get(place);
    if (known !== undefined && !isSameFragments(known.fragments, fragments)) return false;
    const holders = [...(known?.holders ?? []), holder];
    const { fileDigest, offset, bytes } = place;
    this.#records.set(pieceKey(place), { fileDigest, offset, bytes, fragments, holders });
    return true;
  }

  async #writeLines(): Promise<void> {
    const lines = this.#unwritten;
    if (lines.length === 0) return;
    this.#unwritten = [];
    try {
      await this.#writeFile(lines);
    } catch (error) {
      this.#unwritten = [...lines, ...this.#unwritten];
      throw error;
    }
  }

  async #writeFile(lines: readonly Line[]): Promise<void> {
    let name: string;
    do {
      name = this.#sha256(new TextEncoder().encode(`records ${this.#number++}`)).toHex();
    } while (this.#names.has(name));
    this.#names.add(name);
    await this.#files.write(name, new TextEncoder().encode(JSON.stringify(lines)));
  }
}

const HEX = /^([0-9a-f]{64})+$/;

/** The records in a file; none if it is not a records file. */
function linesOf(bytes: Uint8Array | undefined): Line[] {
  let found: unknown;
  try {
    found = JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    return [];
  }
  return Array.isArray(found) ? found.filter(isLine) : [];
}

function isLine(line: unknown): line is Line {
  if (!Array.isArray(line)) return false;
  const [file, offset, bytes, fragments, holder]: unknown[] = line;
  const texts = [file, fragments].every((text) => typeof text === 'string' && HEX.test(text));
  return texts && [offset, bytes].every(Number.isSafeInteger) && typeof holder === 'string';
}
