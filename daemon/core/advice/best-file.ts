/**
 * Recommends one of the files that a run has made. The model card and the end of a run name the same one.
 *
 *   files with their scores + model ──▶ byMemory ──▶ recommended ──▶ adviceOn
 */

import type { Figure, FileScore, Overflow, Recommendation } from '../../../proto/events/score.ts';
import type { MemoryLimit } from '../../../proto/requests/requests.ts';
import { overflowsOnCpu } from '../importance/overflow.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { bestWithin, verdictOf } from './choice.ts';
import {
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryBytes,
  memoryOptions,
  onGpu,
  type Sized,
  type TensorTypes,
} from './memory.ts';
import { spareBytes } from './memory-limit.ts';
import { llamaLine, modelArguments, useOf } from './model-use.ts';
import { placeFile } from './offload.ts';

export interface MadeFile {
  /** The end of its file's name: the type, or what a recipe calls it. */
  readonly name: string;
  readonly ftype: string;
  readonly bytes: number;
  readonly bitsPerWeight: number;
  readonly types: TensorTypes;
  readonly score: FileScore | undefined;
  readonly overflows?: readonly Overflow[] | undefined;
}

// The size of Q4_K_M, which most people run.
const USUAL_BITS = 4.85;

/** The files without those that may compute NaN on every machine. */
export function usable<File extends MadeFile>(files: readonly File[]): File[] {
  return files.filter(({ overflows }) => !overflowsOnCpu(overflows));
}

function candidatesOf<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
  context: number,
) {
  return usable(files).map((file) => ({
    ...file,
    file,
    memoryBytes: memoryBytes(model, file, context),
    divergence: file.score?.all.kld.value,
  }));
}

/** The best file for each size of `MACHINES_GB`; undefined where none fits. */
export function byMemory<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
): (File | undefined)[] {
  const candidates = candidatesOf(files, model, contextOf(model, FITS_CONTEXT));
  return MACHINES_GB.map((size) => bestWithin(candidates, size * 1024 ** 3)?.file);
}

/** Of the files that are the best for some memory, the one that is nearest to the usual size. */
export function recommended<File extends MadeFile>(
  files: readonly File[],
  model: Sized,
): File | undefined {
  // Smaller types save little on these models.
  const exact = isEncoderOnly(model.shape) && files.find(({ ftype }) => ftype === 'Q8_0');
  if (exact) return exact;
  const best = byMemory(files, model).filter((file) => file !== undefined);
  const distance = ({ bitsPerWeight }: File): number => Math.abs(bitsPerWeight - USUAL_BITS);
  return (best.length > 0 ? best : usable(files)).toSorted((a, b) => distance(a) - distance(b))[0];
}

/** @param fits the memory that the user has named */
export function adviceOn(
  files: readonly (MadeFile & { readonly path: string })[],
  model: Model,
  fits: MemoryLimit | undefined,
  encoders?: Recommendation['mmproj'],
  cache: Pick<MemoryLimit, 'context' | 'cacheType'> = {},
): Recommendation | undefined {
  const context = cache.context ?? fits?.context ?? contextOf(model, FITS_CONTEXT);
  const cacheType = cache.cacheType ?? fits?.cacheType;
  const fitting = fits ? files.filter((file) => spareBytes(model, file, fits) >= 0) : [];
  const file =
    bestWithin(candidatesOf(fitting, model, context), Infinity)?.file ?? recommended(files, model);
  if (file === undefined) return undefined;
  const { name, path, bytes, score } = file;
  const use = useOf(model);
  const mmproj = use === 'completion' ? undefined : encoders;
  const args = modelArguments(use, path, encoders?.path);
  return {
    name,
    path,
    bytes,
    context,
    memoryBytes: memoryBytes(model, file, context, cacheType),
    onGpu: onGpu(model, file, context, cacheType),
    expertsOnCpu: expertsOnCpu(model, file, context, cacheType),
    offload: fits && 'vramBytes' in fits ? placeFile(model, file.types, fits).offload : undefined,
    kld: score?.all.kld,
    verdict: score && verdictOf(score.all.kld.value),
    mmproj,
    isReranker: use === 'reranker' || undefined,
    run: llamaLine(use, args, memoryOptions(model, context, cacheType)),
  };
}

type ScoredType = Pick<NonNullable<Recommendation['plain']>, 'name' | 'kld'>;

/** Both files are scored on the same tokens, so the error of their difference is smaller than this one. */
export function isClearlyBetter(plain: Figure, mix: Figure): boolean {
  return mix.value - plain.value > Math.max(plain.error, mix.error);
}

/** @param isWritten whether the run has the plain file too */
export function noGainWarning(mix: ScoredType, plain: ScoredType, isWritten: boolean): string {
  const [own, other] = [mix, plain].map(({ kld }) => kld.value.toPrecision(3));
  const advice = isWritten
    ? `use the file of ${plain.name}`
    : `use --type ${plain.name} without --best, or calibrate on other text`;
  return `${mix.name} is no better than plain ${plain.name} (KL divergence ${own} against ${other}): ${advice}`;
}
