/**
 * `quantd choose`: recommends a quantization type for a model and a machine.
 *
 *   arguments ──▶ daemon ──▶ ChoiceReport ──▶ its commands ──▶ views/choose-view.ts, or one JSON object
 */

import { Command } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { ChoiceReport, ChosenType } from '../../proto/reports/choice.ts';
import {
  cardOptions,
  fillingOptions,
  type OutputOptions,
  outputArguments,
  quickOptions,
  sizedOptions,
} from '../../proto/reports/choice-options.ts';
import type { Computer } from '../../proto/reports/computer.ts';
import { connect } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { memorySize } from '../options/option-values.ts';
import { withShared } from '../options/shared-options.ts';
import {
  cacheOf,
  cacheTypeOption,
  contextTokens,
  gpuOf,
  VRAM_HELP,
} from '../options/size-options.ts';
import { sourceFields, withBaseOption, withHubOptions } from '../options/source-options.ts';
import { programName } from '../program-name.ts';
import { resolve } from '../system/paths.ts';
import { type Choice, renderChoice } from '../views/choose-view.ts';
import { scoreChunksOf, withScoringOptions } from './score.ts';

export function addChooseCommand(program: Command): void {
  const command = program
    .command('choose')
    .description('find the best type that fits in a given amount of memory')
    .argument('<source>', 'checkpoint directory, GGUF, or org/name[@revision] on a hub')
    .option(
      '--fits <size>',
      'free VRAM or RAM of the machine that will run it, such as 8GB (default: what this machine can spare)',
      memorySize,
    )
    .option('--vram <size>', VRAM_HELP, memorySize)
    .option(
      '--fits-ctx <tokens>',
      'context length that must also fit, such as 32k (default: 8k)',
      contextTokens,
    )
    .addOption(cacheTypeOption())
    .option('--no-times', 'answer sooner, without estimating how long each command takes')
    .addHelpText('after', '\nIt downloads only headers, and exits with 3 if no type fits.');
  withShared(withBaseOption(withHubOptions(command))).action(async (source, options) => {
    const fields = sourceFields(source, options);
    const { client } = await connect(options);
    const gpu = gpuOf(options);
    const computer = gpu ? undefined : ((await client.ask('GET', '/v1/computer')) as Computer);
    const fitsBytes = options.fits ?? computer?.usableBytes ?? 0;
    const memory = gpu ?? { fitsBytes, ...cacheOf(options) };
    const request = {
      ...fields,
      ...memory,
      out: resolve(),
      skipsTimes: options.times ? undefined : (true as const),
      scoreChunks: scoreChunksOf(
        withScoringOptions(new Command()).parse([], { from: 'user' }).opts(),
      ),
    };
    const report = await client.choose(request, (notice) =>
      options.json ? printJson(notice) : print([`note     ${notice.text}`]),
    );
    const choice = withCommands(report, computer, {
      program: options.json ? 'quantd' : programName(),
      // A name that starts with a dash would be read as an option.
      model: [source.replace(/^-/, './-'), ...sourceArguments(options)].map(shellWord),
      context: options.fitsCtx,
    });
    if (options.json) printJson({ type: 'choice', ...choice });
    else print(renderChoice(choice, options.fits === undefined ? computer : undefined));
    if (report.best === undefined) process.exitCode = exitCodes.environment;
  });
}

/** The options without which a suggested command would not find the model. */
function sourceArguments({ base, hubUrl }: { base?: string; hubUrl?: string }): string[] {
  const isTyped = hubUrl && hubUrl !== process.env['HF_ENDPOINT'];
  return [...(base ? ['--base', base] : []), ...(isTyped ? ['--hub-url', hubUrl] : [])];
}

/** The user's arguments, repeated in suggested commands. */
interface TypedWords {
  readonly program: string;
  readonly model: readonly string[];
  readonly context: number | undefined;
}

function withCommands(
  report: ChoiceReport,
  computer: Computer | undefined,
  { program, model, context }: TypedWords,
): Choice {
  const { best, mix, recommended, recommendedMix, onCard, onCardMix, gpu, cacheType } = report;
  const command = (name: string, options: OutputOptions): string =>
    [program, name, ...model, ...outputArguments(options)].join(' ');
  const quantize = (options: OutputOptions): string => `${command('quantize', options)} --out .`;
  const makeType = ({ ftype, isSource }: ChosenType, memory: OutputOptions): string | undefined =>
    isSource ? undefined : quantize({ ...quickOptions(report, ftype), ...memory });
  const card = cardOptions(report, context);
  const beside = { fitsBytes: computer?.usableBytes, context, cacheType };
  const neededRamBytes = gpu?.neededRamGb && gpu.neededRamGb * 1024 ** 3;
  return {
    ...report,
    best: best && { ...best, make: makeType(best, { context, cacheType }) },
    mix: mix && { ...mix, make: quantize(fillingOptions(report, context)) },
    recommended: recommended && { ...recommended, make: makeType(recommended, card) },
    recommendedMix: recommended &&
      recommendedMix && {
        ...recommendedMix,
        make: quantize(sizedOptions(report, recommended.ftype, context)),
      },
    onCard: onCard && { ...onCard, make: makeType(onCard, card) },
    onCardMix: onCardMix && { ...onCardMix, make: quantize({ ...card, best: true }) },
    withMoreRam: neededRamBytes
      ? command('choose', { ...card, fitsBytes: neededRamBytes })
      : undefined,
    detectedCard: computer?.card && {
      ...computer.card,
      choose: command('choose', { ...beside, vramBytes: computer.card.vramBytes }),
    },
    unknownCard:
      computer?.unknownCard === undefined
        ? undefined
        : { name: computer.unknownCard, choose: `${command('choose', beside)} --vram SIZE` },
  };
}
