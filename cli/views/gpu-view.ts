/** Shows how a file is split between a graphics card and RAM. */

import type { MemorySplit, Offload, Recommendation } from '../../proto/events/score.ts';
import { bytesText } from '../../proto/sizes.ts';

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
}: Partial<Pick<Recommendation, 'onGpu' | 'expertsOnCpu' | 'offload'>>): string[] {
  if (offload !== undefined) {
    return [
      `gpu      about ${splitText(offload)}, placed by llama.cpp`,
      '         do not add -ngl or --cpu-moe, which turn off its --fit',
    ];
  }
  // A stored event may lack it.
  if (onGpu === undefined) return [];
  const whole = `gpu      roughly ${splitText(onGpu)}, with all layers on a GPU`;
  if (expertsOnCpu === undefined) return [whole];
  return [whole, `         roughly ${splitText(expertsOnCpu)}, with the experts in RAM`];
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
