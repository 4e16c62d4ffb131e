/**
 * Quantize, plan, convert and mmproj: the commands that create GGUFs from a checkpoint or another GGUF.
 *
 *   arguments ──▶ QuantizeRequest ──▶ the daemon
 */

import { statSync } from 'node:fs';
import { basename, dirname, join, sep } from 'node:path';
import { type Command, Option } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { MMPROJ_TYPES } from '../../proto/requests/mmproj-types.ts';
import type { QuantizeRequest } from '../../proto/requests/requests.ts';
import { runAndImport } from '../import/import-outputs.ts';
import { allowOption } from '../options/allow-option.ts';
import {
  calibrationOf,
  declinesCalibration,
  withCalibrationOptions,
} from '../options/calibration-options.ts';
import { withHeaderOptions } from '../options/header-options.ts';
import { noMtpOption } from '../options/mtp-option.ts';
import {
  collect,
  givenFile,
  layers,
  metadataFile,
  mmprojTypes,
  names,
  partBytes,
  tensorTypeFile,
  tensorTypes,
  wholeNumber,
} from '../options/option-values.ts';
import {
  type None,
  type OptionsOf,
  spreadOption,
  verboseOption,
  withDaemonOptions,
  withGroup,
  withQueueOptions,
} from '../options/shared-options.ts';
import { cacheOf, listGpus, sizesOf, withSizeOptions } from '../options/size-options.ts';
import {
  matrixFile,
  sourceFields,
  sourceOf,
  sourcesOf,
  withMoreSources,
  withSourceOptions,
} from '../options/source-options.ts';
import { showPlan } from '../run/confirm-run.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';
import { openTarget, withTargetOptions } from './import.ts';
import { type ScoringOptions, scoreChunksOf, withScoringOptions } from './score.ts';

type QuantizeOptions = OptionsOf<typeof withRecipeOptions> & { out: string; overwrite?: true };
/** Refuses options that contradict each other. */
export type Usage = Pick<Command, 'error'>;

export function addQuantizeCommand(program: Command): void {
  const command = program
    .command('quantize')
    .description('quantize a checkpoint or a GGUF to one or more types');
  const quantize = withGroup(withScoringOptions(withRecipeOptions(command)), withTargetOptions)
    .requiredOption(
      '-o, --out <dir>',
      'output directory, or FILE.gguf for one type; unfinished outputs are resumed',
    )
    .option(
      '--overwrite',
      'replace the outputs of another run, and an imported model of the same name',
    )
    .addOption(
      new Option('--keep-existing', 'refuse to give a finished file a new header').conflicts(
        'overwrite',
      ),
    )
    .option('-y, --yes', 'do not ask before a run of more than ten minutes')
    .option('--dry-run', 'show sizes and estimated time; write nothing')
    .addOption(spreadOption());
  withMoreSources(withQueueOptions(quantize)).action(async (first, more, options) => {
    const dryRun = options.dryRun ?? false;
    const sources = sourcesOf(first, more, options, command);
    const requests = sources.map((source) => ({
      ...quantizeRequest(source, options, command),
      keepExisting: options.keepExisting,
      dryRun,
    }));
    if (requests.length > 1 && (options.ollama !== undefined || options.lmStudio)) {
      command.error('error: --ollama and --lm-studio take one source');
    }
    const target = await openTarget(options);
    const [request] = requests;
    if (target === undefined || request === undefined)
      return await submit({ ...options, sources }, requests);
    return await submit(options, request, (client, submission, screen) =>
      runAndImport(client, { ...submission, request }, target, screen),
    );
  });
}

export function addPlanCommand(program: Command): void {
  const command = program
    .command('plan')
    .description('estimate the time, memory and disk that a run takes on each machine');
  const plan = withScoringOptions(withRecipeOptions(command))
    .option('-o, --out <dir>', 'where the outputs would go (default: here)')
    .addOption(verboseOption())
    .addHelpText('after', '\nIt writes nothing, and exits with 3 if the run does not fit.');
  withDaemonOptions(plan).action((source, options) =>
    submit(options, planRequest(source, options, command), showPlan),
  );
}

/** Beside types alone, `--fits-ctx` and `--cache-type` are for the llama.cpp command that the run prints. */
function fieldsWithContext(...[source, options, command]: Parameters<typeof recipeFields>) {
  const { fitsCtx, cacheType, ...others } = options;
  const { type, fits, vram } = options;
  if ((fitsCtx ?? cacheType) === undefined || type.length === 0 || (fits ?? vram) !== undefined)
    return recipeFields(source, options, command);
  return { ...recipeFields(source, others, command), ...cacheOf(options) };
}

export function quantizeRequest(
  source: string,
  options: QuantizeOptions & ScoringOptions,
  command: Usage,
): QuantizeRequest {
  const request = fieldsWithContext(source, options, command);
  const { best, types, sizes, gpu, recipe, like } = request;
  if (best && types.length === 0 && (sizes ?? gpu ?? recipe ?? like) === undefined) {
    command.error('error: --best needs a size: add --fits 16GB, --size 4GB or --type Q4_K_M');
  }
  return { ...request, scoreChunks: best && scoreChunksOf(options), dryRun: false };
}

export function planRequest(
  source: string,
  options: OptionsOf<typeof withRecipeOptions> & ScoringOptions & { out?: string },
  command: Usage,
): QuantizeRequest {
  const request = fieldsWithContext(source, { ...options, out: options.out ?? '.' }, command);
  return {
    ...request,
    scoreChunks: scoreChunksOf(options),
    dryRun: true,
    isForecast: true,
  };
}

export function addConvertCommand(program: Command): void {
  const convert = program
    .command('convert')
    .description('convert a checkpoint to an unquantized GGUF')
    .requiredOption('--type <type>', 'BF16, F16 or F32')
    .addOption(
      new Option(
        '--adapter-only',
        "write a LoRA adapter alone, for llama.cpp's --lora (default type: F32)",
      )
        .implies({ type: 'F32' })
        .conflicts('metadata'),
    );
  addConversion(convert, undefined);
  const mmproj = program
    .command('mmproj')
    .description("convert a checkpoint's vision and audio encoders to a separate GGUF")
    .option('--type <type>', MMPROJ_TYPES.join(', '), 'F16');
  addConversion(mmproj, true);
}

function resolveOutputFile(out: string, command: Pick<Command, 'error'>): string {
  const path = resolve(out);
  const isFolder = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  if (isFolder || out.endsWith('/') || out.endsWith(sep)) {
    command.error(`error: --out must name a file, such as ${shellWord(join(out, 'model.gguf'))}`);
  }
  return path;
}

function addConversion(
  typed: Command<[], { type: string; adapterOnly?: true }>,
  mmproj: true | undefined,
): void {
  const command = typed
    .argument('<source>', 'checkpoint directory, or org/name[@revision] on a hub')
    .requiredOption('-o, --out <file>', 'output file')
    .option('--name <model>', "the model's name in metadata")
    .option('--metadata <file>', 'general.* metadata, as JSON or a JSON file', metadataFile)
    .addOption(allowOption())
    .option('--overwrite', 'overwrite an existing file')
    .option('-y, --yes', 'accepted as in quantize; this command never asks');
  withQueueOptions(withSourceOptions(command)).action((source, options) =>
    submit(options, {
      kind: 'convert',
      mmproj,
      adapterOnly: options.adapterOnly,
      ...sourceFields(source, options),
      type: options.type,
      out: resolveOutputFile(options.out, command),
      name: options.name,
      metadata: options.metadata,
      allow: options.allow,
      overwrite: options.overwrite ?? false,
    }),
  );
}

/** SOURCE, and every option that describes the outputs. */
export function withRecipeOptions(command: Command) {
  const sourced = command.argument(
    '<source>',
    'checkpoint directory, a GGUF (any part of a split one), or org/name[@revision] on a hub',
  );
  const typed = withGroup(withGroup(sourced, withOutputOptions), withHeaderOptions<[], None>);
  const described = withGroup(typed, withSizeOptions);
  const measured = withGroup(
    withGroup(described, withRefineOptions),
    withCalibrationOptions<[], None>,
  );
  return withSourceOptions(measured)
    .addOption(
      new Option(
        '--stream',
        'download, use and delete the source a few layers at a time (default: if it does not fit on the disk)',
      ).conflicts(['keepSource', 'keepMoments', 'minExpertTokens']),
    )
    .option(
      '--pool-outputs',
      'write the outputs to the disks of all machines, then collect them here',
    )
    .option('--leave', 'write the outputs to the disks of all machines, and do not collect them');
}

function withRefineOptions(command: Command) {
  return command
    .option(
      '--refine',
      'also write a refined output, with less error at the same size, as NAME-TYPE_R.gguf (docs/quantize.md)',
    )
    .option('--keep-moments', 'keep the Gram matrices of --refine for later runs');
}

function likeOption() {
  return new Option(
    '--like <file>',
    'take the tensor types of a GGUF (a path, or org/name:TYPE), or all sizes of a release (docs/recipe.md)',
  ).conflicts('recipe');
}

function withOutputOptions(command: Command) {
  return command
    .option('--type <types>', 'one or more types, such as Q4_K_M,Q8_0', names, [])
    .option('--recipe <file>', 'take the outputs from a recipe (docs/recipe.md); --type adds more')
    .addOption(likeOption())
    .option(
      '--name <model>',
      "the model's name in metadata and file names (for a GGUF source, only in file names)",
    )
    .option(
      '--tensor-type <pattern=type>',
      'type for the tensors whose names match (repeatable)',
      tensorTypes,
      [],
    )
    .option(
      '--tensor-type-file <file>',
      'read --tensor-type rules from a file, one per line; these take precedence',
      tensorTypeFile,
      [],
    )
    .option('--output-tensor-type <type>', 'type of output.weight')
    .option('--token-embedding-type <type>', 'type of token_embd.weight')
    .option('--leave-output-tensor', 'do not quantize output.weight')
    .option('--pure', 'use the same type for all tensors')
    .option('--allow-requantize', 'also quantize tensors that are already quantized')
    .option('--keep-split', 'split the outputs like SOURCE')
    .addOption(
      new Option('--split-max-tensors <n>', 'split outputs into parts with this many tensors')
        .argParser(wholeNumber(1))
        .conflicts(['splitMaxSize', 'keepSplit']),
    )
    .addOption(
      new Option('--split-max-size <size>', 'split outputs into parts of this size: 500M or 20G')
        .argParser(partBytes)
        .conflicts('keepSplit'),
    )
    .option('--prune-layers <numbers>', 'remove these layers, counted from 0: 20,21', layers, [])
    .addOption(noMtpOption())
    .addOption(
      new Option(
        '--imatrix <file>',
        'importance matrix, .gguf or .dat: a path, or org/name/file on a hub',
      ).conflicts('calibration'),
    )
    .option(
      '--share-calibration',
      'record the names of your texts and imatrix in the outputs; a release then includes the texts',
    )
    .option('--include-weights <part>', 'use matching imatrix entries (repeatable)', collect, [])
    .option('--exclude-weights <part>', 'skip matching imatrix entries (repeatable)', collect, [])
    .option(
      '--override-kv <key=type:value>',
      'set metadata; int, float, bool or str (repeatable)',
      collect,
      [],
    )
    .option(
      '--metadata <file>',
      'general.* metadata, as JSON such as {"general.author": "…"} or a JSON file',
      metadataFile,
    )
    .option(
      '--mmproj <types>',
      'types for the vision and audio encoders: F16,BF16,F32,Q8_0 or none (default: F16 if the model has them)',
      mmprojTypes,
    )
    .addOption(allowOption())
    .option('--compat <tool>', 'llama-quantize: also write the same header as v1.2 of that tool');
}

/** `--out` may name one output as a file; an existing directory counts as a directory, whatever its extension. */
function placeOf(
  { out, type, recipe, like }: QuantizeOptions,
  mixes = 0,
): Pick<QuantizeRequest, 'out' | 'file'> {
  const path = resolve(out);
  const outputs = type.length + mixes + (like === undefined ? 0 : 1);
  // Without any, `--vram` asks for one.
  const isOne = outputs <= 1 && recipe === undefined && /[^/]\.gguf$/.test(out);
  if (!isOne || statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) {
    return { out: path, file: undefined };
  }
  return { out: dirname(path), file: basename(path) };
}

/** Only the daemon reads the recipe, so it decides whether there is a calibration for `--chunks`. */
function calibrationFields(
  options: QuantizeOptions,
  needsText: boolean,
  command: Usage,
): Pick<QuantizeRequest, 'calibration' | 'noCalibration' | 'recipeChunks'> {
  const { chunks, ...others } = options;
  const usesRecipe = options.recipe !== undefined && options.calibration.length === 0;
  const noCalibration = declinesCalibration(options) || undefined;
  if (!usesRecipe)
    return { calibration: calibrationOf(options, needsText, command), noCalibration };
  return { calibration: calibrationOf(others, needsText, command), recipeChunks: chunks };
}

function layoutFile({ like }: QuantizeOptions): QuantizeRequest['like'] {
  return like === undefined ? undefined : { path: sourceOf(like), given: like };
}

/** Whether the name of a type asks for a mix, or for refining. */
export const hasSuffix = (type: string): boolean => /[_-](MIXR?|M?R|EST)$/i.test(type);

/** The fields of a request that `withRecipeOptions` describes. */
export function recipeFields(
  source: string,
  options: QuantizeOptions,
  command: Usage,
): Omit<QuantizeRequest, 'dryRun'> {
  const sizes = sizesOf(options, command);
  const { best, refine, keepMoments } = options;
  const isImproved = options.type.some(hasSuffix);
  if (keepMoments && !refine && !best && !isImproved && options.recipe === undefined) {
    command.error('error: --keep-moments needs --refine');
  }
  const like = layoutFile(options);
  // The daemon drops the default text again if it finds that no output gains from it.
  const isPlain = options.type.length > 0 && !(sizes || refine || best || isImproved || like);
  const needsText = !isPlain && options.imatrix === undefined && options.recipe === undefined;
  const imatrix = options.imatrix === undefined ? undefined : matrixFile(options.imatrix);
  return {
    kind: 'quantize',
    ...sourceFields(
      source,
      options,
      [imatrix, like].filter((file) => file !== undefined),
    ),
    types: options.type,
    sizes,
    gpu: listGpus(options)[0],
    best,
    refine,
    keepMoments,
    stream: options.stream,
    recipe: options.recipe === undefined ? undefined : givenFile(options.recipe),
    like,
    ...placeOf(options, sizes?.length),
    name: options.name,
    overwrite: options.overwrite ?? false,
    tensorTypes: [...options.tensorTypeFile, ...options.tensorType],
    outputTensorType: options.outputTensorType,
    tokenEmbeddingType: options.tokenEmbeddingType,
    leaveOutputTensor: options.leaveOutputTensor ?? false,
    pure: options.pure ?? false,
    allowRequantize: options.allowRequantize ?? false,
    keepSplit: options.keepSplit ?? false,
    splitMaxTensors: options.splitMaxTensors,
    splitMaxBytes: options.splitMaxSize,
    pruneLayers: options.pruneLayers,
    noMtp: options.noMtp,
    imatrix,
    ...calibrationFields(options, needsText, command),
    shareCalibration: options.shareCalibration,
    includeWeights: options.includeWeights,
    excludeWeights: options.excludeWeights,
    overrideKv: options.overrideKv,
    metadata: options.metadata,
    chatTemplate: options.chatTemplate,
    by: options.by,
    mmproj: options.mmproj,
    allow: options.allow,
    compat: options.compat,
    assembly: options.leave === true ? 'left' : options.poolOutputs === true ? 'pooled' : undefined,
  };
}
