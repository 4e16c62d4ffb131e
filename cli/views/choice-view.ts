/** Which file to use, and how to run it. */

import type { Recommendation } from '../../proto/events/score.ts';
import { bytesText } from '../format.ts';
import { figureText } from './score-view.ts';

export function renderRecommendation(file: Recommendation): string[] {
  const { name, bytes, memoryBytes, context, kld, verdict, run } = file;
  const memory = `${bytesText(memoryBytes)} of memory with a context of ${context} tokens`;
  return [
    '',
    `use      ${name} · ${bytesText(bytes)} · ${memory}`,
    ...(kld ? [`score    KL divergence ${figureText(kld)} · ${verdict}`] : []),
    `run      ${run}`,
    ...renderGpu(file),
  ];
}

/** After `--refine`, which writes two files of each size. */
export function renderTwins(files: readonly string[]): string[] {
  const twins = files.filter((file) => {
    const plain = file.replace(/(?:(?<=_MIX)|_)R\.gguf$/, '.gguf');
    return plain !== file && files.includes(plain);
  });
  return twins.length === 0
    ? []
    : [
        '',
        ...twins.map((file) => `use      ${file} · refined, to have less error at the same size`),
      ];
}

export function renderGpu({
  memoryBytes,
  expertsOnCpu: split,
}: Pick<Recommendation, 'memoryBytes' | 'expertsOnCpu'>): string[] {
  const whole = `gpu      add -ngl 999: about ${bytesText(memoryBytes)} of VRAM`;
  if (split === undefined) return [whole];
  const memory = `${bytesText(split.gpuBytes)} of VRAM and ${bytesText(split.cpuBytes)} of RAM`;
  return [whole, `         with --cpu-moe too (experts on the CPU): ${memory}`];
}
