/** What the local API and a release say about guests (untrusted machines). Read next: docs/cluster.md. */

import * as z from 'zod';
import { comparison } from '../formats/comparison.ts';
import type { GraphicsCard } from '../peer/peer-messages.ts';

/** The file of a release with a `comparison` on each line. */
export const GUESTS_FILE = 'guests.ndjson';

const count = z.number().int().min(0);

/** The coordinator's file about its guests, by invite. */
export const guestLedgerFile = z.record(
  z.string(),
  z.strictObject({
    /** By peer id: the results that it has signed, and how many of those another has confirmed. */
    machines: z.record(
      z.string(),
      z.strictObject({ name: z.string(), done: count, confirmed: count }),
    ),
    out: z.strictObject({ why: z.string(), evidence: comparison.optional() }).optional(),
  }),
);

export type Signed = Comparison['first'];
export type Comparison = z.infer<typeof comparison>;
export type GuestLedgerFile = z.infer<typeof guestLedgerFile>;

export type GuestActivity = 'working' | 'paused' | 'not agreed';

export interface GuestView {
  readonly peer: string;
  readonly name: string;
  readonly fingerprint: string;
  readonly state: 'connected' | 'away' | 'left' | 'out';
  /** Those that it lends, while it is connected. */
  readonly cards?: readonly GraphicsCard[] | undefined;
  /** Only while it is paused, or a run has work for it. */
  readonly activity?: GuestActivity;
  /** Why it is paused. */
  readonly pause?: string | undefined;
  /** Results that it has signed; of those the confirmed ones, and those that wait for a cross-check. */
  readonly done: number;
  readonly confirmed: number;
  readonly waiting: number;
}

/** The guests that came with one invite. */
export interface GuestsView {
  readonly invite: string;
  readonly label?: string | undefined;
  readonly machines: readonly GuestView[];
  /** Why they were banned. */
  readonly out?: GuestLedgerFile[string]['out'];
}

/** A model that the coordinator asks a guest to help with. */
export interface AskedView {
  readonly hubUrl: string;
  readonly repository: string;
  readonly commit: string;
  /** The most that it downloads from the hub before it asks again. */
  readonly bytes: number;
}

/** A guest's own state. */
export interface VisitView {
  /** What waits for its user's agreement. */
  readonly asked: readonly AskedView[];
}
