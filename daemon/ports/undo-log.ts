/**
 * The port through which a run reports what it stores, so that this can be discarded if a graphics card turns out to
 * miscompute. The ports for measurements, the cache and outputs do so themselves; these methods are for everything else.
 * Each must be awaited before the thing is stored, and rejects if the run has been discarded already.
 */

import type { OutputPlace, PeerId } from '../../proto/peer/peer-messages.ts';

export interface RemoteOutput extends OutputPlace {
  readonly peer: PeerId;
  /** In hex. */
  readonly id: string;
}

export interface UndoLog {
  /** Part of the ids under which other machines keep results, so that no discarded result is found there again. */
  readonly generation: readonly number[];
  /** Whether the card of any machine may have taken part in the command. */
  readonly hasCards: boolean;
  /** @param content by which the file is recognized; undefined for one of quantd's own records */
  noteFile(directory: string, file: string, content?: Uint8Array): Promise<void>;
  /** @param isComplete whether the machine has all its blocks, which may then be those of another command */
  noteRemote(output: RemoteOutput, isComplete: boolean): Promise<void>;
  /** The card of a guest counts only if no trusted machine has confirmed its result. */
  noteGuests(peers: readonly PeerId[]): Promise<void>;
  /** From now on, the files of this release may be uploaded or replace an earlier release, so they stay. */
  noteSigned(directory: string): Promise<void>;
  /** This output only gets a new header. Its tensors are older than the command, which could not make them again. */
  exempt(directory: string, file: string): void;
}

export interface UndoPorts {
  /** Absent for commands that compute nothing. */
  readonly undoLog?: UndoLog | undefined;
}
