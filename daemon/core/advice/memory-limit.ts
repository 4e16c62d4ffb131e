/** Decides whether a file fits the memory that `--fits` and `--vram` describe. */

import type { MemoryLimit } from '../../../proto/requests/requests.ts';
import { contextOf, FITS_CONTEXT, memoryBytes, type Sized, type SizedFile } from './memory.ts';
import { placeFile } from './offload.ts';

export const VRAM_HINT =
  'a mixture of experts can use a graphics card and RAM together: give both sizes, as in --vram 8GB --fits 24GB';

/** The file could grow by this much and still fit; negative if it does not fit. */
export function spareBytes(model: Sized, file: SizedFile, limit: MemoryLimit): number {
  if ('vramBytes' in limit) return placeFile(model, file.types, limit).spareBytes;
  const context = limit.context ?? contextOf(model, FITS_CONTEXT);
  return limit.fitsBytes - memoryBytes(model, file, context, limit.cacheType);
}
