/**
 * The options of `quantd quantize` that make a file of `quantd choose`. The terminal and the dashboard share them.
 *
 *   ChoiceReport + a type ──▶ quickOptions, fillingOptions, sizedOptions ──▶ OutputOptions ──▶ outputArguments
 */

import { memoryArgument } from '../requests/memory-arguments.ts';
import type { ChoiceReport, CompleteChoice, MemoryOptions, OutputOptions } from './choice.ts';

export type { MemoryOptions, OutputOptions };

/** Q8_0 does not use an imatrix, and no mix would be better. */
export function canImprove({ isCalibrated }: ChoiceReport, type: string): boolean {
  return isCalibrated && type !== 'Q8_0';
}

/** A plain type. */
export function quickOptions(report: ChoiceReport, type: string): OutputOptions {
  const chunks = canImprove(report, type) ? report.quickChunks : undefined;
  return { type, chunks, ...(report.reference && { allowRequantize: true }) };
}

/** The card and the KV cache, without the RAM: beside a type, --fits would ask for a second file. */
export function cardOptions(
  { gpu, cacheType }: ChoiceReport,
  context: number | undefined,
): MemoryOptions {
  return gpu === undefined
    ? { context, cacheType }
    : { vramBytes: gpu.vramBytes, context, cacheType };
}

/** The refined mix that fills the memory. */
export function fillingOptions(report: ChoiceReport, context: number | undefined): OutputOptions {
  const { gpu, fitsBytes, cacheType } = report;
  const memory = gpu ? { vramBytes: gpu.vramBytes, fitsBytes: gpu.ramBytes } : { fitsBytes };
  return { ...memory, context, cacheType, best: true };
}

/** The refined mix that has the size of a type. */
export function sizedOptions(
  report: ChoiceReport,
  type: string,
  context: number | undefined,
): OutputOptions {
  return { type, ...cardOptions(report, context), best: true };
}

/** @param isOnHub whether the source is there, so that even its own type takes a run, which copies it */
export function listJobs(
  report: ChoiceReport,
  context: number | undefined,
  isOnHub: boolean,
): CompleteChoice['jobs'] {
  const { types, reference, best, mix, recommended, recommendedMix } = report;
  // The mixes of these types were tried, and the model may have refused them.
  const isRefused = (type: string): boolean =>
    (type === recommended?.ftype && recommendedMix === undefined) ||
    (type === best?.ftype && mix === undefined);
  const jobs = types
    .filter(({ ftype }) => isOnHub || ftype !== reference)
    .map(({ ftype }) => {
      const quick = { ...quickOptions(report, ftype), ...cardOptions(report, context) };
      const hasMix = canImprove(report, ftype) && !isRefused(ftype);
      return [ftype, { quick, best: hasMix ? sizedOptions(report, ftype, context) : undefined }];
    });
  return Object.fromEntries(jobs);
}

export function outputArguments(options: OutputOptions): string[] {
  const { type, chunks, vramBytes, fitsBytes, context, cacheType, best, allowRequantize } = options;
  return [
    ...(type === undefined ? [] : ['--type', type]),
    ...(chunks === undefined ? [] : ['--calibration', 'default', '--chunks', String(chunks)]),
    ...(vramBytes === undefined ? [] : ['--vram', memoryArgument(vramBytes)]),
    ...(fitsBytes === undefined ? [] : ['--fits', memoryArgument(fitsBytes)]),
    ...(context === undefined ? [] : ['--fits-ctx', String(context)]),
    ...(cacheType === undefined ? [] : ['--cache-type', cacheType]),
    ...(best ? ['--best'] : []),
    ...(allowRequantize ? ['--allow-requantize'] : []),
  ];
}
