/** Decides whether the files of a release and those that join it are calibrated and scored alike. */

import type { LockedOutput, PureLock } from '../../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { isBlockType } from '../../gguf/block-types.ts';
import { usesImportance } from '../../importance/importance.ts';
import { isScoredAsBest } from '../lock.ts';

type SourceFiles = PureLock['source']['files'];

/** The names of the files that only one list has, or that differ. */
export function listChangedFiles(before: SourceFiles, after: SourceFiles): string[] {
  const lacks = (files: SourceFiles) => (one: SourceFiles[number]) =>
    !files.some(({ file, sha256 }) => file === one.file && sha256 === one.sha256);
  const changed = [...before.filter(lacks(after)), ...after.filter(lacks(before))];
  return [...new Set(changed.map(({ file }) => file))].sort();
}

// They reach no tensor, and a measurement only through the keys that measured-keys.ts holds.
const HEADER_FILES =
  /^(README|LICENSE|COPYING|generation_config|tokenizer_config|special_tokens_map|(additional_)?chat_template)/;

/** Another version has no digests that this one can compare, so it vouches only for an unchanged source. */
export function whyNotVouched(
  { quantd }: PureLock,
  changedFiles: readonly string[],
): string | undefined {
  const file = changedFiles.find((each) => !HEADER_FILES.test(each));
  return file && `${file} has changed since quantd ${quantd} made the release`;
}

/** For a key that the user overrides. */
export function changesComputation(key: string): boolean {
  return !/^(general|tokenizer|quantize)\.|\.context_length$/.test(key);
}

export function isMeasured({
  calibration,
  outputs,
}: Pick<PureLock, 'calibration' | 'outputs'>): boolean {
  return calibration !== undefined || outputs.some(({ score }) => score !== undefined);
}

export function dependsOnImatrix({ tensors }: LockedOutput): boolean {
  return tensors.some(([, type]) => !isBlockType(type) || usesImportance(type));
}

/**
 * All files of a release share one imatrix, and one way of scoring.
 * @param request complete, with all outputs
 * @returns undefined if the kept outputs would come out as they are
 */
export function whyOtherMeasurement(
  lock: PureLock,
  kept: readonly LockedOutput[],
  { calibration, imatrix }: QuantizeRequest,
  isImproved: boolean,
): string | undefined {
  const isWeighted = kept.some(dependsOnImatrix);
  if (isWeighted && (lock.imatrix === undefined) !== ((calibration ?? imatrix) === undefined))
    return `its files were made ${lock.imatrix ? 'with' : 'without'} an imatrix`;
  const isScored = kept.some(({ score }) => score !== undefined);
  const isOtherScore = isScoredAsBest(lock) !== (isImproved || calibration?.quick === true);
  const isOtherPass = lock.calibration?.options.quick !== calibration?.quick;
  return (isWeighted && isOtherPass) || (isScored && isOtherScore)
    ? 'mixes and refined types are calibrated and scored in another way than plain ones'
    : undefined;
}
