/** Shows the answer of `quantd choose`: a table of types, and the commands that make the chosen ones. */

import {
  type ChoiceAdvice,
  type ChoiceReport,
  type ChosenType,
  type GpuChoice,
  listDistinctTypes,
  type TypeChoice,
} from '../../proto/reports/choice.ts';
import type { Computer, GraphicsCard } from '../../proto/reports/computer.ts';
import { bytesText, sizeText } from '../../proto/sizes.ts';
import { countText, secondsText, tableText, wrappedCommand } from '../format.ts';
import { renderGpu, renderReserves } from './gpu-view.ts';

interface Makeable {
  /** The quantd command that makes the file; absent if the source is that file. */
  readonly make: string | undefined;
  readonly seconds: number | undefined;
}

export interface Choice extends ChoiceReport {
  readonly best: (ChosenType & Makeable) | undefined;
  readonly mix: Makeable | undefined;
  readonly recommended?: (ChosenType & Makeable) | undefined;
  readonly recommendedMix?: Makeable | undefined;
  readonly onCard?: (ChosenType & Makeable) | undefined;
  readonly onCardMix?: Makeable | undefined;
  /** The `choose` command for enough RAM to hold Q4_K_M; absent if that fits already. */
  readonly withMoreRam?: string | undefined;
  /** This machine's card, and the `choose` command that uses it; absent with `--vram`. */
  readonly detectedCard?: (GraphicsCard & { readonly choose: string }) | undefined;
  /** The same for a card whose size the user has to fill in. */
  readonly unknownCard?: { readonly name: string; readonly choose: string } | undefined;
}

/** @param computer set if the memory is this machine's, and not one that the user has given */
export function renderChoice(choice: Choice, computer: Computer | undefined): string[] {
  const head = [
    `model    ${choice.model} · ${countText(choice.elements)} weights`,
    ...renderMemory(choice, computer),
    '',
  ];
  const texts = [...choice.notices, ...choice.advice.map(adviceText)];
  const notes = [...texts.map((text) => `note     ${text}`), ...renderCard(choice)];
  if (choice.best !== undefined)
    return [...head, ...renderTable(choice), ...notes, '', ...renderAdvice(choice, choice.best)];
  return [
    ...head,
    `no type fits: the smallest needs ${leastMemoryText(choice)}`,
    ...renderMoreRam(choice),
    ...notes,
  ];
}

function adviceText(advice: ChoiceAdvice): string {
  switch (advice.kind) {
    case 'trained-context':
      return `the model was trained for at most ${advice.tokens} tokens`;
    case 'more-ram':
      return `the smallest usable type is ${advice.ftype}, which needs ${bytesText(advice.ramBytes)} of free memory (--fits)`;
    case 'cache-type':
      return `with --cache-type ${advice.cacheType}, ${advice.ftype} ${advice.isOnCard ? 'stays on the card' : 'fits'}`;
    case 'shorter-context':
      return `with --fits-ctx ${advice.tokens}, ${advice.ftype} fits`;
    case 'if-vram':
      return `if this memory is VRAM, ${advice.ftype} fits too: llama.cpp keeps ${sizeText(advice.cpuBytes)} in RAM`;
    case 'card-and-ram':
      return 'a mixture of experts can use a graphics card and RAM together: give both sizes, as in --vram 8GB --fits 24GB';
    case 'imatrix':
      return 'quantd cannot compute an importance matrix for this model; without --imatrix, expect more loss than shown';
  }
}

function renderCard({ detectedCard: card, unknownCard }: Choice): string[] {
  if (unknownCard !== undefined) {
    return [
      `card     this machine has a graphics card (${unknownCard.name}) of unknown size, which this answer does not count`,
      `try      ${unknownCard.choose}`,
    ];
  }
  if (card === undefined) return [];
  return [
    `card     this machine has ${bytesText(card.vramBytes)} of VRAM (${card.name}), which this answer does not count`,
    `try      ${card.choose}`,
  ];
}

function renderMemory(
  { fitsBytes, gpu, context, cacheType, types }: Choice,
  computer: Computer | undefined,
): string[] {
  const tokens = `context of ${context} tokens${cacheType ? ` in a ${cacheType} cache` : ''}`;
  const offload = types[0]?.offload;
  if (gpu === undefined || offload === undefined) {
    const share = computer?.hasUnifiedMemory
      ? "what the GPU may use of this machine's unified memory"
      : "3/4 of this machine's RAM";
    const whose = computer ? ` (${share}; see --fits)` : '';
    return [`memory   ${bytesText(fitsBytes)} of VRAM or RAM${whose} · ${tokens}`];
  }
  const ram = gpu.ramBytes === undefined ? '' : ` and ${bytesText(gpu.ramBytes)} of free RAM`;
  return [
    `memory   ${bytesText(gpu.vramBytes)} of VRAM${ram} · ${tokens}`,
    ...renderReserves(offload),
  ];
}

function renderTable(choice: Choice): string[] {
  const { gpu, best, recommended, typical } = choice;
  const first = (recommended ?? best)?.ftype;
  const shown = listDistinctTypes(choice);
  const columns = gpu ? ['size', 'VRAM', 'RAM', 'speed'] : ['size', 'memory', 'VRAM'];
  const scores = typical.map((_, index) => `KLD[${index + 1}]`);
  const tooLarge = gpu && gpu.ramBytes === undefined ? 'needs RAM too' : 'does not fit';
  const layOut = (verdictText: (type: TypeChoice) => string): string[] => {
    const rows = shown.map((type) => [
      `${type.ftype === first ? '>' : ' '} ${type.ftype}`,
      bytesText(type.bytes),
      ...memoryCells(type),
      ...typical.map(({ divergences }) => divergences[type.ftype]?.toPrecision(2) ?? '–'),
      type.fits ? verdictText(type) : tooLarge,
    ]);
    const numbers = columns.map((_, index) => index + 1);
    return tableText([['  type', ...columns, ...scores, ''], ...rows], numbers);
  };
  const wide = layOut(({ verdict }) => verdict);
  const isTooWide = wide.some((line) => line.length > (process.stdout.columns || Infinity));
  return [
    // The verdicts on the chosen types follow below.
    ...(isTooWide ? layOut(() => '') : wide),
    '',
    ...(gpu ? speedLegend(gpu) : []),
    'KLD is the typical KL divergence from the original, with an imatrix; lower is better, – is unknown',
    ...typical.map(({ model, how }, index) => `  [${index + 1}] ${model}, ${how}`),
  ];
}

function memoryCells({ memoryBytes, onGpu, offload, relativeSpeed = 1 }: TypeChoice): string[] {
  if (offload === undefined) return [bytesText(memoryBytes), bytesText(onGpu.gpuBytes)];
  return [bytesText(offload.gpuBytes), bytesText(offload.cpuBytes), `${relativeSpeed.toFixed(1)}×`];
}

function speedLegend({ bandwidth: { vram, ram } }: GpuChoice): string[] {
  return [
    `speed is relative to Q4_K_M, assuming ${vram / 1e9} GB/s for VRAM and ${ram / 1e9} GB/s for RAM`,
    '  IQ2 and IQ3 types in RAM can be slower than this estimate',
  ];
}

function leastMemoryText({ types, gpu }: Choice): string {
  const needs = types.map(({ memoryBytes, offload }) =>
    offload ? offload.cpuBytes + offload.hostBytes : memoryBytes,
  );
  return `${bytesText(Math.min(...needs))}${gpu ? ' of RAM beside the card' : ''}`;
}

function renderAdvice(choice: Choice, best: ChosenType & Makeable): string[] {
  const { recommended = best, recommendedMix, mix, onCard, onCardMix } = choice;
  const faster = onCard
    ? ['', ...renderType('faster', onCard), ...renderMix('that stays on the card', onCardMix)]
    : [];
  if (recommended.ftype === best.ftype) {
    const moreRam = renderMoreRam(choice);
    return [
      ...renderType(mix ? 'quick' : 'take', recommended),
      ...renderMix('that fills this memory', mix),
      ...faster,
      ...(moreRam.length > 0 ? ['', ...moreRam] : []),
    ];
  }
  return [
    ...renderType('take', recommended),
    ...renderMix('of that size', recommendedMix),
    ...faster,
    ...(best.ftype === onCard?.ftype
      ? []
      : ['', ...renderType(best.bytes > recommended.bytes ? 'larger' : 'smaller', best)]),
  ];
}

function renderType(label: string, type: ChosenType & Makeable): string[] {
  return [
    `${label.padEnd(9)}${type.ftype} · ${bytesText(type.bytes)} · ${type.verdict}${timeText(type)}`,
    ...(type.make === undefined ? [] : [`make     ${type.make}`]),
    ...wrappedCommand('run      ', type.run, process.stdout.columns),
    ...renderGpu(type),
  ];
}

function renderMix(size: string, mix: Makeable | undefined): string[] {
  if (mix === undefined) return [];
  return [
    '',
    `best     a refined mix ${size}, with less error${timeText(mix)}`,
    `make     ${mix.make}`,
  ];
}

function timeText({ seconds }: Makeable): string {
  return seconds === undefined ? '' : ` · about ${secondsText(seconds)} here`;
}

function renderMoreRam({ gpu, withMoreRam }: Choice): string[] {
  if (withMoreRam === undefined) return [];
  return [
    `more     Q4_K_M fits with ${gpu?.neededRamGb} GiB of free RAM beside the card`,
    `try      ${withMoreRam}`,
  ];
}
