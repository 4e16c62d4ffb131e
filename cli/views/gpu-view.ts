/** Shows how a file is split between a graphics card and RAM. */

import type { MemorySplit, Offload, Recommendation } from '../../proto/events/score.ts';
import { EXPERT_CACHE_VERSION, withExpertCache } from '../../proto/reports/expert-cache.ts';
import { bytesText } from '../../proto/sizes.ts';
import { wrappedCommand } from '../format.ts';

export function totalMemory({ memoryBytes, offload }: Recommendation): number {
  return offload ? offload.gpuBytes + offload.cpuBytes + offload.hostBytes : memoryBytes;
}

export function renderReserves({ driverBytes, marginBytes, hostBytes }: Offload): string[] {
  return [
    `reserve  VRAM: ${bytesText(driverBytes)} for the driver, ${bytesText(marginBytes)} that llama.cpp leaves free`,
    `         RAM: ${bytesText(hostBytes)} for the program and its context checkpoints`,
  ];
}

export function renderGpu({
  onGpu,
  expertsOnCpu,
  offload,
  run,
}: Pick<Recommendation, 'run'> &
  Partial<Pick<Recommendation, 'onGpu' | 'expertsOnCpu' | 'offload'>>): string[] {
  if (offload !== undefined) {
    return [
      `gpu      about ${splitText(offload)}, placed by llama.cpp`,
      '         do not add -ngl or --cpu-moe, which turn off its --fit',
      ...renderExpertCache(run, offload),
    ];
  }
  // A stored event may lack it.
  if (onGpu === undefined) return [];
  const whole = `gpu      roughly ${splitText(onGpu)}, with all layers on a GPU`;
  if (expertsOnCpu === undefined) return [whole];
  return [whole, `         roughly ${splitText(expertsOnCpu)}, with the experts in RAM`];
}

function renderExpertCache(run: string, { expertCache }: Offload): string[] {
  if (expertCache === undefined) return [];
  return [
    `cache    from llama.cpp ${EXPERT_CACHE_VERSION} on, this is often faster, and takes ${bytesText(expertCache.ramBytes)} of RAM:`,
    ...wrappedCommand('         ', withExpertCache(run, expertCache), process.stdout.columns),
  ];
}

/** Replaces `renderGpu` after an import, since its advice is about llama.cpp's options. */
export function renderImportedSplit(file: Recommendation | undefined): string[] {
  if (file?.offload === undefined) return [];
  return [
    `gpu      about ${splitText(file.offload)} in llama.cpp`,
    '         Ollama and LM Studio split a file in their own way',
  ];
}

export function splitText({ gpuBytes, cpuBytes }: MemorySplit): string {
  return `${bytesText(gpuBytes)} of VRAM and ${bytesText(cpuBytes)} of RAM`;
}
