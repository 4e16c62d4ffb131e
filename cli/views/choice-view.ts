/** Which file to use, and how to run it. */

import type { EventOf } from '../../proto/events/events.ts';
import type { Recommendation } from '../../proto/events/score.ts';
import { bytesText } from '../../proto/sizes.ts';
import { errorChangeText, wrappedCommand } from '../format.ts';
import { commandText } from '../program-name.ts';
import { renderGpu, totalMemory } from './gpu-view.ts';
import { figureText } from './score-view.ts';
import { renderTuneAdvice } from './tune-view.ts';

/** llama.cpp's installer provides `llama cli` and `llama serve` in place of separate programs. */
function toSubcommand(command: string): string {
  const [program = ''] = command.split(' ');
  return program === 'llama-server' ? 'llama serve' : program.replace('-', ' ');
}

export function renderRecommendation(file: Recommendation, columns?: number): string[] {
  const { name, bytes, context, kld, verdict, mmproj, run } = file;
  const memory = `${bytesText(totalMemory(file))} of memory with a context of ${context} tokens`;
  return [
    '',
    `use      ${name} · ${bytesText(bytes)} · ${memory}`,
    ...(kld ? [`score    KL divergence ${figureText(kld)} · ${verdict}`] : []),
    ...renderGain(file),
    ...renderTuneAdvice(file.tune),
    ...wrappedCommand('run      ', run, columns),
    `         if llama.cpp is a single program, start with: ${toSubcommand(run)}`,
    ...(mmproj
      ? [`         for text only, omit --mmproj and save ${bytesText(mmproj.bytes)} of memory`]
      : []),
    ...renderGpu(file),
  ];
}

/** `31 % less error`; undefined if the file was not compared with a plain type. */
export function gainText({ kld, plain }: Recommendation): string | undefined {
  if (kld === undefined || plain === undefined || plain.kld.value === 0) return undefined;
  return errorChangeText(1 - kld.value / plain.kld.value);
}

function renderGain(file: Recommendation): string[] {
  const [gain, plain] = [gainText(file), file.plain];
  if (gain === undefined || plain === undefined) return [];
  const other = `plain ${plain.name} (${bytesText(plain.bytes)}, ${figureText(plain.kld)})`;
  return [`gain     ${gain} than ${other}`];
}

/** Ends a run whose mix scored no better than the plain type. */
export function renderPlainCommand(file: Recommendation | undefined): string[] {
  if (file?.plain === undefined || file.plainArgs === undefined) return [];
  return [
    `instead  use plain ${file.plain.name}, which scored at least as well`,
    `make     ${commandText(file.plainArgs)}`,
  ];
}

/** Ends a run that has left out the encoders of its model. */
export function renderTextOnly(plan: EventOf<'plan'> | undefined): string[] {
  return plan?.isTextOnly ? ['input    text only: these files cannot read pictures or sound'] : [];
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
