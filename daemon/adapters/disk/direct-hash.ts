/**
 * Hashes consecutive pieces of a file with direct I/O, bypassing the page cache.
 *
 *   DirectFile.read, one step ahead ──▶ StepHasher ──▶ PieceDigests
 *
 * The event loop reads and the addon hashes, so that none of its threads waits for a disk.
 */

import type { PieceDigests } from '../../ports/index.ts';
import type { DirectFile } from './direct-file.ts';

/** The pieces to digest; see `OutputFile.hash`. */
interface WantedPieces {
  readonly pieces: readonly number[];
  readonly sums?: readonly boolean[];
  readonly chain?: Uint8Array | null;
}

export interface FilePieces extends WantedPieces {
  readonly path: string;
  readonly offset: number;
}

interface PiecesStep extends WantedPieces {
  readonly bytes: Uint8Array;
  /** From the last step, whose last piece may be unfinished. */
  readonly progress?: Uint8Array;
}

/** Extends the port, for use by adapters. */
export interface FileHasher extends Partial<StepHasher> {
  /** The addon's own threads read the file; rejects as node:fs would, with ENODATA if it ends early. */
  sha256Pieces(pieces: FilePieces, signal?: AbortSignal): Promise<PieceDigests>;
}

export interface StepHasher {
  /** Takes a few MiB at a time; the answer has the finished pieces. */
  sha256Step(step: PiecesStep): Promise<PieceDigests & { readonly progress: Uint8Array }>;
}

type StepFound = Awaited<ReturnType<StepHasher['sha256Step']>>;

/** @returns undefined if the file cannot be read directly; rejects with ENODATA if it ends early */
export async function hashDirect(
  file: DirectFile,
  offset: number,
  { pieces, sums, chain }: WantedPieces,
  { sha256Step }: StepHasher,
  signal: AbortSignal | undefined,
): Promise<PieceDigests | undefined> {
  const end = pieces.reduce((sum, bytes) => sum + bytes, offset);
  const results: Uint8Array[] = [];
  let found: StepFound | undefined;
  for await (const bytes of readSteps(file, offset, end)) {
    signal?.throwIfAborted();
    if (bytes === undefined) return undefined;
    const before = found === undefined ? { chain } : { progress: found.progress };
    // An unfinished piece continues in the next step.
    const open = { pieces: pieces.slice(results.length), sums: sums?.slice(results.length) };
    found = await sha256Step(present({ bytes, ...open, ...before }));
    results.push(...found.pieces);
  }
  return found && { pieces: results, digest: found.digest, chain: found.chain };
}

/** The bytes in order, reading ahead; at least one step, even if it is empty. */
async function* readSteps(
  file: DirectFile,
  offset: number,
  end: number,
): AsyncGenerator<Uint8Array | undefined> {
  const reader = file.reader();
  const read = (at: number): Promise<Uint8Array | undefined> => {
    const reading = reader.read(at, end);
    // The next step gets the error, or nobody needs it.
    reading.catch(() => undefined);
    return reading;
  };
  let reading = read(offset);
  try {
    for (let at = offset; ;) {
      const bytes = await reading;
      at += bytes?.length ?? 0;
      if (bytes?.length === 0 && at < end) throw endsEarly();
      if (bytes !== undefined && at < end) reading = read(at);
      yield bytes;
      if (bytes === undefined || at === end) return;
    }
  } finally {
    await reading.catch(() => undefined);
    reader.close();
  }
}

/** Leaves undefined fields out. */
function present(step: { [Key in keyof PiecesStep]: PiecesStep[Key] | undefined }): PiecesStep {
  const { bytes = new Uint8Array(0), pieces = [], sums, chain, progress } = step;
  return {
    bytes,
    pieces,
    ...(sums && { sums }),
    ...(chain !== undefined && { chain }),
    ...(progress && { progress }),
  };
}

function endsEarly(): Error {
  return Object.assign(new Error('the file ends early'), { code: 'ENODATA' });
}
