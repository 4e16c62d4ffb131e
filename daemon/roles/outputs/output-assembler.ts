/**
 * Defines the coordinator's view of one output, whichever machine writes it.
 *
 *   extents ──▶ place ──▶ stored ──▶ verify ──▶ seal ──▶ SHA-256
 *
 * For this machine's disk it is assembler.ts, for another's remote-assembler.ts.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import type { OutputExtentIndex, OutputExtents } from '../../core/plan/extent-list.ts';

/** A part of a file, by its offset. */
export interface FilePlace {
  readonly offset: number;
  readonly bytes: number;
}

/** What an assembler needs to know of an output. */
export interface AssembledOutput extends Omit<MappedOutput, 'extents'> {
  /** In ascending order of offset. */
  readonly extents: OutputExtents<FilePlace>;
}

/** An extent on its way into an output. */
export interface MadeBlocks {
  readonly unit: string;
  /** SHA-256 of its bytes. */
  readonly digest: Uint8Array;
  /** The machine that has the bytes, until it is notified that they are stored. */
  readonly from: PeerId;
  /** The bytes, if they are in this machine's memory; they stay there until `place` settles. */
  readonly content: Uint8Array | undefined;
  /** Their checksum, if this process has made them. */
  readonly sum?: Uint8Array;
}

/** The download that a run uses before it is verified (proof/quarantine.ts). */
export interface Download {
  /** 64 hex digits. */
  readonly id: string;
  /** Whether the blocks that are made now may come from unverified bytes. */
  isHeld?(): boolean;
}

/** Unsolicited events of an output. */
export interface AssemblyEvents {
  readonly stored: (extents: readonly OutputExtentIndex[]) => void;
  /** Extents are lost: their machine died before they were durable. */
  readonly lost: (extents: readonly OutputExtentIndex[]) => void;
  /** Another assembler has replaced this one. */
  readonly moved: () => void;
  /** The output cannot continue. */
  readonly failed: (error: unknown) => void;
}

export interface OutputAssembler {
  readonly output: AssembledOutput;
  /** Whether this machine writes the output: then it needs an extent's bytes before it places it. */
  readonly isLocal: boolean;
  /** The machine that writes the output, if that is another. */
  readonly peer: PeerId | undefined;
  readonly isSealed: boolean;
  /** Whether some blocks may depend on a download that has not been verified yet. */
  readonly isUnverified?: boolean;
  /** Written bytes that wait for a `commit`; 0 if the other machine commits by itself. */
  readonly bytesPending: number;
  /** Whether the extent is durable. */
  hasExtent(extent: OutputExtentIndex): boolean;
  /** Whether the extent is durable, or will be with the next commit. */
  holds(extent: OutputExtentIndex): boolean;
  /** Indexes of the extents that are durable. */
  storedExtents(): OutputExtentIndex[];
  /** These extents have to be recomputed; until then their old bytes do not count. */
  forget(extents: readonly OutputExtentIndex[]): void;
  /** Records that these extents are wrong, in case this run ends before recomputing them. */
  invalidate?(extents: readonly OutputExtentIndex[]): Promise<void>;
  /** Called when a machine is caught miscomputing: if this run does not finish the output, the next makes all of it again. */
  distrust?(): Promise<void>;
  /** Records that all bytes that its blocks were made from have matched the hub's digests. */
  markVerified?(): Promise<void>;
  /** Starts to report events. */
  follow?(events: AssemblyEvents): void;
  /** @returns whether the output has the extent now; false if its bytes could not be fetched */
  place(extent: OutputExtentIndex, made: MadeBlocks, signal: AbortSignal): Promise<boolean>;
  /** Makes the written extents durable, and returns them. */
  commit(): Promise<OutputExtentIndex[]>;
  /**
   * Verifies the durable part up to its first gap, so that `verify` has less to do. The result of
   * `verify` stays the same.
   */
  readAhead?(signal: AbortSignal): Promise<void>;
  /** How far that has got. */
  readonly bytesReadAhead?: number;
  /**
   * Reads the whole file back. Returns the extents whose bytes do not match their digest.
   * @param onBytes called with the number of bytes that were read since the last call
   */
  verify(onBytes: (bytes: number) => void, signal: AbortSignal): Promise<OutputExtentIndex[]>;
  /** As `verify`, for some extents of an unfinished file. */
  verifyExtents?(
    extents: readonly OutputExtentIndex[],
    signal: AbortSignal,
  ): Promise<OutputExtentIndex[]>;
  /** Gives the file its name; returns its SHA-256. */
  seal(): Promise<string>;
  /** The user stops the run: it fails at once if the output's machine is offline. */
  drain?(): void;
}

/** Whether all its extents are durable. */
export function isWhole(assembler: OutputAssembler): boolean {
  return assembler.storedExtents().length === assembler.output.extents.length;
}

/** The bytes of its extents that are durable. */
export function storedBytes(assembler: OutputAssembler | undefined): number {
  if (assembler === undefined) return 0;
  const { extents } = assembler.output;
  return assembler.storedExtents().reduce((sum, extent) => sum + (extents[extent]?.bytes ?? 0), 0);
}
