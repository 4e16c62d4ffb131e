/**
 * Lets an output reuse the blocks of an earlier one that has a different header, or is in another folder of a worker.
 *
 *   <file>, or its part ──▶ blocks, read and written ──▶ its successor ──succeed──▶ <file>, or its part
 *
 * No block is recomputed. A finished file stays as it is until its successor is verified. An unfinished one
 * gives up its blocks from the end and gets shorter, so that they never take space twice. After a crash each
 * block is in one of the two files, and the next run continues. Read next: find-previous.ts.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import {
  downloadRecord,
  hasSameKernels,
  journalHead,
  journalRecords,
} from '../../core/plan/extent-journal.ts';
import type { PreviousExtent } from '../../core/plan/previous-output.ts';
import type { Kernels, OutputDirectory, OutputFile } from '../../ports/index.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { runFaults } from '../shared/faults.ts';
import { checkFreeSpace } from '../shared/free-space.ts';
import type { Progress } from '../shared/progress.ts';
import { Assembler, beginsAgain, COMMIT_BYTES, EXTENTS_AT_A_TIME } from './assembler.ts';
import { type FoundPrevious, findPrevious, type PreviousFile } from './find-previous.ts';
import type { Download } from './output-assembler.ts';
import { equal } from './read-back.ts';

export interface TakeOverPorts {
  readonly directory: OutputDirectory;
  readonly sha256: Sha256;
  readonly download?: Download | undefined;
  readonly memory?: Kernels['memory'];
  readonly progress: Pick<Progress, 'begin' | 'add'>;
  /** Ends it early; blocks that have moved stay. */
  readonly drain: AbortSignal;
  readonly onNotice?: ((text: string) => void) | undefined;
  /** Whether a finished file keeps its header, and so is in the way. */
  readonly keepsSealed?: boolean | undefined;
  /** Bytes moved per batch; defaults to the most that a crash may lose. */
  readonly batchBytes?: number;
}

/** What an output reuses of an earlier one. */
export interface TakenOver {
  readonly file: string;
  /** The name of the earlier output. */
  readonly from: string;
  readonly extents: number;
  /** The bytes of these extents. */
  readonly bytes: number;
  /** Nothing is left to make. */
  readonly isWhole: boolean;
}

/** With the SHA-256 of the file, if it is finished. */
type Taken = TakenOver & { readonly sha256?: string };

/**
 * Undefined if there is nothing to reuse, or only the output itself.
 * @param previousPlaces other locations of the same output
 * @throws FaultError notEnoughDisk, interrupted; the next run continues
 */
export async function takeOver(
  output: MappedOutput,
  previousPlaces: readonly PreviousFile[],
  ports: TakeOverPorts,
): Promise<Taken | undefined> {
  const own = { directory: ports.directory, file: output.file };
  const begun = await findPrevious(output, own, ports, true);
  if (begun !== undefined && !isSame(begun.output, output)) {
    // A third header: this file may have the only copy of some blocks.
    await takeOver(begun.output, previousPlaces, ports);
    return await takeOver(output, previousPlaces, ports);
  }
  const previous = await findFirst(output, [own, ...previousPlaces], ports);
  const isOwn = previous !== undefined && isSameFile(previous, own);
  if (isOwn && isSame(previous.output, output)) return undefined;
  if (previous === undefined && begun === undefined) return undefined;
  if (previous?.isSealed && ports.keepsSealed) return undefined;
  if (isOwn && begun === undefined && isInPlace(previous, output))
    return await relabel(output, previous, ports);
  if (previous === undefined || hasSameKernels(previous.output, output)) {
    return await new Succession(output, previous, ports).run();
  }
  // Different kernels computed the blocks: a finished file is kept, an unfinished one is restarted.
  if (previous.isSealed || !isOwn) return undefined;
  ports.onNotice?.(beginsAgain(own.file));
  return await new Succession(output, { ...previous, extents: [] }, ports).run();
}

/** A draft usually has the header of its output, so only its journal has to change. */
function isInPlace({ isSealed, output: found }: FoundPrevious, output: MappedOutput): boolean {
  const hasSameHeader = equal(found.layout.header, output.layout.header);
  return !isSealed && hasSameHeader && hasSameKernels(found, output);
}

async function relabel(
  { file, id, extents, arithmetic, layout }: MappedOutput,
  previous: FoundPrevious,
  { directory, sha256, download }: TakeOverPorts,
): Promise<TakenOver> {
  const journal = joinBytes([
    journalHead(sha256, id, extents.length, arithmetic),
    ...(previous.isUnverified ? [downloadRecord(sha256, download?.id)] : []),
    journalRecords(sha256, previous.extents),
  ]);
  const opened = await directory.open(file, layout.fileBytes, { overwrite: false });
  await opened.replaceJournal(journal).finally(() => opened.close());
  const taken = previous.extents.length;
  const bytes = previous.extents.reduce((sum, extent) => sum + extent.bytes, 0);
  return { file, from: file, extents: taken, bytes, isWhole: taken === extents.length };
}

/** @param files the output's own first: a file with its name is its partial file, or in the way */
async function findFirst(
  output: MappedOutput,
  files: readonly PreviousFile[],
  ports: TakeOverPorts,
): Promise<FoundPrevious | undefined> {
  for (const [index, file] of files.entries()) {
    const found = await findPrevious(output, file, ports);
    if (found !== undefined || (index === 0 && !(await isFree(file)))) return found;
  }
  return undefined;
}

async function isFree({ directory, file }: PreviousFile): Promise<boolean> {
  const opened = await directory.open(file, 0, { overwrite: false });
  await opened.close();
  return opened.state === 'new';
}

function isSameFile(one: PreviousFile, other: PreviousFile): boolean {
  return one.directory === other.directory && one.file === other.file;
}

function isSame(one: MappedOutput, other: MappedOutput): boolean {
  return one.id.toHex() === other.id.toHex();
}

// Direct I/O needs no copy if bytes have the same offset within a page in memory as in the file.
const PAGE_BYTES = 4096;

class Succession {
  readonly #output: MappedOutput;
  readonly #previous: FoundPrevious | undefined;
  readonly #ports: TakeOverPorts;
  readonly #idleBuffers: ArrayBuffer[] = [];

  constructor(output: MappedOutput, previous: FoundPrevious | undefined, ports: TakeOverPorts) {
    this.#output = output;
    this.#previous = previous;
    this.#ports = ports;
  }

  async run(): Promise<Taken> {
    const { directory, sha256, download } = this.#ports;
    const { file, extents } = this.#output;
    const ports = { directory: successorsOf(directory), sha256, download };
    const successor = await Assembler.open(this.#output, false, ports);
    let digest: string | undefined;
    try {
      if (this.#previous !== undefined && !successor.isSealed) {
        await this.#fill(successor, this.#previous);
      }
      if (successor.isSealed || (await this.#isRight(successor))) digest = await successor.seal();
    } finally {
      await successor.close();
    }
    await directory.succeed(file);
    await this.#removePrevious();
    const taken = successor.storedExtents();
    const bytes = taken.reduce((sum, extent) => sum + (extents[extent]?.bytes ?? 0), 0);
    const from = this.#previous?.file ?? file;
    const isWhole = taken.length === extents.length;
    const reused = { file, from, extents: taken.length, bytes, isWhole };
    return digest === undefined ? reused : { ...reused, sha256: digest };
  }

  async #fill(successor: Assembler, previous: FoundPrevious): Promise<void> {
    const { progress, batchBytes = COMMIT_BYTES } = this.#ports;
    if (previous.isSealed) await this.#checkSpace(successor);
    const missing = previous.extents.filter(({ extent }) => !successor.hasExtent(extent));
    progress.begin(
      'copy',
      missing.reduce((sum, { bytes }) => sum + bytes, 0),
    );
    const file = await previous.directory.open(previous.file, 0, { overwrite: false });
    try {
      for (const batch of batchesFromEnd(missing, batchBytes)) {
        this.#checkDrain();
        await mapConcurrently(batch, EXTENTS_AT_A_TIME, (each) =>
          this.#copy(each, file, successor),
        );
        await successor.commit();
        // Of this last batch, the successor may have everything already.
        const first = batch.at(-1);
        if (!previous.isSealed && first !== undefined) await file.shorten(first.offset);
      }
    } finally {
      await file.close();
    }
  }

  async #copy(
    { extent, offset, bytes, digest }: PreviousExtent,
    from: OutputFile,
    successor: Assembler,
  ): Promise<void> {
    const buffer = this.#takeBuffer(PAGE_BYTES + bytes);
    const place = this.#output.extents[extent]?.offset ?? 0;
    const content = new Uint8Array(buffer, place % PAGE_BYTES, bytes);
    try {
      await from.read(offset, content);
    } catch (error) {
      // What cannot be read is recomputed.
      if (error instanceof FaultError) return;
      throw error;
    }
    // The verification of the output shows whether the bytes are right.
    await successor.write(extent, content, digest, { isUnverified: this.#previous?.isUnverified });
    this.#idleBuffers.push(buffer);
    this.#ports.progress.add(bytes);
  }

  #takeBuffer(bytes: number): ArrayBuffer {
    const idle = this.#idleBuffers.pop();
    if (idle !== undefined && idle.byteLength >= bytes) return idle;
    return this.#ports.memory?.(bytes) ?? new ArrayBuffer(bytes);
  }

  /** Verifies the successor of a finished file; false if blocks have to be recomputed. */
  async #isRight(successor: Assembler): Promise<boolean> {
    const { output } = successor;
    if (this.#previous?.isSealed !== true) return false;
    if (successor.storedExtents().length < output.extents.length) return false;
    const { progress, drain } = this.#ports;
    progress.begin('verify', output.layout.fileBytes);
    try {
      const lost = await successor.verify((bytes) => progress.add(bytes), drain);
      return lost.length === 0;
    } catch (error) {
      this.#checkDrain();
      throw error;
    }
  }

  /** An unfinished file with another name is empty now; a finished one is left to the user. */
  async #removePrevious(): Promise<void> {
    const previous = this.#previous;
    const own = { directory: this.#ports.directory, file: this.#output.file };
    if (previous === undefined || previous.isSealed || isSameFile(previous, own)) return;
    const opened = await previous.directory.open(previous.file, 0, { overwrite: true });
    await opened.close();
  }

  async #checkSpace({ allocatedBytes, output }: Assembler): Promise<void> {
    const needed = output.layout.fileBytes - allocatedBytes;
    const { directory } = this.#ports;
    checkFreeSpace(directory.path, needed, await directory.freeBytes());
  }

  #checkDrain(): void {
    if (!this.#ports.drain.aborted) return;
    throw new FaultError(runFaults.interrupted, { why: 'copying blocks of an earlier output' });
  }
}

function successorsOf(directory: OutputDirectory): OutputDirectory {
  return {
    ...directory,
    open: (file, bytes, options) => directory.open(file, bytes, { ...options, successor: true }),
  };
}

/** Batches of extents, the last ones first. */
function* batchesFromEnd(
  extents: readonly PreviousExtent[],
  bytesMax: number,
): Generator<readonly PreviousExtent[]> {
  let batch: PreviousExtent[] = [];
  let bytes = 0;
  for (const extent of extents.toReversed()) {
    if (batch.length > 0 && bytes + extent.bytes > bytesMax) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(extent);
    bytes += extent.bytes;
  }
  if (batch.length > 0) yield batch;
}
