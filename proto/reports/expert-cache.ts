/** The llama.cpp command that keeps all experts in RAM, and caches the most used ones in VRAM. */

import type { ExpertCache } from '../events/score.ts';

/** The first version of llama.cpp that quantd's command works with. */
export const EXPERT_CACHE_VERSION = 'v1.0.0';

/** @param run the command that leaves the placement to `--fit` */
export function withExpertCache(run: string, { mebibytes }: ExpertCache): string {
  return `${run} -ngl 999 --cpu-moe --moe-cache-mib ${mebibytes}`;
}
