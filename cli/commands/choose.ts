/**
 * `quantd choose`: recommends a quantization type for a model and a machine.
 *
 *   arguments ──▶ daemon ──▶ ChoiceReport ──▶ its commands ──▶ views/choose-view.ts, or one JSON object
 */

import { totalmem } from 'node:os';
import { Command } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { ChoiceReport, ChosenType } from '../../proto/reports/choice.ts';
import { gpuArguments, memoryArgument } from '../../proto/requests/memory-arguments.ts';
import { connect } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { withShared } from '../options/shared-options.ts';
import { contextTokens, gpuOf, memorySize, VRAM_HELP } from '../options/size-options.ts';
import { sourceFields, withBaseOption, withHubOptions } from '../options/source-options.ts';
import { programName } from '../program-name.ts';
import { resolve } from '../system/paths.ts';
import { type Choice, renderChoice } from '../views/choose-view.ts';
import { scoreChunksOf, withScoringOptions } from './score.ts';

// The rest is for the system and other programs.
const FREE_SHARE = 0.75;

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
    const base = options.base ? ['--base', options.base] : [];
    const choice = withCommands(report, {
      program: options.json ? 'quantd' : programName(),
      model: [source, ...base].map(shellWord),
      context: options.fitsCtx === undefined ? [] : ['--fits-ctx', String(options.fitsCtx)],
    });
    if (options.json) printJson({ type: 'choice', ...choice });
    else print(renderChoice(choice, { isDefaultMemory: options.fits === undefined }));
    if (report.best === undefined) process.exitCode = exitCodes.environment;
  });
}

/** The words that the printed commands repeat from the user's. */
interface TypedWords {
  readonly program: string;
  readonly model: readonly string[];
  readonly context: readonly string[];
}

function withCommands(report: ChoiceReport, { program, model, context }: TypedWords): Choice {
  const { best, mix, recommended, recommendedMix, gpu } = report;
  const quantize = (...options: string[]): string =>
    [program, 'quantize', ...model, ...options, '--out', '.'].join(' ');
  const quick = ({ ftype }: ChosenType): string[] => {
    // Q8_0 does not use an imatrix.
    if (!report.isCalibrated || ftype === 'Q8_0') return ['--type', ftype];
    return ['--type', ftype, '--calibration', 'default', '--chunks', String(report.quickChunks)];
  };
  const memory = gpu ? gpuArguments(gpu) : ['--fits', memoryArgument(report.fitsBytes)];
  // Beside a type, --fits would ask for a second file.
  const card = gpu ? [...gpuArguments({ vramBytes: gpu.vramBytes }), ...context] : [];
  const moreRam = gpu?.neededRamGb && ['--fits', `${gpu.neededRamGb}GB`];
  return {
    ...report,
    best: best && { ...best, make: quantize(...quick(best)) },
    mix: mix && { ...mix, make: quantize(...memory, ...context, '--best') },
    recommended: recommended && { ...recommended, make: quantize(...quick(recommended), ...card) },
    recommendedMix: recommended &&
      recommendedMix && {
        ...recommendedMix,
        make: quantize('--type', recommended.ftype, ...card, '--best'),
      },
    withMoreRam: moreRam ? [program, 'choose', ...model, ...card, ...moreRam].join(' ') : undefined,
  };
}
