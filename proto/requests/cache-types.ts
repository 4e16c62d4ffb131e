/** The quantized types of llama.cpp's KV cache that `--cache-type` takes. Without one, the cache is f16. */

import * as z from 'zod';

export const cacheType = z.enum(['q8_0', 'q4_0']);
export type CacheType = z.infer<typeof cacheType>;

/** The options of llama.cpp for such a cache. */
export function cacheOptions(type: CacheType | undefined): string[] {
  return type === undefined ? [] : [`--cache-type-k ${type}`, `--cache-type-v ${type}`];
}
