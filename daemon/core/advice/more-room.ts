/**
 * Finds the changes by which a better file would fit: a quantized cache, a shorter context, a card, or more RAM.
 *
 *   the types, with their files + the memory ──▶ adviseOnRoom ──▶ ChoiceAdvice
 */

import { type ChoiceAdvice, isUsable, type TypeChoice } from '../../../proto/reports/choice.ts';
import type { MemoryLimit } from '../../../proto/requests/requests.ts';
import { cacheTypeOf, type Sized, type SizedFile } from './memory.ts';
import { spareBytes } from './memory-limit.ts';

interface Situation {
  readonly model: Sized;
  readonly memory: MemoryLimit;
  readonly context: number;
  /** The best first. */
  readonly types: readonly TypeChoice[];
  /** One for each type. */
  readonly files: readonly SizedFile[];
  /** The type that most people take. */
  readonly usualType: string;
}

// Enough for a short conversation.
const SHORT_CONTEXT = 2048;

export function adviseOnRoom(situation: Situation): ChoiceAdvice[] {
  return [adviseOnRam, adviseOnCache, adviseOnContext, adviseOnVram].flatMap((advise) =>
    advise(situation),
  );
}

function findBest({ model, types, files }: Situation, limit: MemoryLimit): TypeChoice | undefined {
  return types[files.findIndex((file) => spareBytes(model, file, limit) >= 0)];
}

/** The best type that fits after the change, if it does not fit before. */
function findGain(situation: Situation, limit: MemoryLimit, change: Partial<MemoryLimit>) {
  const better = findBest(situation, { ...limit, ...change });
  return better === findBest(situation, limit) ? undefined : better;
}

/** Memory that only suffices for the smallest type is not worth buying. */
function adviseOnRam({ types, memory }: Situation): ChoiceAdvice[] {
  const usable = types.filter(isUsable);
  const [smallest] = usable.toSorted((a, b) => a.bytes - b.bytes);
  const isRamUnknown = 'vramBytes' in memory && memory.ramBytes === undefined;
  if (smallest === undefined || isRamUnknown || usable.some(({ fits }) => fits)) return [];
  const { ftype, offload, memoryBytes } = smallest;
  const ramBytes = offload ? offload.cpuBytes + offload.hostBytes : memoryBytes;
  return [{ kind: 'more-ram', ftype, ramBytes }];
}

/** It offers only q8_0, since a cache of 4 bits may lose more than the better file gains. */
function adviseOnCache(situation: Situation): ChoiceAdvice[] {
  const { model, memory, types, usualType } = situation;
  const cacheType = cacheTypeOf(model, 'q8_0');
  if (cacheType === undefined || memory.cacheType !== undefined) return [];
  if ('vramBytes' in memory) {
    const onCard = findGain(situation, { ...memory, ramBytes: undefined }, { cacheType });
    if (onCard && isUsable(onCard))
      return [{ kind: 'cache-type', cacheType, ftype: onCard.ftype, isOnCard: true }];
    // Of the files that use RAM too, none above the usual type is recommended.
    if (types.some(({ ftype, fits }) => ftype === usualType && fits)) return [];
  }
  const better = findGain(situation, memory, { cacheType });
  if (better === undefined || better.quality === 'poor') return [];
  return [{ kind: 'cache-type', cacheType, ftype: better.ftype, isOnCard: false }];
}

function adviseOnContext(situation: Situation): ChoiceAdvice[] {
  if (situation.context <= SHORT_CONTEXT) return [];
  const better = findGain(situation, situation.memory, { context: SHORT_CONTEXT });
  return better ? [{ kind: 'shorter-context', tokens: SHORT_CONTEXT, ftype: better.ftype }] : [];
}

/** Without `--vram`, the memory may still be a graphics card. */
function adviseOnVram({ types, memory, usualType }: Situation): ChoiceAdvice[] {
  if ('vramBytes' in memory) return [];
  const bestOnGpu = types.find(({ onGpu }) => onGpu.gpuBytes <= memory.fitsBytes);
  const usual = types.find(({ ftype }) => ftype === usualType);
  const advice: ChoiceAdvice[] = [];
  if (bestOnGpu !== undefined && bestOnGpu !== types.find(({ fits }) => fits))
    advice.push({ kind: 'if-vram', ftype: bestOnGpu.ftype, cpuBytes: bestOnGpu.onGpu.cpuBytes });
  if (usual?.expertsOnCpu !== undefined && !usual.fits) advice.push({ kind: 'card-and-ram' });
  return advice;
}
