/**
 * `quantd choose`: recommends a quantization type for a model and a machine.
 *
 *   arguments ──▶ daemon ──▶ ChoiceReport ──▶ a table and commands with their times, or one JSON object
 */

import { totalmem } from 'node:os';
import { Command } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { ChoiceReport, GpuChoice, TypeChoice } from '../../proto/reports/choice.ts';
import { gpuArguments, memoryArgument } from '../../proto/requests/memory-arguments.ts';
import { connect } from '../client/daemon.ts';
import {
  bytesText,
  countText,
  print,
  printJson,
  secondsText,
  tableText,
  wrappedCommand,
} from '../format.ts';
import { withShared } from '../options/shared-options.ts';
import { contextTokens, gpuOf, memorySize, VRAM_HELP } from '../options/size-options.ts';
import { sourceFields, withBaseOption, withHubOptions } from '../options/source-options.ts';
import { resolve } from '../system/paths.ts';
import { renderGpu, renderReserves } from '../views/gpu-view.ts';
import { scoreChunksOf, withScoringOptions } from './score.ts';

// The rest is for the system and other programs.
const FREE_SHARE = 0.75;
// The width of the table with its longest verdict.
const VERDICT_COLUMNS_MIN = 100;

export function addChooseCommand(program: Command): void {
  const command = program
    .command('choose')
    .description('find the best type that fits in a given amount of memory')
    .argument('<source>', 'checkpoint directory, GGUF, or org/name[@revision] on a hub')
    .option(
      '--fits <size>',
      "free VRAM or RAM of the machine that will run it, such as 8GB (default: 3/4 of this machine's RAM)",
      memorySize,
    )
    .option('--vram <size>', VRAM_HELP, memorySize)
    .option(
      '--fits-ctx <tokens>',
      'context length that must also fit, such as 32k (default: 8k)',
      contextTokens,
    )
    .addHelpText('after', '\nIt downloads only headers, and exits with 3 if no type fits.');
  withShared(withBaseOption(withHubOptions(command))).action(async (source, options) => {
    const fitsBytes = options.fits ?? Math.floor(totalmem() * FREE_SHARE);
    const memory = gpuOf(options) ?? { fitsBytes, context: options.fitsCtx };
    const request = {
      ...sourceFields(source, options),
      ...memory,
      out: resolve(),
      scoreChunks: scoreChunksOf(
        withScoringOptions(new Command()).parse([], { from: 'user' }).opts(),
      ),
    };
    const { client } = await connect(options);
    const report = (await client.ask('POST', '/v1/recipes/choose', request)) as ChoiceReport;
    const model = `${shellWord(source)}${options.base ? ` --base ${shellWord(options.base)}` : ''}`;
    const context = options.fitsCtx === undefined ? [] : ['--fits-ctx', String(options.fitsCtx)];
    const args = commandsOf(report, context);
    const make = (words: readonly string[]): string =>
      `quantd quantize ${model} ${words.join(' ')} --out .`;
    const best = report.best && { ...report.best, make: make(args.quick) };
    const mix = report.mix && args.best && { ...report.mix, make: make(args.best) };
    if (options.json) printJson({ type: 'choice', ...report, best, mix });
    else
      print([
        ...tableLines(report, options.fits),
        ...(best ? ['', ...adviceLines(best, mix)] : []),
        ...moreRamLines(report.gpu, [model, ...context].join(' ')),
      ]);
    if (best === undefined) process.exitCode = exitCodes.environment;
  });
}

function tableLines(report: ChoiceReport, fits: number | undefined): string[] {
  const { model, elements, gpu, types, best, typical, notices } = report;
  const columns = gpu ? ['size', 'VRAM', 'RAM', 'speed'] : ['size', 'memory', 'VRAM'];
  const scores = typical.map((_, index) => `KLD[${index + 1}]`);
  // The verdict on the chosen type follows below.
  const isNarrow = (process.stdout.columns || Infinity) < VERDICT_COLUMNS_MIN;
  const verdictText = (type: (typeof types)[number]): string => (isNarrow ? '' : type.verdict);
  const rows = types.map((type) => [
    `${type.ftype === best?.ftype ? '>' : ' '} ${type.ftype}`,
    bytesText(type.bytes),
    ...memoryCells(type),
    ...typical.map(({ divergences }) => divergences[type.ftype]?.toPrecision(2) ?? '–'),
    type.fits ? verdictText(type) : 'does not fit',
  ]);
  return [
    `model    ${model} · ${countText(elements)} weights`,
    ...memoryLines(report, fits),
    '',
    ...tableText(
      [['  type', ...columns, ...scores, ''], ...rows],
      columns.map((_, index) => index + 1),
    ),
    '',
    ...(gpu ? speedLegend(gpu) : []),
    'KLD is the typical KL divergence from the original, with an imatrix; lower is better, – is unknown',
    ...typical.map(({ model, how }, index) => `  [${index + 1}] ${model}, ${how}`),
    ...notices.map((text) => `note     ${text}`),
    ...(best
      ? []
      : ['', `none of these types fits: the smallest needs ${leastMemoryText(report)}`]),
  ];
}

function memoryLines(
  { fitsBytes, gpu, context, types }: ChoiceReport,
  fits: number | undefined,
): string[] {
  const tokens = `context of ${context} tokens`;
  const offload = types[0]?.offload;
  if (gpu === undefined || offload === undefined) {
    const whose = fits === undefined ? " (3/4 of this machine's RAM; see --fits)" : '';
    return [`memory   ${bytesText(fitsBytes)} of VRAM or RAM${whose} · ${tokens}`];
  }
  const ram =
    gpu.ramBytes === undefined ? 'for all layers' : `and ${bytesText(gpu.ramBytes)} of free RAM`;
  return [
    `memory   ${bytesText(gpu.vramBytes)} of VRAM ${ram} · ${tokens}`,
    ...renderReserves(offload),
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

function leastMemoryText({ types, gpu }: ChoiceReport): string {
  const needs = types.map(({ memoryBytes, offload }) =>
    offload ? offload.cpuBytes + offload.hostBytes : memoryBytes,
  );
  return `${bytesText(Math.min(...needs))}${gpu ? ' of RAM beside the card' : ''}`;
}

function moreRamLines(gpu: GpuChoice | undefined, args: string): string[] {
  if (gpu?.neededRamGb === undefined) return [];
  return [
    '',
    `more     Q4_K_M fits with ${gpu.neededRamGb} GiB of free RAM beside the card`,
    `try      quantd choose ${args} --vram ${memoryArgument(gpu.vramBytes)} --fits ${gpu.neededRamGb}GB`,
  ];
}

function memoryArguments({ fitsBytes, gpu }: ChoiceReport): string[] {
  return gpu === undefined ? ['--fits', memoryArgument(fitsBytes)] : gpuArguments(gpu);
}

/** The commands that make a file for this memory; the second is absent if it would make the same one. */
function commandsOf(
  report: ChoiceReport,
  context: readonly string[],
): { quick: string[]; best?: string[] } {
  const { best, isCalibrated, quickChunks } = report;
  const quick = ['--type', best?.ftype ?? ''];
  // Q8_0 does not use an imatrix.
  if (!isCalibrated || best?.ftype === 'Q8_0') return { quick };
  return {
    quick: [...quick, '--calibration', 'default', '--chunks', String(quickChunks)],
    best: [...memoryArguments(report), ...context, '--best'],
  };
}

interface Making {
  readonly make: string;
  readonly seconds: number | undefined;
}

function adviceLines(
  type: NonNullable<ChoiceReport['best']> & Making,
  best: Making | undefined,
): string[] {
  const time = ({ seconds }: Making): string =>
    seconds === undefined ? '' : ` · about ${secondsText(seconds)} here`;
  const lines = [
    `${best ? 'quick' : 'take '}    ${type.ftype} · ${bytesText(type.bytes)} · ${type.verdict}${time(type)}`,
    `make     ${type.make}`,
    ...wrappedCommand('run      ', type.run, process.stdout.columns),
    ...renderGpu(type),
  ];
  if (best === undefined) return lines;
  return [
    ...lines,
    '',
    `best     a refined mix that fills this memory, with less error${time(best)}`,
    `make     ${best.make}`,
  ];
}
