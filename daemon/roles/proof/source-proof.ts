/**
 * Ensures that a plan uses only proven bytes, even when machines download their parts of a repository
 * themselves.
 *
 *   tasks, and the fragments that they have used ──▶ FileChains ──▶ closed, or a fault
 *
 * No output is sealed before every file has matched its digest. If this run has measured before, its
 * chains are closed already, and the pieces that are used now must match them.
 *
 * Read next: file-chains.ts, open-proof.ts.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import { type FilePiece, pieceKey, taskPieces } from '../../core/plan/file-segments.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { Source } from '../../ports/index.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { FileChains, type FileChainsParts } from './file-chains.ts';
import { fragmentSizes } from './origin-pieces.ts';
import { keepRight } from './proven-extents.ts';

interface SourceProofParts extends Omit<FileChainsParts, 'fileDigests'> {
  readonly plan: Plan;
}

export class SourceProof implements Pick<Source, 'read'> {
  readonly #plan: Plan;
  readonly chains: FileChains;
  /** Whether the stored extents were made from bytes that had been proven before. */
  readonly #isProven: boolean;
  readonly #pieceOf = new Map<string, FilePiece>();
  /** By peer and piece: the fragments that peers report, until their results are used. */
  readonly #claims = new Map<string, readonly Uint8Array[]>();

  /** @param chains of the plan's files, if a measurement has closed them */
  constructor(plan: Plan, chains: FileChains) {
    this.#plan = plan;
    this.chains = chains;
    this.#isProven = chains.isClosed;
    for (const index of plan.tasks.keys()) {
      for (const piece of taskPieces(plan, index)) {
        this.#pieceOf.set(placeOf(piece.file, piece), piece);
      }
    }
  }

  static begin({ plan, ...parts }: SourceProofParts): SourceProof {
    return new SourceProof(plan, new FileChains({ ...parts, fileDigests: plan.fileDigests }));
  }

  /** Reads a piece for a task of this machine. */
  async read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    const piece = this.#pieceOf.get(placeOf(file, { offset, bytes: into.length }));
    if (piece === undefined) throw new Error(`the plan reads no such piece of ${file}`);
    const fragments = await this.chains.provide(piece, into, signal);
    this.#claims.set(claimKey(LOCAL_PEER, piece), fragments);
  }

  /**
   * Notes the fragments of the pieces from which a peer has made a task.
   * @returns whether there is a fragment for each MiB of them
   */
  claim(peer: PeerId, tasks: readonly number[], fragments: readonly Uint8Array[]): boolean {
    const pieces = tasks.flatMap((task) => taskPieces(this.#plan, task));
    const counts = pieces.map(({ bytes }) => fragmentSizes(bytes).length);
    if (counts.reduce((sum, count) => sum + count, 0) !== fragments.length) return false;
    let at = 0;
    for (const [index, piece] of pieces.entries()) {
      const count = counts[index] ?? 0;
      this.#claims.set(claimKey(peer, piece), fragments.slice(at, at + count));
      at += count;
    }
    return true;
  }

  /**
   * Records the pieces of a task, before the peer's results go into outputs.
   * @throws FaultError if another machine has used other bytes
   */
  used(peer: PeerId, task: number): void {
    for (const piece of taskPieces(this.#plan, task)) {
      const fragments = this.#claims.get(claimKey(peer, piece));
      if (fragments === undefined)
        throw this.chains.open(piece.file, 'no machine reported which source bytes it used');
      this.chains.note(peer, piece, fragments);
    }
  }

  /** The extents of an output whose source bytes are recorded. */
  vouched(
    assembler: OutputAssembler,
    output: number,
    extents: readonly OutputExtentIndex[],
  ): readonly OutputExtentIndex[] {
    return keepRight(assembler, extents, (extent) => {
      const task = this.#plan.outputs[output]?.extents[extent]?.task;
      return task !== undefined && (this.#isProven || this.#isVouched(task));
    });
  }

  #isVouched(task: number): boolean {
    const { records } = this.chains;
    return taskPieces(this.#plan, task).every((piece) => records.get(piece) !== undefined);
  }
}

function placeOf(file: string, { offset, bytes }: Pick<FilePiece, 'offset' | 'bytes'>): string {
  return `${offset}/${bytes}/${file}`;
}

function claimKey(peer: PeerId, piece: FilePiece): string {
  return `${peer}/${pieceKey(piece)}`;
}
