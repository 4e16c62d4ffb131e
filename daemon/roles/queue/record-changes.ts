/** How the record of a run changes as the run stops, ends and continues. */

import type { RunEvent } from '../../../proto/events/events.ts';
import type { FaultMessage } from '../../../proto/fault.ts';
import {
  afterReplacing,
  hasEnded,
  placeOf,
  RECORD_VERSION,
  type RunProgress,
  type RunRecord,
  type RunState,
  withoutSecrets,
} from '../../../proto/formats/run-record.ts';
import type { RunRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';

export type EndState = Exclude<RunState, 'waits' | 'runs'>;

export function stopping({ progress }: RunRecord): RunProgress {
  const { bytesDone = 0, bytesTotal = 0 } = progress ?? {};
  return { stage: 'stopping', bytesDone, bytesTotal };
}

/** The record of a run that continues, without the fault and the dates of its last attempt, whose time still counts. */
export function continued(last: RunRecord): RunRecord {
  const { fault, began, ended, machines, waitsFor, ...record } = last;
  const failedMs =
    last.state === 'failed' && began && ended ? Date.parse(ended) - Date.parse(began) : 0;
  const secondsBefore = record.secondsBefore + Math.max(0, failedMs / 1000);
  return { ...record, v: RECORD_VERSION, state: 'waits', secondsBefore };
}

export function endedRecord(
  record: RunRecord,
  state: EndState,
  fault: FaultMessage | undefined,
  now: Date,
): RunRecord {
  return {
    ...record,
    state,
    ended: now.toISOString(),
    crashes: 0,
    waitsFor: undefined,
    // Its secrets are needed to continue a paused run.
    ...(state === 'paused' ? {} : { request: withoutSecrets(record.request) }),
    // The format of the record has no such field.
    fault: fault && { ...fault, areas: undefined },
    // Ended runs have two dates instead.
    ...(hasEnded({ state }) ? {} : { secondsBefore: secondsRun(record, now) }),
  };
}

export function secondsRun({ state, began, secondsBefore }: RunRecord, now: Date): number {
  if (state !== 'runs' || began === undefined) return secondsBefore;
  return secondsBefore + Math.max(0, (now.getTime() - Date.parse(began)) / 1000);
}

export function wantedOf({ request, hasReplaced = false }: RunRecord): RunRequest {
  return hasReplaced ? afterReplacing(request) : request;
}

/** What the record must remember of an event, if anything. */
export function changeBy(event: RunEvent): Partial<RunRecord> | undefined {
  if (event.type === 'plan') return { hasReplaced: true };
  if (event.type === 'release' || event.type === 'update') return { folder: event.path };
  if (event.type !== 'published') return undefined;
  const { repository, commit, url } = event;
  return { published: { repository, private: event.private, commit, url } };
}

/** Token, proxy, certificates and working directory may differ. */
export function isSame(one: RunRequest, other: RunRequest): boolean {
  const encode = (request: RunRequest): string =>
    canonicalJson({ ...withoutSecrets(request), workingDirectory: undefined });
  return encode(one) === encode(other);
}

export function describeRun({ request }: RunRecord): string {
  return `${request.kind} ${placeOf(request)}`;
}
