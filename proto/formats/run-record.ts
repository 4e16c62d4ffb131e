/**
 * The record of a run on disk, which survives restarts of the daemon and the machine.
 *
 *   <data>/runs/12.json      one RunRecord, replaced as a whole with each change
 *   <data>/runs/12.ndjson    its events, once it has ended
 *   <data>/runs/last         the highest number of any run
 *   <data>/runs/reserve      takes the space in which a failure is recorded once the disk is full
 *
 * The daemon writes them. Commands read them too, so that `quantd runs` needs no daemon.
 */

import type { StageName } from '../events/events.ts';
import type { FaultMessage } from '../fault.ts';
import type { RunRequest } from '../requests/requests.ts';

/** In the data directory. */
export const RUNS_FOLDER = 'runs';
export const LAST_RUN_FILE = 'last';
export const RESERVE_FILE = 'reserve';

/** Raise it when a field changes, also one of the request. upgrade-run-record.ts reads the earlier versions. */
export const RECORD_VERSION = 8;

/** Dry runs are numbered apart, so that the user's runs have consecutive numbers. */
export const DRY_RUNS_FROM = 1_000_000_000;

/**
 * The next daemon continues a run that waits, runs or is paused. A run that its user has stopped continues
 * when the user types the same command again, or `quantd retry`.
 */
export type RunState = 'waits' | 'runs' | 'paused' | 'stopped' | 'done' | 'failed';

export interface RunRecord {
  readonly v: typeof RECORD_VERSION;
  /** Never used again in the same data directory. */
  readonly run: number;
  readonly state: RunState;
  readonly request: RunRequest;
  /** Whether it runs in parallel with others, without waiting. */
  readonly isBeside: boolean;
  /** Whether an idle machine may take the whole run, and the machines that have it. */
  readonly isSpread?: boolean | undefined;
  readonly machines?: readonly string[] | undefined;
  /** Why the run waits, if that is because machines are paused. */
  readonly waitsFor?: string | undefined;
  /** The command to call when the run ends. */
  readonly notify?: NotifyCommand;
  /** The arguments that the user typed; absent for a run of the library. */
  readonly typed?: TypedCommand | undefined;
  /** Whether the run has replaced outputs of others: then the files there are its own. */
  readonly hasReplaced?: boolean;
  /** Of a release: its folder, and its last commit by this run. Absent before version 8. */
  readonly folder?: string | undefined;
  readonly published?: Publication | undefined;
  /** ISO 8601: the time of the request, of the last start, and of the end. */
  readonly asked: string;
  readonly began?: string;
  readonly ended?: string;
  /** Seconds of running before the last start. */
  readonly secondsBefore: number;
  /** The progress when the record was written. */
  readonly progress?: RunProgress;
  /** Why the run has failed, stopped or paused. */
  readonly fault?: FaultMessage;
  /** How often in a row the daemon was killed during this run. */
  readonly crashes: number;
}

/** A command for the shell, and the folder in which the user typed it. */
export interface NotifyCommand {
  readonly command: string;
  readonly directory: string;
}

export interface TypedCommand {
  readonly args: readonly string[];
  readonly directory: string;
}

export interface Publication {
  /** `org/name`. */
  readonly repository: string;
  /** Unknown for runs before 0.10.0. */
  readonly private?: boolean;
  readonly commit: string;
  readonly url: string;
}

export interface RunProgress {
  readonly stage: StageName;
  readonly bytesDone: number;
  readonly bytesTotal: number;
  readonly secondsLeft?: number;
}

export const hasEnded = ({ state }: Pick<RunRecord, 'state'>): boolean =>
  state === 'done' || state === 'failed';

/** Whether the run is active, or continues by itself. Only such a record has a token. */
export const isOpen = ({ state }: Pick<RunRecord, 'state'>): boolean =>
  !hasEnded({ state }) && state !== 'stopped';

/** The address of a proxy may hold a password. Certificates matter only while the run connects. */
export function withoutSecrets(request: RunRequest): RunRequest {
  if (!('hub' in request) || request.hub === undefined) return request;
  const { token, login, proxy, certificates, ...hub } = request.hub;
  return { ...request, hub };
}

/** The request of a run that has replaced the outputs of others, so that the files there are its own. */
export function afterReplacing(request: RunRequest): RunRequest {
  // To an update, `overwrite` is the permission to follow new weights, which it needs until its end.
  if (request.kind === 'update' || !('overwrite' in request)) return request;
  return { ...request, overwrite: false };
}

export const recordFileName = (run: number): string => `${run}.json`;
export const historyFileName = (run: number): string => `${run}.ndjson`;

/** The numbers of the records in a folder, ascending. */
export function recordNumbers(names: readonly string[]): number[] {
  return names
    .flatMap((name) => /^([1-9]\d{0,14})\.json$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((one, other) => one - other);
}

/** Runs that keep a machine busy for hours: they are queued, so that each has the whole machine. */
const QUEUED_KINDS: ReadonlySet<RunRequest['kind']> = new Set([
  ...([
    'quantize',
    'release',
    'update',
    'convert',
    'imatrix',
    'score',
    'tune',
    'reproduce',
  ] as const),
]);

export function isQueued(request: RunRequest): boolean {
  return QUEUED_KINDS.has(request.kind) && !isTrial(request);
}

/** Whether a run waits for others of this kind. */
export function takesTurns({ request, isBeside }: RunRecord): boolean {
  return isQueued(request) && !isBeside;
}

/** Whether `other` comes before the run. */
export function isAhead(other: RunRecord, { run, isSpread }: RunRecord): boolean {
  // Spread runs wait for a machine, not for each other.
  if (!takesTurns(other) || (isSpread && other.isSpread)) return false;
  return other.state === 'runs' || (other.state === 'waits' && other.run < run);
}

/** Whether `quantd retry` can resume the run: it has not finished, and no later run has repeated its command. */
export function mayRetry(record: RunRecord, all: readonly RunRecord[]): boolean {
  if (!['paused', 'stopped', 'failed'].includes(record.state)) return false;
  // A user repeats a command with `--overwrite` or `--yes`, and `verify` draws a seed each time.
  const ignored = { hub: undefined, overwrite: undefined, confirmed: undefined, seed: undefined };
  const encode = ({ request }: RunRecord): string => JSON.stringify({ ...request, ...ignored });
  const own = encode(record);
  return !all.some((later) => later.run > record.run && encode(later) === own);
}

/** Whether a later run has made the same files in another folder. */
export function isDoneElsewhere(record: RunRecord, all: readonly RunRecord[]): boolean {
  const withoutOut = (one: RunRecord): RunRecord =>
    one.request.kind === 'quantize' ? { ...one, request: { ...one.request, out: '' } } : one;
  const done = all.filter(({ state, request }) => state === 'done' && !isTrial(request));
  return !mayRetry(withoutOut(record), done.map(withoutOut));
}

/** Whether the run writes nothing, so that nobody needs to continue it. */
export function isTrial(request: RunRequest): boolean {
  return 'dryRun' in request && request.dryRun === true;
}

/** Whether it is a dry run that a command makes unasked, before its real run. */
export function isCheck(request: RunRequest): boolean {
  return isTrial(request) && 'isStrict' in request && request.isStrict === true;
}

/** Whether the run sends a release to a hub, if it gets that far. */
export function isUpload(request: RunRequest): boolean {
  return request.kind === 'publish' || ('publish' in request && request.publish !== undefined);
}

/** The source of a run, as the user named it. */
export function placeOf(request: RunRequest): string {
  if (request.kind === 'verify' || request.kind === 'reproduce' || request.kind === 'update')
    return request.release;
  return request.kind === 'publish' ? request.folder : request.source;
}
