/**
 * Checks, before any work, whether outputs can keep their tensors, and plans their headers.
 *
 *   carried outputs + the source as it is now ──▶ checkCarried ──▶ what has changed, and why they cannot stay
 */

import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import type { MeasuredKeys } from '../../../../proto/requests/measured-keys.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { isCompanion } from '../../../core/plan/mmproj.ts';
import { findMeasuredKeys, withMeasuredKeys } from '../../../core/release/update/measured-keys.ts';
import {
  dependsOnImatrix,
  isMeasured,
  listChangedFiles,
  whyNotVouched,
  whyOtherMeasurement,
} from '../../../core/release/update/same-measurement.ts';
import { whyOtherInputs } from '../../../core/run/compare-inputs.ts';
import type { Outputs } from '../../../core/run/outputs.ts';
import type { DescribedSource } from '../../inputs/describe-source.ts';
import { openCalibration } from '../../inputs/open-calibration.ts';
import { optionsOf } from '../../inputs/output-options.ts';
import type { Session } from '../../runs/session.ts';
import { digestRelease } from '../release-digests.ts';
import type { ReleaseInputs } from '../release-inputs.ts';
import type { CarriedOutputs, PlannedHeader } from './carried-outputs.ts';

export interface Now {
  readonly described: DescribedSource;
  /** Complete, with all outputs. */
  readonly request: QuantizeRequest;
  readonly outputs: Outputs;
  readonly files: Awaited<ReturnType<ReleaseInputs['listNow']>>;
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
    whyOtherMeasurement(lock, carried.outputs, request, now.outputs.isImproved === true) ??
    whyOtherArithmetic(lock, now);
  if (early !== undefined) return { changedFiles, headers: [], why: early };
  const headers = await carried.planHeaders(described, optionsOf(request));
  const first = headers.find(({ locked }) => !isCompanion(locked.file, described.name));
  const measuredKeys =
    first && isMeasured(lock)
      ? findMeasuredKeys(lock.options, first.old.gguf.metadata, described.whole)
      : undefined;
  const measured = { ...described, whole: withMeasuredKeys(described.whole, measuredKeys) };
  const { ports, drain } = session;
  const kept = { ...lock, outputs: carried.outputs };
  const inputs = await digestRelease(kept, measured, files.weights, ports, drain);
  const isOwn = lock.quantd === ports.command?.version;
  const differs = lock.inputs ? whyOtherInputs(lock.inputs, inputs) : 'unknown';
  const why = differs && (isOwn && lock.inputs ? differs : whyNotVouched(lock, changedFiles));
  // New files need the imatrix of the old ones, whoever has made it.
  const needsTokens = now.makesOthers || (isOwn && lock.inputs?.vocabulary !== inputs.vocabulary);
  const isWeighted = needsTokens && carried.outputs.some(dependsOnImatrix);
  const ofTokens = async () =>
    isWeighted ? await whyOtherTokens(lock, now, measured, session) : undefined;
  return { changedFiles, headers, measuredKeys, why: why ?? (await ofTokens()) };
}

/** New outputs take the imatrix that the carried ones were made with, so it must come out the same. */
function whyOtherArithmetic({ calibration }: PureLock, now: Now): string | undefined {
  const isOther = calibration !== undefined && now.makesOthers && !now.computesAlike;
  return isOther ? 'this version of quantd calibrates or refines in another way' : undefined;
}

async function whyOtherTokens(
  { calibration: locked }: PureLock,
  { request: { calibration }, hasTexts, makesOthers }: Now,
  { whole }: DescribedSource,
  { ports, drain }: Session,
): Promise<string | undefined> {
  if (locked === undefined || calibration === undefined) return undefined;
  // A run that lacks the texts says so itself.
  if (!hasTexts)
    return makesOthers
      ? undefined
      : 'the tokenizer has changed, and the calibration texts are not here';
  const text = await openCalibration(calibration, whole, ports, drain);
  const isSame =
    text.calibration.digest.toHex() === locked.tokens &&
    calibration.minExpertTokens === locked.options.minExpertTokens &&
    calibration.processOutput === locked.options.processOutput;
  return isSame ? undefined : 'the calibration has other tokens now';
}
