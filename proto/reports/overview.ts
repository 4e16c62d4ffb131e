/**
 * The state that the dashboard, `quantd status` and its JSON show. docs/dashboard.md explains it.
 *
 *   GET  /v1/overview          Overview
 *   POST /v1/page              PageRequest ──▶ PageAddress: the daemon serves the page from now on
 *   POST /v1/page/environment  PageEnvironment, for the commands that the page runs
 *   GET  /v1/results           RunResult[] (../page/answers.ts)
 *   GET  /v1/failures          ListedRun[]: all failed runs that can be resumed, the newest first
 *   GET  /v1/computer          Computer (computer.ts)
 *   POST /v1/runs/N/continue   HubAccess: resumes a run as its command would, under the same number
 *
 * Workers get a part of it from their coordinator; that part is a schema, which checks it.
 */

import * as z from 'zod';
import type { ClusterView, InviteView } from './cluster.ts';
import type { RunLine } from './run-lines.ts';

export const OVERVIEW_TEXT_MAX = 2048;
export const MAP_ROWS_MAX = 256;
export const MAP_LAYERS_MAX = 1024;

const text = z.string().max(OVERVIEW_TEXT_MAX);
const amount = z.number().min(0);

/** Bytes; what is not known is absent. */
const space = z.object({
  offered: amount.optional(),
  used: amount.optional(),
  needed: amount.optional(),
});

/** As GraphicsCard in peer.proto. */
const card = z.object({
  index: amount,
  name: text,
  memoryBytes: amount,
  multiplicationsPerSecond: amount,
  refinedBytesPerSecond: amount,
  runsLayers: z.boolean(),
  refines: z.boolean(),
  isOff: z.boolean(),
  why: text.optional(),
});

const machineLine = z.object({
  name: text,
  fingerprint: text,
  state: z.enum(['works', 'waits', 'idle', 'away', 'asks', 'guest']),
  /** What it does, or why it does nothing. */
  why: text,
  /** ISO 8601: since when that is so. */
  since: z.iso.datetime(),
  /** Whether it leaves the cluster after its tasks. */
  isLeaving: z.boolean(),
  /** Set while it takes no work, because somebody has asked for that or a limit says so. */
  isPaused: z.literal(true).optional(),
  /** Whether this machine's owner can let it in now. */
  mayApprove: z.boolean(),
  memory: space,
  disk: space,
  /** Absent if it has none. */
  cards: z.array(card).max(64).readonly().optional(),
});

const outputLine = z.object({
  file: text,
  bytes: amount,
  /** Bytes that are durable. */
  bytesDone: amount,
  /** `sealed`: it was read back and verified, and has its name. `given`: the run only scores it. */
  state: z.enum(['grows', 'verifying', 'sealed', 'unfinished', 'given']),
  /** The smallest usual memory in which llama.cpp runs it. */
  fitsGb: amount.optional(),
  /** Set if another machine writes it. */
  machine: text.optional(),
  score: z.object({ kld: z.number(), sameTop: amount }).optional(),
});

/**
 * A row for each kind of tensor, with a character for each layer: `.` there is none, `o` it waits, `w` it is
 * started, `#` it is done. A tensor outside of layers has a row with one character.
 */
const mapRow = z.object({
  name: text,
  cells: z
    .string()
    .max(MAP_LAYERS_MAX)
    .regex(/^[.ow#]*$/),
});

const runView = z.object({
  run: amount,
  kind: text,
  model: text,
  state: z.enum(['waits', 'runs', 'paused', 'stopped', 'done', 'failed', 'cut off']),
  /** What it waits for, or why it does not continue. */
  why: text.nullable(),
  /** ISO 8601: when it reached this state. */
  since: z.iso.datetime(),
  /** How long it has run. */
  seconds: amount,
  /** null before the first one, and between two. */
  stage: text.nullable(),
  /** Of the stage: bytes, or steps while it measures and scores. */
  left: amount,
  total: amount,
  /** For the whole run; null if it is unknown. */
  secondsLeft: amount.nullable(),
  /** The bottleneck. With `stuck` the run waits for a worker, with `hub` for the hub, and with `pause` for a paused machine. */
  limit: z
    .object({
      kind: z.enum(['processor', 'disk', 'network', 'machine', 'stuck', 'hub', 'pause']),
      why: text,
    })
    .optional(),
  /** Seconds of the stage, with its bytes or steps a second then. */
  speeds: z.array(z.tuple([amount, amount])).max(256),
  tensors: z.array(mapRow).max(MAP_ROWS_MAX),
  outputs: z.array(outputLine).max(4096),
  /** `below` of the experts have seen fewer than `floor` tokens. */
  coverage: z.object({ experts: amount, below: amount, floor: amount, least: amount }).optional(),
  notices: z.array(text).max(16),
  /** The file that a finished run recommends, and the llama.cpp command for it. Workers do not get it. */
  result: z
    .object({
      path: text,
      run: text,
      /** The share of the plain type's error that it does not have. */
      gain: z.object({ plain: text, share: z.number() }).optional(),
    })
    .optional(),
  fault: z.object({ code: text, what: text, why: text.optional(), hint: text }).optional(),
});

/** What a coordinator sends to its workers. */
export const sharedOverview = z.object({
  machines: z.array(machineLine).max(4096),
  /** The current run, else the last one. */
  run: runView.optional(),
});

export type MachineLine = z.infer<typeof machineLine>;
export type OutputLine = z.infer<typeof outputLine>;
export type MapRow = z.infer<typeof mapRow>;
export type RunView = z.infer<typeof runView>;
export type SharedOverview = z.infer<typeof sharedOverview>;

export interface ListedRun extends RunLine {
  readonly mayContinue: boolean;
}

/** What the data directory says about this machine's cluster. */
export type StoredMembership =
  | { readonly role: 'owner'; readonly hasMembers: boolean }
  | { readonly role: 'joined'; readonly coordinator: string | undefined };

export interface Overview extends SharedOverview {
  /** This machine. */
  readonly name: string;
  readonly fingerprint: string;
  readonly role: ClusterView['state'] | 'guest';
  /** The coordinator whose machines and run these are; absent if they are this machine's own. */
  readonly from?: string;
  /** Set if, despite `from`, the run is this machine's own, because it has ended after the coordinator's last. */
  readonly isOwnRun?: true | undefined;
  /** Set if this machine has a cluster, but its daemon was started without a connection to it. */
  readonly storedMembership?: StoredMembership | undefined;
  /** Why this machine does not compute its own queued runs, in words that follow "paused". */
  readonly ownPause?: string | undefined;
  /** Whether this machine can invite others, and they can connect. */
  readonly mayInvite: boolean;
  /** Its invites that can still be used. */
  readonly invites: readonly InviteView[];
  /** Why joining or a connection has failed. */
  readonly trouble?: RunView['fault'];
  /** The latest runs of this machine, the newest first. */
  readonly runs: readonly ListedRun[];
}

export const pageRequest = z.strictObject({ port: z.number().int().min(1).max(65_535).optional() });

export interface PageAddress {
  /** With the token. */
  readonly url: string;
  /** A single-use URL, for the arguments of a browser, which other users can read. */
  readonly once: string;
}
