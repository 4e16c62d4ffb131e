/**
 * Checks, before any work, whether outputs can keep their tensors, and plans their headers.
 *
 *   carried outputs + the source as it is now ──▶ checkCarried ──▶ what has changed, and why they cannot stay
 */

import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import type { MeasuredKeys } from '../../../../proto/requests/measured-keys.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { hex } from '../../../core/ids/unit-id.ts';
import { isCompanion } from '../../../core/plan/mmproj.ts';
import { findMeasuredKeys, withMeasuredKeys } from '../../../core/release/update/measured-keys.ts';
import { parseLayout } from '../../../core/release/update/new-header.ts';
import {
  dependsOnImatrix,
  isMeasured,
  listChangedFiles,
  whyOtherConfig,
  whyOtherMeasurement,
  whyOtherWeights,
} from '../../../core/release/update/same-tensors.ts';
import type { Outputs } from '../../../core/run/outputs.ts';
import type { DescribedSource } from '../../inputs/describe-source.ts';
import { openCalibration } from '../../inputs/open-calibration.ts';
import { optionsOf } from '../../inputs/output-options.ts';
import type { Session } from '../../runs/session.ts';
import type { CarriedOutputs, PlannedHeader } from './carried-outputs.ts';

export type SourceFiles = PureLock['source']['files'];

export interface Now {
  readonly described: DescribedSource;
  /** Complete, with all outputs. */
  readonly request: QuantizeRequest;
  readonly outputs: Outputs;
  readonly files: { readonly source: SourceFiles; readonly base: SourceFiles };
  /** Whether the calibration texts can be read here. */
  readonly hasTexts: boolean;
  /** Whether any other output is made, which takes the same calibration. */
  readonly makesOthers: boolean;
  /** Whether this program has the arithmetic that the release was made with. */
  readonly computesAlike: boolean;
}

export interface CarryCheck {
  readonly changedFiles: readonly string[];
  readonly headers: readonly PlannedHeader[];
  readonly measuredKeys?: MeasuredKeys | undefined;
  /** Why the tensors would come out differently now, if they would. */
  readonly why: string | undefined;
}

export async function checkCarried(
  carried: CarriedOutputs,
  now: Now,
  session: Session,
): Promise<CarryCheck> {
  const { described, request, files } = now;
  const { lock } = carried.earlier.lockFile;
  const changedFiles = [
    ...listChangedFiles(lock.source.files, files.source),
    ...listChangedFiles(lock.base?.files ?? [], files.base),
  ];
  if (carried.kept.length === 0) return { changedFiles, headers: [], why: undefined };
  const early =
    whyOtherWeights(lock, changedFiles, described.model) ??
    whyOtherMeasurement(lock, carried.outputs, request, now.outputs.isImproved === true) ??
    whyOtherArithmetic(lock, now);
  if (early !== undefined) return { changedFiles, headers: [], why: early };
  const headers = await carried.planHeaders(described, optionsOf(request));
  const first = headers.find(({ locked }) => !isCompanion(locked.file, described.name));
  if (first === undefined) return { changedFiles, headers, why: undefined };
  const { gguf } = first.old;
  const measuredKeys = isMeasured(lock)
    ? findMeasuredKeys(lock.options, gguf.metadata, described.whole)
    : undefined;
  const check = { changedFiles, headers, measuredKeys };
  const compared = [gguf, parseLayout(first.locked.file, first.layout)] as const;
  const ofConfig = changedFiles.includes('config.json')
    ? whyOtherConfig(lock, compared, described.model, session.ports.sha256)
    : undefined;
  // The lockfile of another version vouches for its tensors, unless new ones must match them.
  const isOwn = lock.quantd === session.ports.command?.version && lock.earlier === undefined;
  const needsTokens = now.makesOthers || (isOwn && first.isChanged);
  if (ofConfig !== undefined || !needsTokens || !carried.outputs.some(dependsOnImatrix))
    return { ...check, why: ofConfig };
  return { ...check, why: await whyOtherTokens(lock, now, measuredKeys, session) };
}

/** New outputs take the imatrix that the carried ones were made with, so it must come out the same. */
function whyOtherArithmetic({ calibration }: PureLock, now: Now): string | undefined {
  const isOther = calibration !== undefined && now.makesOthers && !now.computesAlike;
  return isOther ? 'this version of quantd calibrates or refines in another way' : undefined;
}

async function whyOtherTokens(
  { calibration: locked }: PureLock,
  { request: { calibration }, described, hasTexts }: Now,
  keys: MeasuredKeys | undefined,
  { ports, drain }: Session,
): Promise<string | undefined> {
  if (locked === undefined || calibration === undefined || !hasTexts) return undefined;
  const model = withMeasuredKeys(described.whole, keys);
  const text = await openCalibration(calibration, model, ports, drain);
  const isSame =
    hex(text.calibration.digest) === locked.tokens &&
    calibration.minExpertTokens === locked.options.minExpertTokens &&
    calibration.processOutput === locked.options.processOutput;
  return isSame ? undefined : 'the calibration has other tokens now';
}
