/**
 * Writes extents at their offsets in one output, and seals it once every byte is verified.
 *
 *   extents ──▶ <file>.part + journal ──▶ verified by their digests ──▶ <file>
 *
 * The order matters: an extent is durable before the journal lists it, and the file gets its name
 * only after every extent, the header and the padding between tensors have been read back.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  downloadRecord,
  hasSameKernels,
  journalHead,
  journalRecords,
  lostRecords,
  readExtentJournal,
  type StoredExtent,
} from '../../core/plan/extent-journal.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import type { OutputDirectory, OutputFile, PeekedOutput } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { Mutex } from '../../util/mutex.ts';
import { outputFaults } from '../shared/faults.ts';
import type {
  AssembledOutput,
  Download,
  FilePlace,
  MadeBlocks,
  OutputAssembler,
} from './output-assembler.ts';
import { type Expected, equal, joinAdjacent, type Piece, ReadBack } from './read-back.ts';

/** The checksum of every extent that this process has made, by its digest. It is much quicker to verify. */
export type Checksums = Map<string, Uint8Array>;

interface AssemblerPorts {
  /** An output shares them with its draft. */
  readonly checksums?: Checksums | undefined;
  readonly directory: OutputDirectory;
  /** Without it, the unverified blocks of an earlier run are made again. */
  readonly download?: Download | undefined;
  readonly sha256: Sha256;
  readonly onNotice?: ((text: string) => void) | undefined;
}

interface ExtentOrigin {
  /** The checksum, which verification compares instead of the digest. */
  readonly sum?: Uint8Array | undefined;
  /** Set for blocks that this run has not just made. Those that it has are unverified while its download is held. */
  readonly isUnverified?: boolean | undefined;
}

// The most written bytes that a crash may lose, for all of a role's open outputs or for each one: the smallest
// batch that a disk writes at full speed.
export const COMMIT_BYTES: number = 32 * 1024 * 1024;

// Each needs buffers for direct I/O. More than are kept for reuse would keep the garbage collector busy.
export const EXTENTS_AT_A_TIME = 8;

/** The notice for a file whose blocks were computed by different kernels. */
export function beginsAgain(file: string): string {
  return `restarting ${file}: it was started by a version of quantd that computes different blocks`;
}

/** @throws FaultError foreignFile */
export function refuseForeign({ state, foreignPart }: PeekedOutput, file: string): void {
  if (state === 'foreign')
    throw new FaultError(outputFaults.foreignFile, { file: foreignPart ?? file });
}

export class Assembler implements OutputAssembler {
  readonly isLocal = true;
  readonly peer = undefined;
  readonly output: AssembledOutput;
  readonly #file: OutputFile;
  readonly #ports: AssemblerPorts;
  /** Digest of every extent on disk, by index. */
  readonly #digests: Map<OutputExtentIndex, Uint8Array>;
  readonly #checksums: Checksums;
  #written: StoredExtent[] = [];
  /** Written extents that the journal must not list. */
  readonly #invalidated = new Set<OutputExtentIndex>();
  /** Extents that are written, but not committed. */
  readonly #pending = new Set<OutputExtentIndex>();
  /** Bytes written since the last commit. */
  bytesPending = 0;
  isUnverified = false;
  /** Whether the journal says so. */
  #isMarked = false;
  #isClosed = false;
  #sealed: boolean;
  /** SHA-256 of the file, from its last verification; undefined if unknown. */
  #digest: string | undefined;
  #isJustRead = false;
  /** One commit at a time, so that journal records never interleave. */
  readonly #committing = new Mutex();
  /** How far the growing file has been verified; undefined if the verified part has changed. */
  #readBack: ReadBack | undefined;
  /** One verification at a time. */
  readonly #reading = new Mutex();

  private constructor(
    output: AssembledOutput,
    file: OutputFile,
    digests: Map<OutputExtentIndex, Uint8Array>,
    ports: AssemblerPorts,
  ) {
    this.output = output;
    this.#file = file;
    this.#digests = digests;
    this.#ports = ports;
    this.#checksums = ports.checksums ?? new Map();
    this.#sealed = file.state === 'sealed';
  }

  /** Resumes the unfinished file of an earlier run, or starts a new one. */
  static async open(
    output: AssembledOutput,
    overwrite: boolean,
    ports: AssemblerPorts,
  ): Promise<Assembler> {
    const { fileBytes, header } = output.layout;
    const { sha256 } = ports;
    const replaces = overwrite && !(await isBegun(output, ports));
    const file = await ports.directory.open(output.file, fileBytes, { overwrite: replaces });
    const begin = async (): Promise<Assembler> => {
      const head = journalHead(sha256, output.id, output.extents.length, output.arithmetic);
      await file.restart(head, header);
      const assembler = new Assembler(output, file, new Map(), ports);
      await assembler.#verifyHeader().catch(async (error: unknown) => {
        // No later run would recognize the file, which has no blocks yet.
        await file.close();
        await (await ports.directory.open(output.file, 0, { overwrite: true })).close();
        throw error;
      });
      return assembler;
    };
    try {
      refuseForeign(file, output.file);
      if (file.state === 'new') return await begin();
      const bytes = await file.readJournal();
      const { id, extents } = output;
      const journal = readExtentJournal(sha256, bytes, id, extents.length, ports.download?.id);
      if (journal === undefined) {
        throw new FaultError(outputFaults.otherPlan, { file: output.file });
      }
      if (file.state === 'partial' && !(await looksLike(file, output))) {
        throw new FaultError(outputFaults.foreignFile, { file: `${output.file}.part` });
      }
      if (!hasSameKernels(journal, output)) {
        if (file.state === 'sealed') {
          const why = 'it was written by a version of quantd that computes different blocks';
          throw new FaultError(outputFaults.otherPlan, { file: output.file, why });
        }
        ports.onNotice?.(beginsAgain(output.file));
        return await begin();
      }
      await file.resume(journal.wholeBytes);
      const assembler = new Assembler(output, file, journal.extents, ports);
      assembler.isUnverified = journal.isUnverified;
      assembler.#isMarked = journal.isUnverified;
      return assembler;
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  get isSealed(): boolean {
    return this.#sealed;
  }

  /** The sealed file has just been read back with this SHA-256, so `verify` can skip it. */
  wasRead(sha256: string): void {
    this.#digest = sha256;
    this.#isJustRead = this.#sealed;
  }

  get allocatedBytes(): number {
    return this.#file.allocatedBytes;
  }

  hasExtent(extent: OutputExtentIndex): boolean {
    return this.#digests.has(extent);
  }

  /** Whether the extent is durable, or will be with the next commit. */
  holds(extent: OutputExtentIndex): boolean {
    return this.#digests.has(extent) || this.#pending.has(extent);
  }

  /** The digest of an extent that is durable, or will be with the next commit. */
  heldDigest(extent: OutputExtentIndex): Uint8Array | undefined {
    const written = this.#written.findLast((each) => each.extent === extent);
    return written?.digest ?? this.#digests.get(extent);
  }

  /** Indexes of the durable extents. */
  storedExtents(): OutputExtentIndex[] {
    return [...this.#digests.keys()];
  }

  /** Writes an extent whose bytes are in this machine's memory. */
  async place(extent: OutputExtentIndex, { content, digest, sum }: MadeBlocks): Promise<boolean> {
    if (content === undefined) return false;
    await this.write(extent, content, digest, { sum });
    return true;
  }

  /** These extents have to be recomputed; until then their old bytes stay. */
  forget(extents: readonly OutputExtentIndex[]): void {
    for (const extent of extents) this.#digests.delete(extent);
    this.#readBack = undefined;
  }

  async invalidate(extents: readonly OutputExtentIndex[]): Promise<void> {
    const waiting = new Set(this.#written.map(({ extent }) => extent));
    for (const extent of extents) if (waiting.has(extent)) this.#invalidated.add(extent);
    const recorded = extents.filter((extent) => !waiting.has(extent));
    if (recorded.length === 0) return;
    const records = lostRecords(this.#ports.sha256, recorded);
    await this.#committing.run(async () => {
      if (!this.#sealed) await this.#file.commit(records);
    });
  }

  markVerified(): Promise<void> {
    this.isUnverified = false;
    return this.#committing.run(async () => {
      if (!this.#isMarked || this.isUnverified || this.#isClosed) return;
      await this.#file.commit(downloadRecord(this.#ports.sha256, undefined));
      this.#isMarked = false;
    });
  }

  /**
   * Writes one extent at its offset; it counts as stored only after the next commit.
   */
  async write(
    extent: OutputExtentIndex,
    bytes: Uint8Array,
    digest: Uint8Array,
    { sum, isUnverified }: ExtentOrigin = {},
  ): Promise<void> {
    const { offset } = this.#extent(extent);
    // The part that was verified may include these bytes.
    if (this.holds(extent)) this.#readBack = undefined;
    await this.#file.write(offset, bytes);
    this.isUnverified ||= isUnverified ?? this.#ports.download?.isHeld?.() ?? false;
    if (sum !== undefined) this.#checksums.set(digest.toHex(), sum.slice());
    this.#invalidated.delete(extent);
    this.#written.push({ extent, digest: digest.slice() });
    this.#pending.add(extent);
    this.bytesPending += bytes.length;
  }

  /** Makes the written extents durable and returns them. */
  commit(): Promise<OutputExtentIndex[]> {
    return this.#committing.run(() => this.#commit());
  }

  async #commit(): Promise<OutputExtentIndex[]> {
    const written = this.#written;
    this.#written = [];
    this.bytesPending = 0;
    if (written.length === 0) return [];
    const recorded = written.filter(({ extent }) => !this.#invalidated.has(extent));
    const { sha256, download } = this.#ports;
    const marks =
      this.isUnverified && !this.#isMarked ? [downloadRecord(sha256, download?.id)] : [];
    this.#isMarked ||= this.isUnverified;
    await this.#file.commit(joinBytes([...marks, journalRecords(sha256, recorded)]));
    for (const { extent, digest } of written) {
      this.#digests.set(extent, digest);
      this.#pending.delete(extent);
    }
    return written.map(({ extent }) => extent);
  }

  /**
   * Reads the whole file back. Returns the extents whose bytes do not match their digest.
   * @param onBytes called with the number of bytes that were read since the last call
   */
  async verify(
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<OutputExtentIndex[]> {
    if (this.#isJustRead) {
      this.#isJustRead = false;
      onBytes(this.output.layout.fileBytes);
      return [];
    }
    const { wrong, digest } = await this.#reading.run(async () => {
      const reading = this.#readBack ?? this.#beginReading();
      this.#readBack = undefined;
      onBytes(reading.bytes);
      await reading.advance({ isThere: () => true, onBytes, signal });
      return reading;
    });
    const [first] = wrong;
    if (this.isSealed && first !== undefined) {
      const { file } = this.output;
      throw new FaultError(outputFaults.changedSince, { file, byte: first.offset });
    }
    await this.#repair(
      wrong.filter(({ extent }) => extent === undefined),
      signal,
    );
    this.#digest = first === undefined && digest !== undefined ? digest.toHex() : undefined;
    const lost = wrong.flatMap(({ extent }) => (extent === undefined ? [] : [extent]));
    for (const extent of lost) this.#digests.delete(extent);
    return lost;
  }

  async verifyExtents(
    extents: readonly OutputExtentIndex[],
    signal: AbortSignal,
  ): Promise<OutputExtentIndex[]> {
    const pieces = extents.map((extent) => {
      const { offset, bytes } = this.#extent(extent);
      return { offset, bytes, extent };
    });
    const wrong = await mapConcurrently(joinAdjacent(pieces), EXTENTS_AT_A_TIME, (adjacent) =>
      this.#findWrong(adjacent, signal),
    );
    const lost = wrong.flat().map(({ extent }) => extent);
    if (lost.length > 0) this.forget(lost);
    return lost;
  }

  /** A draft is recognized by its header, so a bad write there cannot wait for the final verification. */
  async #verifyHeader(): Promise<void> {
    const { header } = this.output.layout;
    const written = new Uint8Array(header.length);
    await this.#file.read(0, written);
    if (equal(written, header)) return;
    await this.#repair([{ offset: 0, bytes: header.length }], new AbortController().signal);
  }

  /** @param pieces without gaps between them */
  async #findWrong<Each extends Piece>(
    pieces: readonly Each[],
    signal: AbortSignal,
  ): Promise<Each[]> {
    const expected = pieces.map((piece) => this.#expect(piece));
    const sizes = pieces.map(({ bytes }) => bytes);
    const sums = expected.map(({ kind }) => kind === 'sum');
    const found = await this.#file.hash(pieces[0]?.offset ?? 0, sizes, null, signal, sums);
    return pieces.filter((_, at) => !equal(found.pieces[at], expected[at]?.value));
  }

  /** Verifies up to the first extent that is not durable; reads each byte once. */
  readAhead(signal: AbortSignal): Promise<void> {
    return this.#reading.run(async () => {
      if (this.#sealed) return;
      this.#readBack ??= this.#beginReading();
      const isThere = ({ extent }: Piece): boolean =>
        extent === undefined || this.#digests.has(extent);
      await this.#readBack.advance({ isThere, signal });
    });
  }

  get bytesReadAhead(): number {
    return this.#readBack?.bytes ?? 0;
  }

  #beginReading(): ReadBack {
    return new ReadBack(this.#file, this.#pieces(), (piece) => this.#expect(piece));
  }

  /** Gives the file its name, unless it has it; returns its SHA-256. */
  async seal(): Promise<string> {
    // Serialized with `invalidate`: the journal of a sealed file lists all extents.
    await this.#committing.run(async () => {
      assert(!this.isUnverified, 'an output is named after its source has been verified');
      if (!this.#sealed) await this.#file.seal();
      this.#sealed = true;
    });
    // Known from the verification, unless something had to be repaired.
    return this.#digest ?? this.#file.digest();
  }

  /** SHA-256 of the file when it was last read back; undefined if something was wrong. */
  get digestRead(): string | undefined {
    return this.#digest;
  }

  /** The file's bytes from `offset`, until the file is closed. */
  read(offset: number, into: Uint8Array): Promise<void> {
    return this.#file.read(offset, into);
  }

  /** Waits for the commits that have begun, since a task of a failed run may still have one. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#committing.run(() => this.#file.close());
  }

  #extent(index: OutputExtentIndex): FilePlace {
    const extent = this.output.extents[index];
    if (extent === undefined) throw new Error(`${this.output.file} has no extent ${index}`);
    return extent;
  }

  /** The pieces of the whole file, in order. */
  *#pieces(): Generator<Piece> {
    const { header, fileBytes } = this.output.layout;
    yield { offset: 0, bytes: header.length };
    let end = header.length;
    for (const [extent, { offset, bytes }] of this.output.extents.entries()) {
      if (offset > end) yield { offset: end, bytes: offset - end };
      yield { offset, bytes, extent };
      end = offset + bytes;
    }
    if (fileBytes > end) yield { offset: end, bytes: fileBytes - end };
  }

  #expect({ offset, bytes, extent }: Piece): Expected {
    if (extent === undefined) {
      return { kind: 'digest', value: this.#ports.sha256(this.#fixedBytes(offset, bytes)) };
    }
    const digest = this.#digests.get(extent);
    const sum = digest && this.#checksums.get(digest.toHex());
    return sum === undefined ? { kind: 'digest', value: digest } : { kind: 'sum', value: sum };
  }

  /** The bytes between the extents: the header, and zeros as padding. */
  #fixedBytes(offset: number, bytes: number): Uint8Array {
    return offset === 0 ? this.output.layout.header : new Uint8Array(bytes);
  }

  /** A crash may leave a growing file without these bytes. Repaired pieces are read back as well. */
  async #repair(pieces: readonly Piece[], signal: AbortSignal): Promise<void> {
    for (const piece of pieces) {
      const { offset, bytes } = piece;
      await this.#file.write(offset, this.#fixedBytes(offset, bytes));
      if ((await this.#findWrong([piece], signal)).length === 0) continue;
      throw new FaultError(outputFaults.keepsFailing, { file: this.output.file, byte: offset });
    }
  }
}

/** A journal outlives its file, and another program may have taken the name since. Damage leaves the length or the header. */
async function looksLike(file: OutputFile, { layout }: AssembledOutput): Promise<boolean> {
  if (file.bytes === layout.fileBytes) return true;
  const start = new Uint8Array(Math.min(file.bytes, layout.header.length));
  await file.read(0, start);
  return equal(start, layout.header.subarray(0, start.length));
}

/** Whether there is an unfinished file of the same output, which is resumed even with `overwrite`. */
async function isBegun(
  output: AssembledOutput,
  { directory, sha256 }: AssemblerPorts,
): Promise<boolean> {
  const { file: name, layout, id, extents } = output;
  const file = await directory.open(name, layout.fileBytes, { overwrite: false });
  try {
    if (file.state !== 'partial' || !(await looksLike(file, output))) return false;
    return readExtentJournal(sha256, await file.readJournal(), id, extents.length) !== undefined;
  } finally {
    await file.close();
  }
}
