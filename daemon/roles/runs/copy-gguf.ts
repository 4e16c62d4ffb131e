/**
 * Writes GGUFs whose tensors are copied unchanged from SOURCE.
 *
 *   CopiedFile[] + Source ──▶ <file>.part + journal ──▶ re-read against the digests ──▶ <file>
 *
 * assembler.ts writes the outputs. A restart resumes from what an earlier run has written, but the ids do not
 * cover the source's content: so each extent is compared with the source before it counts.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { COPY_BYTES_MAX, type CopiedFile } from '../../core/gguf/copy-plan.ts';
import { rewriteFaults } from '../../core/gguf/rewrite-faults.ts';
import { digestFields, type Sha256 } from '../../core/ids/unit-id.ts';
import { readExtentJournal } from '../../core/plan/extent-journal.ts';
import {
  type OutputExtentIndex,
  type OutputExtents,
  outputExtents,
} from '../../core/plan/extent-list.ts';
import { totalBytes } from '../../core/run/byte-ranges.ts';
import type { Clock, Kernels, OutputDirectory, OutputFile, Source } from '../../ports/index.ts';
import { Assembler, COMMIT_BYTES } from '../outputs/assembler.ts';
import type { AssembledOutput } from '../outputs/output-assembler.ts';
import { outputFaults } from '../shared/faults.ts';
import { checkFreeSpace } from '../shared/free-space.ts';
import { Progress } from '../shared/progress.ts';

export interface CopyPorts {
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly clock: Clock;
  readonly sha256: Sha256;
}

interface Copy {
  readonly source: Source;
  readonly files: readonly CopiedFile[];
  /** The directory of the outputs. */
  readonly directory: string;
  readonly overwrite: boolean;
  /** The one output replaces the source; otherwise no output may. */
  readonly inPlace: boolean;
  /** A digest of inputs that affect the tensors, but are not named in the header. */
  readonly inputsId?: string | undefined;
}

// While one piece is written, others are read and hashed: four buffers keep disk and threads busy.
const LANES = 4;
// A disk that has lost the same bytes twice will lose them again.
const ATTEMPTS_MAX = 3;

/** The size of the outputs, and of what this run has written. */
export interface CopyOutcome {
  readonly sourceBytes: number;
  readonly extentsWritten: number;
}

/**
 * Writes the files; each gets its name after it has been read back.
 * @throws FaultError or the reason of `drain`; the same request resumes unfinished files
 */
export async function copyGguf(
  copy: Copy,
  ports: CopyPorts,
  report: Report,
  drain: AbortSignal,
): Promise<CopyOutcome> {
  await checkPlaces(copy);
  const directory = await ports.openOutputs(copy.directory);
  try {
    return await copyInto(directory, copy, ports, report, drain);
  } finally {
    await directory.close();
  }
}

/** Like `copyGguf`, for a caller that holds the directory's lock and has checked that no output is an input. */
export function copyInto(
  directory: OutputDirectory,
  copy: Copy,
  ports: CopyPorts,
  report: Report,
  drain: AbortSignal,
): Promise<CopyOutcome> {
  return new Copying(copy, directory, ports, report, drain).run();
}

/** The id in a file's journal. It does not cover the tensors, which are compared as they are copied. */
export function copyId(
  sha256: Sha256,
  { layout }: Pick<AssembledOutput, 'layout'>,
  inputsId?: string,
): Uint8Array {
  const inputs = inputsId === undefined ? [] : [inputsId];
  return digestFields(sha256, ['copy', layout.header, layout.fileBytes, ...inputs]);
}

/** Neither an output nor its unfinished file may be the source itself. */
async function checkPlaces({ source, files, directory, inPlace }: Copy): Promise<void> {
  for (const { file } of files) {
    const path = `${directory}/${file}`;
    for (const place of inPlace ? [`${path}.part`] : [path, `${path}.part`]) {
      if ((await source.isAt?.(place)) === true) {
        throw new FaultError(rewriteFaults.ownSource, { file: place });
      }
    }
  }
}

class Copying {
  readonly #copy: Copy;
  readonly #directory: OutputDirectory;
  readonly #ports: CopyPorts;
  readonly #report: Report;
  readonly #drain: AbortSignal;
  readonly #progress: Progress;
  /** One for each lane, used for all files. */
  readonly #buffers: readonly Uint8Array[];
  #extentsWritten = 0;

  constructor(
    copy: Copy,
    directory: OutputDirectory,
    ports: CopyPorts,
    report: Report,
    drain: AbortSignal,
  ) {
    this.#copy = copy;
    this.#directory = directory;
    this.#ports = ports;
    this.#report = report;
    this.#drain = drain;
    this.#progress = new Progress(ports.clock, report);
    const largest = copy.files.reduce(
      (most, { extents }) => Math.max(most, totalBytes(extents)),
      0,
    );
    const bytes = Math.min(COPY_BYTES_MAX, largest);
    this.#buffers = Array.from({ length: LANES }, () => new Uint8Array(bytes));
  }

  async run(): Promise<CopyOutcome> {
    const { files } = this.#copy;
    const outputs = files.map((file) => ({
      ...file,
      extents: outputExtents(file.extents),
      id: copyId(this.#ports.sha256, file, this.#copy.inputsId),
    }));
    const replaced = await this.#examine(outputs);
    const sourceBytes = totalBytes(files.flatMap(({ extents }) => extents));
    this.#progress.begin('copy', sourceBytes);
    // One at a time: there may be many parts, but few files can be open.
    for (const [index, output] of outputs.entries()) {
      const assembler = await this.#open(output, replaced[index] === true);
      await this.#copyExtents(assembler, output, [...output.extents.keys()]).finally(() =>
        assembler.close(),
      );
    }
    this.#progress.begin(
      'verify',
      outputs.reduce((bytes, { layout }) => bytes + layout.fileBytes, 0),
    );
    for (const output of outputs) await this.#finish(output);
    return { sourceBytes, extentsWritten: this.#extentsWritten };
  }

  /**
   * Refuses files in the way and too little space, before anything is written. Returns for each output whether
   * an existing file has to be removed.
   */
  async #examine(outputs: readonly CopyOutput[]): Promise<boolean[]> {
    const found: Found[] = [];
    for (const output of outputs) {
      const { file, layout } = output;
      const there = await this.#directory.open(file, layout.fileBytes, { overwrite: false });
      try {
        found.push(await this.#found(output, there));
      } finally {
        await there.close();
      }
    }
    const needed = found.reduce((bytes, { bytesNeeded }) => bytes + bytesNeeded, 0);
    checkFreeSpace(this.#copy.directory, needed, await this.#directory.freeBytes());
    return found.map(({ hasToGo }) => hasToGo);
  }

  async #found({ file, layout, id, extents }: CopyOutput, there: OutputFile): Promise<Found> {
    const { overwrite, inPlace } = this.#copy;
    const { state, allocatedBytes } = there;
    const isPartial = state === 'partial';
    const hasJournal = isPartial || state === 'sealed';
    const journal = hasJournal ? await there.readJournal() : new Uint8Array(0);
    const isOurs = readExtentJournal(this.#ports.sha256, journal, id, extents.length) !== undefined;
    // In place, only a complete file is replaced, never the unfinished one of another run.
    const mayGo = overwrite || (inPlace && !isPartial);
    if (!overwrite && there.foreignPart !== undefined)
      throw new FaultError(outputFaults.foreignFile, { file: there.foreignPart });
    if (!mayGo) checkFree(file, state, isOurs);
    if (!isOurs || (mayGo && !isPartial)) {
      return { hasToGo: true, bytesNeeded: layout.fileBytes };
    }
    const bytesNeeded = isPartial ? Math.max(0, layout.fileBytes - allocatedBytes) : 0;
    return { hasToGo: false, bytesNeeded };
  }

  #open(output: CopyOutput, overwrite: boolean): Promise<Assembler> {
    const { sha256 } = this.#ports;
    return Assembler.open(output, overwrite, { directory: this.#directory, sha256 });
  }

  /** Copies these extents, except those that the output has already. */
  async #copyExtents(
    assembler: Assembler,
    output: CopyOutput,
    extents: readonly OutputExtentIndex[],
  ): Promise<void> {
    const queue = extents.values();
    const failures: unknown[] = [];
    const lane = async (buffer: Uint8Array): Promise<void> => {
      for (const index of queue) {
        if (failures.length > 0 || this.#drain.aborted) return;
        await this.#copyExtent(assembler, output, index, buffer);
      }
    };
    // All lanes end before the file is closed, even if one has failed.
    await Promise.all(
      this.#buffers.map((buffer) => lane(buffer).catch((error: unknown) => failures.push(error))),
    );
    if (failures.length > 0) throw failures[0];
    await assembler.commit();
    this.#drain.throwIfAborted();
  }

  async #copyExtent(
    assembler: Assembler,
    { file: name, extents }: CopyOutput,
    index: OutputExtentIndex,
    buffer: Uint8Array,
  ): Promise<void> {
    const extent = extents[index];
    if (extent === undefined) throw new Error(`${name} has no extent ${index}`);
    const bytes = buffer.subarray(0, extent.bytes);
    await this.#copy.source.read(extent.file, extent.from, bytes);
    const digest = await this.#ports.kernels.sha256(bytes);
    const stored = assembler.heldDigest(index);
    const isThere = stored?.every((byte, at) => byte === digest[at]) === true;
    if (!isThere && assembler.isSealed) {
      const why = 'it was made from a different SOURCE';
      throw new FaultError(outputFaults.otherPlan, { file: name, byte: extent.offset, why });
    }
    if (!isThere) {
      await assembler.write(index, bytes, digest);
      this.#extentsWritten++;
      if (assembler.bytesPending >= COMMIT_BYTES) await assembler.commit();
    }
    this.#progress.add(extent.bytes);
  }

  /** Reads an output back, repairs what is wrong, and gives it its name. */
  async #finish(output: CopyOutput): Promise<void> {
    const assembler = await this.#open(output, false);
    try {
      for (let attempt = 1; ; attempt++) {
        const lost = await assembler.verify((bytes) => this.#progress.add(bytes), this.#drain);
        if (lost.length === 0) break;
        if (attempt === ATTEMPTS_MAX) {
          throw new FaultError(outputFaults.keepsFailing, { file: output.file });
        }
        await this.#copyExtents(assembler, output, lost);
      }
      await this.#copy.source.checkUnchanged();
      // Not every system can replace an open file.
      if (this.#copy.inPlace) await this.#copy.source.close();
      const sha256 = await assembler.seal();
      const path = `${this.#copy.directory}/${output.file}`;
      const { tensors, fileBytes: bytes } = output.layout;
      this.#report({ type: 'copied', path, sha256, tensors: tensors.length, bytes });
    } finally {
      await assembler.close();
    }
  }
}

/** An existing file at the path of an output. */
interface Found {
  readonly hasToGo: boolean;
  readonly bytesNeeded: number;
}

interface CopyOutput extends Omit<CopiedFile, 'extents'>, Pick<AssembledOutput, 'id'> {
  readonly extents: OutputExtents<CopiedFile['extents'][number]>;
}

function checkFree(file: string, state: string, isOurs: boolean): void {
  if (state === 'foreign') throw new FaultError(outputFaults.foreignFile, { file });
  if (state !== 'new' && !isOurs) throw new FaultError(outputFaults.otherPlan, { file });
}
