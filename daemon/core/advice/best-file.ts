/**
 * Recommends one of the files that a run has made. The model card and the end of a run name the same one.
 *
 *   files with their scores + model ──▶ byMemory ──▶ recommended ──▶ adviceOn
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { FileScore, Recommendation } from '../../../proto/events/score.ts';
import type { MixSize } from '../../../proto/requests/requests.ts';
import type { Model } from '../models/family.ts';
import { bestWithin, verdictOf } from './choice.ts';
import {
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryBytes,
  memoryOptions,
  type Sized,
  type TensorTypes,
} from './memory.ts';
import { llamaLine, useOf } from './model-use.ts';

export interface MadeFile {
  /** The end of its file's name: the type, or what a recipe calls it. */
  readonly name: string;
  readonly ftype: string;
  readonly bytes: number;
  readonly bitsPerWeight: number;
  readonly types: TensorTypes;
  readonly score: FileScore | undefined;
}

export type Fits = Extract<MixSize, { fitsBytes: number }>;

// The size of Q4_K_M, which most people run.
const USUAL_BITS = 4.85;

function bestFor<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
  { fitsBytes, context = contextOf(model, FITS_CONTEXT) }: Fits,
): File | undefined {
  const candidates = files.map((file) => ({
    ...file,
    file,
    memoryBytes: memoryBytes(model, file.bytes, context),
    divergence: file.score?.all.kld.value,
  }));
  return bestWithin(candidates, fitsBytes)?.file;
}

/** The best file for each size of `MACHINES_GB`; undefined where none fits. */
export function byMemory<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
): (File | undefined)[] {
  return MACHINES_GB.map((size) => bestFor(files, model, { fitsBytes: size * 1024 ** 3 }));
}

/** Of the files that are the best for some memory, the one that is nearest to the usual size. */
export function recommended<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
): File | undefined {
  const best = byMemory(files, model).filter((file) => file !== undefined);
  const distance = ({ bitsPerWeight }: File): number => Math.abs(bitsPerWeight - USUAL_BITS);
  return (best.length > 0 ? best : files).toSorted((a, b) => distance(a) - distance(b))[0];
}

/** @param fits the memory that the user has named */
export function adviceOn(
  files: readonly (MadeFile & { readonly path: string })[],
  model: Model,
  fits: Fits | undefined,
): Recommendation | undefined {
  const file = (fits && bestFor(files, model, fits)) ?? recommended(files, model);
  if (file === undefined) return undefined;
  const { name, path, bytes, types, score } = file;
  const context = fits?.context ?? contextOf(model, FITS_CONTEXT);
  return {
    name,
    path,
    bytes,
    context,
    memoryBytes: memoryBytes(model, bytes, context),
    expertsOnCpu: expertsOnCpu(model, { bytes, types }, context),
    kld: score?.all.kld,
    verdict: score && verdictOf(score.all.kld.value),
    run: llamaLine(useOf(model), `-m ${shellWord(path)}`, memoryOptions(model, context)),
  };
}
