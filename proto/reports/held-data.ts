/**
 * What runs have left in a data directory, and what `quantd clean` deletes.
 *
 *   POST /v1/clean   CleanRequest ──▶ CleanReport      (in a dry run: what would be deleted)
 */

import * as z from 'zod';

/** In a folder of finished Gram matrices: their index, and the marker of `--keep-moments`. */
export const GRAM_INDEX = 'index';
export const GRAM_KEPT = 'kept';

export interface HeldItem {
  /**
   * `source`: downloaded from a hub. `sums`: of an unfinished measurement. `matrix`: a finished one. `moments`:
   * what refining needs of one. `pieces`: weights and activations for runs of other machines. `output`: an
   * output of such a run. `unfinished`: an output of this machine's own run, in the user's folder.
   */
  readonly kind: 'source' | 'sums' | 'matrix' | 'moments' | 'pieces' | 'output' | 'unfinished';
  /** Its name, for the user. */
  readonly name: string;
  readonly path: string;
  readonly bytes: number;
  /** Seconds since the last change. */
  readonly idleSeconds: number;
  /**
   * `in-use`: a current run uses it. `abandoned`: its run was interrupted, and would continue
   * with it. `kept`: it saves later runs time. `finished`: an output without another copy.
   */
  readonly state: 'in-use' | 'abandoned' | 'kept' | 'finished';
  /** Set for the source of a finished run, which expires by itself. */
  readonly isCached?: true;
}

/** Outputs of this machine's runs that another machine has. */
export interface PlacedElsewhere {
  readonly machine: string;
  /** Their directory here; empty if it was not recorded. */
  readonly directory: string;
  readonly outputs: number;
}

/** What a clean has done on another member, or would do there. */
export interface CleanedMachine {
  readonly name: string;
  readonly freedBytes: number;
  readonly staysBytes: number;
  /** Why the member could not be cleaned. */
  readonly why?: string;
}

export interface CleanReport {
  /** The other members, if the request is for the cluster. */
  readonly machines?: readonly CleanedMachine[];
  readonly freed: readonly HeldItem[];
  readonly stays: readonly HeldItem[];
  readonly elsewhere: readonly PlacedElsewhere[];
  /** The unfinished runs that the items of the kind `sums` may belong to. */
  readonly runs?: readonly {
    readonly run: number;
    readonly kind: string;
    readonly source: string;
  }[];
}

export const cleanRequest = z.strictObject({
  /** Whether to list only. */
  dryRun: z.boolean().default(false),
  /** Whether to delete kept items too. */
  all: z.boolean().default(false),
  /** Items that were used more recently stay. */
  olderThanSeconds: z.number().int().min(0).default(0),
  /** Whether to delete what is stored for runs of other machines, after leaving their cluster. */
  forOthers: z.boolean().default(false),
  /** Whether a coordinator also cleans the data directories of the other members. */
  cluster: z.boolean().default(false),
});
export type CleanRequest = z.infer<typeof cleanRequest>;

export function bytesHeld(items: readonly HeldItem[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}
