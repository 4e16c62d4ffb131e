/** Decides whether the tensors of a release still follow from its source and options. */

import type { LockedOutput, PureLock } from '../../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { isBlockType } from '../../gguf/block-types.ts';
import type { GgufFile } from '../../gguf/reader.ts';
import { hex, type Sha256 } from '../../ids/unit-id.ts';
import { usesImportance } from '../../importance/importance.ts';
import type { Model } from '../../models/family.ts';
import { listChangedKeys } from '../../plan/header-changes.ts';
import { rowsOf } from '../card/card-rows.ts';
import { isScoredAsBest } from '../lock.ts';

type SourceFiles = PureLock['source']['files'];

/** The files that hold tensors, or say how an adapter's are merged. */
export function isWeightFile({ file }: { readonly file: string }): boolean {
  return /\.(safetensors|gguf|bin|pth?)$|^adapter_config\.json$/.test(file);
}

/** The names of the files that only one list has, or that differ. */
export function listChangedFiles(before: SourceFiles, after: SourceFiles): string[] {
  const lacks = (files: SourceFiles) => (one: SourceFiles[number]) =>
    !files.some(({ file, sha256 }) => file === one.file && sha256 === one.sha256);
  const changed = [...before.filter(lacks(after)), ...after.filter(lacks(before))];
  return [...new Set(changed.map(({ file }) => file))].sort();
}

/** @returns undefined if the source has the same weights */
export function whyOtherWeights(
  lock: PureLock,
  changedFiles: readonly string[],
  model: Model,
): string | undefined {
  const weights = changedFiles.find((file) => isWeightFile({ file }));
  if (weights !== undefined) return `the weights have changed, in ${weights}`;
  const names = new Set(rowsOf(lock)[0]?.types.map(([name]) => name));
  const isSame = model.tensors.every(({ name }) => names.delete(name)) && names.size === 0;
  return isSame ? undefined : 'the model has other tensors now';
}

/**
 * For a source with a new config.json, which may only have another end token or context length.
 * @param headers of one output, before and after
 * @returns undefined if the model computes the same
 */
export function whyOtherConfig(
  lock: PureLock,
  [before, after]: readonly [GgufFile, GgufFile],
  model: Model,
  sha256: Sha256,
): string | undefined {
  const digests = new Map(
    lock.outputs.flatMap(({ tensors }) => tensors.map(([name, , digest]) => [name, digest])),
  );
  const generated = model.tensors.find(({ name, source }) => {
    if (source.kind !== 'generated') return false;
    const { buffer, byteOffset, byteLength } = source.values;
    return hex(sha256(new Uint8Array(buffer, byteOffset, byteLength))) !== digests.get(name);
  });
  if (generated !== undefined) return `config.json gives ${generated.name} other values`;
  const keys = [...listChangedKeys(before, after), ...listChangedKeys(after, before)];
  const key = keys.find(changesComputation);
  // Without a measurement, no tensor or score depends on the forward pass.
  return key !== undefined && isMeasured(lock) ? `config.json has changed ${key}` : undefined;
}

export function changesComputation(key: string): boolean {
  return !/^(general|tokenizer|quantize)\.|\.context_length$/.test(key);
}

export function isMeasured({ calibration, outputs }: PureLock): boolean {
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
