/**
 * Reads a run record of any version as one of today's. No other code knows the earlier versions.
 *
 *   texts ──▶ storedRecord ──▶ upgradeRecord ──▶ a RunRecord each
 *
 * The schema names only what identifies a record and what an upgrade changes, so that no change of a limit drops a
 * run from the queue. The daemon checked the request when it accepted the run.
 */

import * as z from 'zod';
import { FaultError } from '../fault.ts';
import { handledFaults } from '../handled-faults.ts';
import { isOpen, RECORD_VERSION, type RunRecord, withoutSecrets } from './run-record.ts';

const storedRequest = z.looseObject({
  kind: z.string(),
  sizes: z.array(z.looseObject({})).optional(),
  // `update` and `reproduce` have the paths of texts here.
  calibration: z.union([z.array(z.string()), z.looseObject({})]).optional(),
});

const storedRecord = z.looseObject({
  v: z.number().int().min(1).max(RECORD_VERSION),
  run: z.number(),
  state: z.string(),
  began: z.string().optional(),
  request: storedRequest,
});

type StoredRequest = z.infer<typeof storedRequest>;
type StoredRecord = z.infer<typeof storedRecord>;

export interface ParsedRecord {
  readonly record: RunRecord;
  /** Whether the file must be written again: it has a token that no run needs, or an open run of an earlier version. */
  readonly isOutdated: boolean;
}

/** @param texts of one data directory. Those that are no records, or are of a later version, are left out. */
export function parseRecords(texts: readonly string[]): ParsedRecord[] {
  const all = texts.flatMap((text) => parseStored(text) ?? []);
  return all.map((stored) => {
    const record = upgradeRecord(stored) as unknown as RunRecord;
    if (isOpen(record) && !isPassedOver(stored, all))
      return { record, isOutdated: stored.v !== RECORD_VERSION };
    const closed = {
      ...(isOpen(record) ? stopped(record) : record),
      request: withoutSecrets(record.request),
    };
    return { record: closed, isOutdated: JSON.stringify(closed) !== JSON.stringify(record) };
  });
}

function stopped({ ended, ...record }: RunRecord): RunRecord {
  const fault = new FaultError(handledFaults.interrupted).toMessage();
  return { ...record, state: 'stopped', fault };
}

function parseStored(text: string): StoredRecord | undefined {
  try {
    return storedRecord.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}

/**
 * 0.10.0 could not read its own records of these kinds, and never resumed them. If its user has gone on with other
 * runs, such a run could now undo those, so it waits for `quantd retry`.
 */
function isPassedOver({ v, run, request }: StoredRecord, all: readonly StoredRecord[]): boolean {
  if (v > 7 || (request.kind !== 'update' && request.kind !== 'reproduce')) return false;
  return all.some((later) => later.run > run && later.began !== undefined);
}

/** Versions 2 to 6, and 8, only added optional fields. */
function upgradeRecord(stored: StoredRecord): StoredRecord {
  if (stored.v === RECORD_VERSION) return stored;
  // The run begins its unfinished outputs again, so it needs its `overwrite` again too.
  const { request, compatVersion, beganWith, hasReplaced, ...record } = stored;
  return { ...record, v: RECORD_VERSION, request: upgradeRequest(request) };
}

/** Today's method and default text apply, whichever the run has asked for. */
function upgradeRequest({
  method,
  compatVersion,
  isOld,
  ...request
}: StoredRequest): StoredRequest {
  const { sizes, calibration } = request;
  return {
    ...request,
    ...(sizes && { sizes: sizes.map(({ method: _, ...size }) => size) }),
    ...(calibration &&
      !Array.isArray(calibration) && { calibration: upgradeCalibration(calibration) }),
  };
}

function upgradeCalibration(stored: Record<string, unknown>): Record<string, unknown> {
  const { precision, excerpts, excerptTokens, attentionGram, splitDown, ...others } = stored;
  const { mixed, signed, ...calibration } = others;
  return calibration;
}
