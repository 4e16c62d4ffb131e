/**
 * Proves that the segments of a streamed source match the hub's digests, although no file is ever complete.
 *
 *   first arrival ──▶ its digest is recorded      in file order ──▶ the file's SHA-256 ──▶ compared with the hub's
 *   later arrivals ──▶ compared with that record
 *
 * So all uses of a segment, and the hash of its file, see the same bytes. core/run/sweep-plan.ts decides the order.
 */

import { FaultError } from '../../../proto/fault.ts';
import { digestMismatch } from '../../../proto/source-changed.ts';
import { firstState } from '../../core/plan/file-segments.ts';
import type { Segment, SegmentsByFile } from '../../core/run/segments.ts';
import type { PartialFiles, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { type DownloadRecord, type FileRecord, saveDownloadRecord } from './download-record.ts';

export class WrongSegment extends FaultError {
  readonly segment: Segment;

  constructor(segment: Segment, why: string) {
    super(digestMismatch, { file: segment.file, why });
    this.segment = segment;
  }
}

/** The disk of this machine, or those of a cluster. */
export interface SegmentStore {
  fetchSegments(segments: readonly Segment[], signal: AbortSignal): Promise<void>;
  hashSegment(
    segment: Segment,
    state: Uint8Array,
    signal: AbortSignal,
  ): ReturnType<PartialFiles['hashSegment']>;
  deleteSegment(segment: Segment): Promise<void>;
}

interface ProofParts {
  readonly source: Pick<Source, 'digest'>;
  readonly partial: PartialFiles;
  readonly store: SegmentStore;
  readonly segments: SegmentsByFile;
  readonly record: DownloadRecord;
}

export class SegmentProof {
  readonly #parts: ProofParts;
  /** The stored segments that this process has hashed. */
  readonly #checked = new Set<Segment>();
  #isSaved = true;

  constructor(parts: ProofParts) {
    this.#parts = parts;
  }

  /** For each file that has been read, the number of segments that its hash has passed. */
  get hashed(): Map<string, number> {
    return new Map(this.#parts.record.files.map(({ file, hashed }) => [file, hashed]));
  }

  /** The files that have been read, but not yet hashed to their end. */
  get unverified(): string[] {
    const { record, segments } = this.#parts;
    const open = record.files.filter(({ file, hashed }) => hashed !== segments.get(file)?.length);
    return open.map(({ file }) => file);
  }

  /** Records the digest of a stored segment, or compares it with the recorded one. @throws WrongSegment */
  async check(segment: Segment, signal: AbortSignal): Promise<void> {
    if (this.#checked.has(segment)) return;
    const known = this.#openFile(segment).segments[segment.offset];
    const state = known?.state ?? firstState().toHex();
    const { digest } = await this.#hash(segment, state, signal);
    if (known === undefined) this.#note(segment, state, digest);
    else if (known.digest === digest) this.#checked.add(segment);
    else {
      const why = `the ${segment.bytes} bytes at ${segment.offset} differ from their earlier download`;
      throw new WrongSegment(segment, why);
    }
  }

  /** Continues the hash of a file over its next segment. @throws WrongSegment if the file ends with another digest */
  async extend(segment: Segment, signal: AbortSignal): Promise<void> {
    const { source, segments } = this.#parts;
    const [record, all = []] = [this.#openFile(segment), segments.get(segment.file)];
    assert(all[record.hashed] === segment, 'a file is hashed in order');
    if (segment.offset in record.segments) await this.check(segment, signal);
    const { digest, state } = await this.#hash(segment, record.state, signal);
    if (segment === all.at(-1)) {
      const wanted = await source.digest(segment.file, signal);
      if (digest !== wanted)
        throw new WrongSegment(segment, `SHA-256 ${digest}, but the repository says ${wanted}`);
    }
    this.#note(segment, record.state, digest);
    record.state = state;
    record.hashed++;
  }

  async delete(segment: Segment): Promise<void> {
    this.#checked.delete(segment);
    await this.#parts.store.deleteSegment(segment);
  }

  /** Any other segment has been lost with its machine, so its next download is checked again. */
  noteStored(stored: ReadonlySet<Segment>): void {
    for (const segment of this.#checked) if (!stored.has(segment)) this.#checked.delete(segment);
  }

  /** Call it before the checked segments are used. */
  async save(): Promise<void> {
    if (!this.#isSaved) await saveDownloadRecord(this.#parts.partial, this.#parts.record);
    this.#isSaved = true;
  }

  /** Deletes what may be wrong. Unless the file has matched before, that is any byte of it. */
  async discard({ segment }: WrongSegment): Promise<void> {
    const { partial } = this.#parts;
    if (!this.unverified.includes(segment.file)) return await this.delete(segment);
    await partial.discard(segment.file);
    for (const stored of await partial.listSegments()) await partial.deleteSegment(stored);
  }

  async #hash(segment: Segment, state: string, signal: AbortSignal) {
    const found = await this.#parts.store.hashSegment(segment, Buffer.from(state, 'hex'), signal);
    return { digest: found.digest.toHex(), state: found.chain.toHex() };
  }

  #note(segment: Segment, state: string, digest: string): void {
    this.#openFile(segment).segments[segment.offset] = { state, digest };
    this.#checked.add(segment);
    this.#isSaved = false;
  }

  #openFile({ file }: Segment): FileRecord {
    const { files } = this.#parts.record;
    const known = files.find((record) => record.file === file);
    if (known !== undefined) return known;
    const begun = { file, hashed: 0, state: firstState().toHex(), segments: {} };
    files.push(begun);
    return begun;
  }
}
