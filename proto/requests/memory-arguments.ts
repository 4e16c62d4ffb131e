/** Formats the memory of a request as command-line arguments. */

import type { GpuMemory } from './requests.ts';

/** The inverse of `memorySize`; it never rounds up. */
export function memoryArgument(bytes: number): string {
  const quarters = (4 * bytes) / 1024 ** 3;
  return Number.isInteger(quarters)
    ? `${quarters / 4}GB`
    : `${Math.floor((10 * bytes) / 1024 ** 2) / 10}MB`;
}

export function gpuArguments({ vramBytes, ramBytes, context, cacheType }: GpuMemory): string[] {
  return [
    '--vram',
    memoryArgument(vramBytes),
    ...(ramBytes === undefined ? [] : ['--fits', memoryArgument(ramBytes)]),
    ...(context === undefined ? [] : ['--fits-ctx', String(context)]),
    ...(cacheType === undefined ? [] : ['--cache-type', cacheType]),
  ];
}
