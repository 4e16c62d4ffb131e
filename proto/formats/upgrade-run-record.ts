/**
 * Reads a run record of any version as one of today's. No other code knows the earlier versions.
 *
 *   text ──▶ storedRecord ──▶ upgradeRecord ──▶ RunRecord
 *
 * The schema names only what identifies a record and what an upgrade changes, so that no change of a limit drops a
 * run from the queue. The daemon checked the request when it accepted the run.
 */

import * as z from 'zod';
import { RECORD_VERSION, type RunRecord } from './run-record.ts';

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
  request: storedRequest,
});

type StoredRequest = z.infer<typeof storedRequest>;
type StoredRecord = z.infer<typeof storedRecord>;

/** Undefined if the text is not a record, or one of a later version. */
export function parseRecord(text: string): RunRecord | undefined {
  try {
    const stored = storedRecord.parse(JSON.parse(text));
    const record = stored.v === RECORD_VERSION ? stored : upgradeRecord(stored);
    return record as unknown as RunRecord;
  } catch {
    return undefined;
  }
}

/** Versions 2 to 6 only added optional fields. */
function upgradeRecord(stored: StoredRecord): StoredRecord {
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
