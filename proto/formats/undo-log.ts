/**
 * What unfinished commands have stored while a graphics card worked for them (daemon/roles/gpu/).
 *
 *   <data>/undo/<id>      one UndoRecord for each command, until it has succeeded
 *   <data>/undo/counts    the MismatchCounts of this machine, after its first mismatch
 */

import * as z from 'zod';

export const UNDO_FOLDER = 'undo';
export const COUNTS_FILE = 'counts';
export const UNDO_VERSION = 1;

const count = z.int().nonnegative();

const undoEntry = z.discriminatedUnion('kind', [
  /** A folder of `measurements`, a file of `matrices`, or a folder of `assignments`. */
  z.object({ kind: z.enum(['measurement', 'cached', 'assignment']), id: z.string() }),
  /** A file with a journal. Its length and the start of that journal tell it from a later file of the same name. */
  z.object({
    kind: z.literal('output'),
    directory: z.string(),
    file: z.string(),
    bytes: count,
    journal: z.string(),
  }),
  /** A small file. Without a digest it is one of quantd's own records. */
  z.object({
    kind: z.literal('file'),
    directory: z.string(),
    file: z.string(),
    sha256: z.string().optional(),
  }),
  /** An output that another machine writes. */
  z.object({
    kind: z.literal('remote'),
    peer: z.string(),
    release: z.string(),
    file: z.string(),
    id: z.string(),
  }),
]);

export const undoRecord = z.object({
  v: z.literal(UNDO_VERSION),
  entries: z.array(undoEntry),
  /** For each machine whose card may have taken part: its number of mismatches at that time. */
  cards: z.record(z.string(), count),
  /** Set once one of them has miscomputed. A command that was not running keeps its finished files until it runs again. */
  mismatch: z.object({ why: z.string(), wasRunning: z.boolean() }).optional(),
  /** The folder of a release that the command has signed, which cannot be undone. */
  signed: z.string().optional(),
  /** `due`: files that `--overwrite` was about to replace are in the way again. */
  overwrite: z.enum(['allowed', 'due']).optional(),
});

export const mismatchCounts = z.object({
  v: z.literal(UNDO_VERSION),
  /** Of this machine's card. */
  own: count,
  /** How often this machine has discarded results, whichever card had made them. */
  generation: count,
});

export type UndoEntry = z.infer<typeof undoEntry>;
export type UndoEntryOf<Kind extends UndoEntry['kind']> = Extract<UndoEntry, { kind: Kind }>;
export type UndoRecord = z.infer<typeof undoRecord>;
export type MismatchCounts = z.infer<typeof mismatchCounts>;
