/**
 * `quantd choose`: recommends a quantization type for a model and a machine.
 *
 *   arguments ──▶ daemon ──▶ ChoiceReport ──▶ a table and commands with their times, or one JSON object
 */

import { totalmem } from 'node:os';
import { Command } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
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
import { contextTokens, memorySize } from '../options/size-options.ts';
import { sourceFields, withBaseOption, withHubOptions } from '../options/source-options.ts';
import { resolve } from '../system/paths.ts';
import { renderGpu } from '../views/choice-view.ts';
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
    .option(
      '--fits-ctx <tokens>',
      'context length that must also fit, such as 32k (default: 8k)',
      contextTokens,
    )
    .addHelpText('after', '\nIt downloads only headers, and exits with 3 if no type fits.');
  withShared(withBaseOption(withHubOptions(command))).action(async (source, options) => {
    const fitsBytes = options.fits ?? Math.floor(totalmem() * FREE_SHARE);
    const request = {
      ...sourceFields(source, options),
      fitsBytes,
      context: options.fitsCtx,
      out: resolve(),
      scoreChunks: scoreChunksOf(
        withScoringOptions(new Command()).parse([], { from: 'user' }).opts(),
      ),
    };
    const { client } = await connect(options);
    const report = (await client.ask('POST', '/v1/recipes/choose', request)) as ChoiceReport;
    const args = commandsOf(report, options.fitsCtx !== undefined);
    const make = (words: readonly string[]): string =>
      `quantd quantize ${shellWord(source)}${options.base ? ` --base ${shellWord(options.base)}` : ''} ${words.join(' ')} --out .`;
    const best = report.best && { ...report.best, make: make(args.quick) };
    const mix = report.mix && args.best && { ...report.mix, make: make(args.best) };
    if (options.json) printJson({ type: 'choice', ...report, best, mix });
    else
      print([
        ...tableLines(report, options.fits),
        ...(best ? ['', ...adviceLines(best, mix)] : []),
      ]);
    if (best === undefined) process.exitCode = exitCodes.environment;
  });
}

function tableLines(report: ChoiceReport, fits: number | undefined): string[] {
  const { model, elements, fitsBytes, context, types, best, typical, notices } = report;
  const least = Math.min(...types.map(({ memoryBytes }) => memoryBytes));
  const scores = typical.map((_, index) => `KLD[${index + 1}]`);
  // The verdict on the chosen type follows below.
  const isNarrow = (process.stdout.columns || Infinity) < VERDICT_COLUMNS_MIN;
  const verdictText = (type: (typeof types)[number]): string => (isNarrow ? '' : type.verdict);
  const rows = types.map((type) => [
    `${type.ftype === best?.ftype ? '>' : ' '} ${type.ftype}`,
    bytesText(type.bytes),
    bytesText(type.memoryBytes),
    bytesText(type.onGpu.gpuBytes),
    ...typical.map(({ divergences }) => divergences[type.ftype]?.toPrecision(2) ?? '–'),
    type.fits ? verdictText(type) : 'does not fit',
  ]);
  const whose = fits === undefined ? " (3/4 of this machine's RAM; see --fits)" : '';
  return [
    `model    ${model} · ${countText(elements)} weights`,
    `memory   ${bytesText(fitsBytes)} of VRAM or RAM${whose} · context of ${context} tokens`,
    '',
    ...tableText([['  type', 'size', 'memory', 'VRAM', ...scores, ''], ...rows], [1, 2, 3]),
    '',
    'KLD is the typical KL divergence from the original, with an imatrix; lower is better, – is unknown',
    ...typical.map(({ model, how }, index) => `  [${index + 1}] ${model}, ${how}`),
    ...notices.map((text) => `note     ${text}`),
    ...(best ? [] : ['', `none of these types fits: the smallest needs ${bytesText(least)}`]),
  ];
}

/** The commands that make a file for this memory; the second is absent if it would make the same one. */
function commandsOf(
  report: ChoiceReport,
  isContextGiven: boolean,
): { quick: string[]; best?: string[] } {
  const { best, isCalibrated, quickChunks, fitsBytes, context } = report;
  const quick = ['--type', best?.ftype ?? ''];
  // Q8_0 does not use an imatrix.
  if (!isCalibrated || best?.ftype === 'Q8_0') return { quick };
  const quarters = (4 * fitsBytes) / 1024 ** 3;
  const fits = Number.isInteger(quarters)
    ? `${quarters / 4}GB`
    : `${Math.floor((10 * fitsBytes) / 1024 ** 2) / 10}MB`;
  const longer = isContextGiven ? ['--fits-ctx', String(context)] : [];
  const chunks = quickChunks === undefined ? [] : ['--chunks', String(quickChunks)];
  return {
    quick: [...quick, '--calibration', 'default', ...chunks],
    best: ['--fits', fits, ...longer, '--best'],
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
