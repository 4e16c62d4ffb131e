/**
 * Turns a request into what another machine gets of it, and back.
 *
 *   SpreadRequest ──▶ assignmentOf ──▶ JSON ──▶ readAssignment ──▶ requestOf ──▶ SpreadRequest with that machine's paths
 */

import { type Assignment, assignment, type SpreadRequest } from '../../../proto/assignment.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type {
  Assign,
  AssignResult,
  MadeUnit,
  RunId,
  SourceOrigin,
} from '../../../proto/peer/peer-messages.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { runId, type Sha256 } from '../ids/unit-id.ts';
import { parseStrictly } from '../release/read-lock.ts';

/** @param request with the content of its recipe, not a file */
export function assignmentOf(
  request: SpreadRequest,
  inputs: Pick<Assignment, 'file' | 'texts'>,
): Assignment {
  const { shape } = assignment.shape.options;
  const options = Object.entries(request).filter(([key]) => Object.hasOwn(shape, key));
  const { files, ...calibration } = request.calibration ?? {};
  return assignment.parse({
    ...inputs,
    kind: request.kind === 'quantize' ? request.kind : undefined,
    options: Object.fromEntries(options),
    calibration: request.calibration && calibration,
  });
}

/** @throws Error if it has any other field, such as a path */
export function readAssignment({ description }: Assign): Assignment {
  const fail = (why: string): Error => new Error(`the description of the run is invalid: ${why}`);
  return parseStrictly(description, assignment, fail);
}

export function assignmentId({ origin, description }: Assign, sha256: Sha256): RunId {
  return runId(sha256, [
    'assignment',
    origin.hubUrl,
    origin.repository,
    origin.commit,
    description,
  ]);
}

/** The source at its commit, as a request names it. */
export function pinnedSource({ repository, commit }: SourceOrigin, file?: string): string {
  return `${HUB_PREFIX}${repository}${file === undefined ? '' : `/${file}`}@${commit}`;
}

interface Places {
  readonly origin: SourceOrigin;
  readonly hub: HubAccess | undefined;
  readonly out: string;
  /** The path of a text, by its SHA-256. */
  readonly textPath: (sha256: string) => string;
}

export function requestOf(
  { kind, file, options, calibration, texts }: Assignment,
  { origin, hub, out, textPath }: Places,
): SpreadRequest {
  const files = texts.map(({ name, sha256, bytes, ...text }) => ({
    ...text,
    path: textPath(sha256),
    given: name,
  }));
  const request = {
    ...options,
    ...{ source: pinnedSource(origin, file), hub, out, overwrite: false },
    calibration: calibration && { ...calibration, files },
  };
  return kind === 'quantize'
    ? { ...request, kind, dryRun: false }
    : { ...request, kind: 'release' };
}

/**
 * The digest that machines sign and compare. It covers the length, since a sender that is asked for too few bytes of
 * a delivery would seem to lie.
 */
export function hashResult(
  { delivery, deliveryBytes }: Pick<AssignResult, 'delivery' | 'deliveryBytes'>,
  sha256: Sha256,
): string {
  return sha256(encodeJson([delivery, deliveryBytes])).toHex();
}

/** A result as one unit, so that it is signed and compared like any other. */
export function signedDelivery(run: RunId, digest: string, sha256: Sha256): MadeUnit[] {
  const unit = sha256(new TextEncoder().encode(`delivery of run ${run}`)).toHex();
  return [{ unit, digest: Uint8Array.fromHex(digest) }];
}

export const encodeJson = (value: unknown): Uint8Array =>
  new TextEncoder().encode(JSON.stringify(value));
