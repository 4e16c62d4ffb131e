/**
 * Reads every sealed output once, for the SHA-256 of each tensor.
 *
 *   outputs ──▶ pieces ──▶ OutputFile.hash ──▶ LockedOutput[]   (proto/formats/lockfile.ts)
 *
 * An output on another machine is read through the network and not stored: the signer has seen all
 * bytes that it signs.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedOutput } from '../../../proto/formats/lockfile.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { makeFaults } from '../../core/release/make-faults.ts';
import { type Piece, piecesOf } from '../../core/release/verify/pieces.ts';
import type { OutputDirectory, RunningDigest } from '../../ports/index.ts';
import { assemblyFaults } from '../outputs/assembly-faults.ts';
import type { Progress } from '../shared/progress.ts';
import { hashPieces } from './hash-pieces.ts';
import type { RemoteFile } from './remote-outputs.ts';

interface DigestRequest {
  readonly outputs: readonly OutputPlan[];
  /** By file: the SHA-256 with which each output was sealed. */
  readonly sealed: ReadonlyMap<string, string>;
  readonly directory: OutputDirectory;
  /** Outputs that are on other machines. */
  readonly left: readonly RemoteFile[];
  readonly startDigest: () => RunningDigest;
  readonly progress: Progress;
  readonly signal: AbortSignal;
}

interface Digested {
  readonly sha256: string;
  /** The SHA-256 of each piece. */
  readonly digests: readonly string[];
}

// Hashed at a time on the main thread, in a few milliseconds.
const STEP_BYTES: number = 4 * 1024 * 1024;

/**
 * Reads the outputs in parallel.
 * @throws FaultError changed or leftOther if a file is not the sealed one; remoteOutputOffline
 */
export async function digestTensors(request: DigestRequest): Promise<LockedOutput[]> {
  const { outputs, progress } = request;
  progress.begin(
    'digest',
    outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
  );
  return await Promise.all(outputs.map((output) => digestOutput(output, request)));
}

async function digestOutput(output: OutputPlan, request: DigestRequest): Promise<LockedOutput> {
  const { file, ftype, layout, bitsPerWeight, types } = output;
  const pieces = [...piecesOf(layout, layout.dataStart)];
  const left = request.left.find((each) => each.output.file === file);
  const { sha256, digests } =
    left === undefined
      ? await digestHere(output, pieces, request)
      : await digestStream(left.reader, pieces, request);
  if (sha256 !== (request.sealed.get(file) ?? sha256)) {
    const { machine: why } = left?.output ?? {};
    if (why !== undefined) throw new FaultError(assemblyFaults.leftOther, { file, why });
    throw new FaultError(makeFaults.changed, { file });
  }
  const tensors = pieces.flatMap(({ tensor }, index): LockedOutput['tensors'] =>
    tensor === undefined ? [] : [[tensor, types.get(tensor) ?? ftype.type, digests[index] ?? '']],
  );
  const header = digests[0] ?? '';
  const bytes = layout.fileBytes;
  return { file, bytes, sha256, ftype: ftype.name, bitsPerWeight, header, tensors };
}

async function digestHere(
  { file, layout }: OutputPlan,
  pieces: readonly Piece[],
  { directory, progress, signal }: DigestRequest,
): Promise<Digested> {
  const opened = await directory.open(file, layout.fileBytes, { overwrite: false });
  try {
    const digests: string[] = [];
    const digest = await hashPieces(opened, pieces, {
      onPieces: (_, found) => void digests.push(...found.map((bytes) => bytes.toHex())),
      onBytes: (more) => progress.add(more),
      signal,
    });
    return { sha256: digest.toHex(), digests };
  } finally {
    await opened.close();
  }
}

/** For a file that is read over a network, or joined from two. */
export async function digestStream(
  reader: Pick<RemoteFile['reader'], 'read'>,
  pieces: readonly Piece[],
  { startDigest, progress, signal }: Pick<DigestRequest, 'startDigest' | 'progress' | 'signal'>,
): Promise<Digested> {
  const whole = startDigest();
  const digests: string[] = [];
  for (const { offset, bytes } of pieces) {
    const own = startDigest();
    for (let at = 0; at < bytes; at += STEP_BYTES) {
      const into = new Uint8Array(Math.min(STEP_BYTES, bytes - at));
      await reader.read(offset + at, into, signal);
      own.update(into);
      whole.update(into);
      progress.add(into.length);
    }
    digests.push(own.digest().toHex());
  }
  return { sha256: whole.digest().toHex(), digests };
}
