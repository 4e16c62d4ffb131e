/**
 * The state of every run of a data directory.
 *
 *   records, runs of the daemon ──▶ linesOf ──▶ a RunLine each
 */

import type { FaultMessage } from '../fault.ts';
import { isAhead, placeOf, type RunProgress, type RunRecord } from '../formats/run-record.ts';
import type { Status } from '../reports/status.ts';
import type { RunRequest } from '../requests/requests.ts';

/** `cut off`: the daemon was killed, and the next one continues the run. */
type Standing = RunRecord['state'] | 'cut off';

export interface RunJob {
  readonly type: string | undefined;
  readonly isBest: boolean;
  readonly base: string | undefined;
  readonly allow: readonly string[];
  readonly context: number | undefined;
  readonly out: string;
}

export interface RunLine {
  readonly run: number;
  readonly state: Standing;
  readonly kind: RunRequest['kind'];
  readonly source: string;
  readonly types: readonly string[];
  /** Set if the command has `--best`. */
  readonly best?: true | undefined;
  /** The choices of a quantization, with which the dashboard fills its form again. */
  readonly job?: RunJob | undefined;
  /** The output file or directory, if the command names one. */
  readonly out: string | null;
  /** ISO 8601: when the run reached this state. */
  readonly since: string;
  /** How long it has run. */
  readonly seconds: number;
  readonly stage: string | null;
  /** Progress of the stage, 0 to 1; null before the first. */
  readonly share: number | null;
  readonly secondsLeft: number | null;
  /** What the run waits for, or why it has ended. */
  readonly why: string | null;
  readonly fault?: FaultMessage;
  /** Of a spread run: the machines that have it, or had it last. */
  readonly machines?: readonly string[] | undefined;
}

/** @param live the runs that the daemon executes now; undefined without a daemon */
export function linesOf(
  records: readonly RunRecord[],
  live: Status['runs'] | undefined,
  now: Date,
): RunLine[] {
  return records.map((record) => {
    const { run, request, fault } = record;
    const here = live?.find((one) => one.run === run);
    const state = record.state === 'runs' && here === undefined ? 'cut off' : record.state;
    return {
      run,
      state,
      kind: request.kind,
      source: placeOf(request),
      ...madeBy(request),
      since: sinceOf(record),
      seconds: secondsOf(record, state, now),
      ...progressOf(state, here?.bytesTotal || here?.stage === 'stopping' ? here : record.progress),
      why: whyOf(record, state, live === undefined ? undefined : records),
      fault,
      machines: state === 'waits' ? undefined : record.machines,
    };
  });
}

function madeBy(request: RunRequest): Pick<RunLine, 'types' | 'best' | 'out' | 'job'> {
  const types = 'types' in request ? request.types : 'type' in request ? [request.type] : [];
  const best = 'best' in request ? request.best : undefined;
  // An update of a folder has an `out` too, and does not use it.
  const out = 'out' in request && request.kind !== 'update' ? request.out : undefined;
  return { types, best, out: out ?? null, job: jobOf(request) };
}

function jobOf(request: RunRequest): RunJob | undefined {
  if (request.kind !== 'quantize') return undefined;
  const { types, best, base, allow = [], context, gpu, out } = request;
  const tokens = context ?? gpu?.context;
  return { type: types[0], isBest: best === true, base, allow, context: tokens, out };
}

function progressOf(
  state: Standing,
  progress: (Omit<RunProgress, 'stage'> & { readonly stage: string }) | undefined,
): Pick<RunLine, 'stage' | 'share' | 'secondsLeft'> {
  if (state === 'done') return { stage: null, share: 1, secondsLeft: null };
  if (progress === undefined) return { stage: null, share: null, secondsLeft: null };
  const { stage, bytesDone, bytesTotal, secondsLeft = null } = progress;
  const share = bytesTotal > 0 ? bytesDone / bytesTotal : 0;
  return { stage, share, secondsLeft: state === 'runs' ? secondsLeft : null };
}

function sinceOf({ state, asked, began, ended }: RunRecord): string {
  if (state === 'waits') return asked;
  return (state === 'runs' ? began : ended) ?? asked;
}

function secondsOf({ began, ended, secondsBefore }: RunRecord, state: Standing, now: Date): number {
  const isCounted = state === 'runs' || state === 'done' || state === 'failed';
  // Nobody knows when the crash was.
  if (!isCounted || began === undefined) return secondsBefore;
  const end = state === 'runs' ? now.getTime() : Date.parse(ended ?? began);
  return secondsBefore + Math.max(0, (end - Date.parse(began)) / 1000);
}

/** @param others all runs, if there is a daemon */
function whyOf(
  record: RunRecord,
  state: Standing,
  others: readonly RunRecord[] | undefined,
): string | null {
  const { run, fault } = record;
  const continues = `quantd attach ${run} continues it, and so does the next run`;
  switch (state) {
    case 'cut off':
      return `the daemon was killed, or the machine was off: ${continues}`;
    case 'paused':
      return `the daemon or the command was asked to stop: ${continues}`;
    case 'stopped':
      return `it was ${record.ended === undefined ? 'interrupted' : 'cancelled'}: quantd retry ${run} continues it, and so does the same command`;
    case 'waits':
      return others === undefined
        ? `no daemon is running: ${continues}`
        : (record.waitsFor ?? placeText(others.filter((other) => isAhead(other, record))));
    case 'runs':
      return record.machines?.length === 0 ? NO_MACHINE : null;
    default:
      if (fault === undefined) return null;
      return `${fault.code} ${fault.what}${fault.why === undefined ? '' : `: ${fault.why}`}`;
  }
}

const NO_MACHINE = 'it waits for an idle machine';

function placeText(ahead: readonly RunRecord[]): string {
  if (ahead.length === 0) return NO_MACHINE;
  return `position ${ahead.length} in the queue, behind run ${ahead.map(({ run }) => run).join(', ')}`;
}
