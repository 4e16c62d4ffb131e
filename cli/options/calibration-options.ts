/**
 * The calibration options that quantize and imatrix share.
 *
 *   options ──▶ calibrationOf ──▶ the `calibration` of a request
 */

import { Command, Option, type OptionValues } from 'commander';
import type { CalibrationRequest } from '../../proto/requests/requests.ts';
import { givenFile, list, wholeNumber } from './option-values.ts';
import type { None, OptionsOf } from './shared-options.ts';

type CalibrationOptions = OptionsOf<typeof withCalibrationOptions<[], None>>;

// The same bounds as in the local API, so that the error can name the option.
export const CHUNK_TOKENS_MIN = 16;
export const CHUNK_TOKENS_MAX: number = 2 ** 20;
const REPLICAS_MAX = 256;
export const DEFAULT_TEXT = 'default';
const NO_TEXT = 'none';

export function declinesCalibration({ calibration }: CalibrationOptions): boolean {
  return calibration.join() === NO_TEXT;
}

export function withCalibrationOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  const calibration = new Option(
    '--calibration <files>',
    'texts for computing an importance matrix, which can halve the error below 6 bits: files (repeatable), default or none',
  );
  return command
    .addOption(calibration.argParser(list).default<string[]>([], 'as the outputs need'))
    .option(
      '--chat',
      "format paragraphs with the model's chat template, as is done with conversations",
    )
    .option('--no-chat', 'treat a file of conversations as plain text')
    .option(
      '-c, --ctx <n>',
      'tokens per chunk (default: 512)',
      wholeNumber(CHUNK_TOKENS_MIN, CHUNK_TOKENS_MAX),
    )
    .option('--chunks <n>', 'process at most this many chunks', wholeNumber(1))
    .option('--from-chunk <n>', 'skip this many chunks at the beginning', wholeNumber(0))
    .addOption(
      new Option('--chunk <n>', 'alias for --from-chunk, not for --chunks')
        .argParser(wholeNumber(0))
        .conflicts('fromChunk'),
    )
    .option('--parse-special', 'parse special tokens in the text')
    .option('--process-output', 'also collect data for output.weight')
    .option('--tied-output', 'also collect data for tied embeddings (used only by mixes)')
    .option('--ppl', 'print the perplexity of the text')
    .option(
      '--min-expert-tokens <n>',
      'continue beyond --chunks until every expert has seen this many tokens',
      wholeNumber(1),
    )
    .option(
      '--replicas <n>',
      'machines that process the same layers, each for a part of the chunks (default: 1)',
      wholeNumber(1, REPLICAS_MAX),
    )
    .option('--wave <n>', 'maximum number of chunks in a micro-batch', wholeNumber(1));
}

/**
 * The calibration that the options ask for; undefined without one.
 * @param fallsBack to the default text, if no text is given
 * @param command that has the options; it exits if they contradict each other
 */
export function calibrationOf(
  options: CalibrationOptions,
  fallsBack: boolean,
  command: Pick<Command, 'error'>,
): CalibrationRequest | undefined {
  const isDeclined = declinesCalibration(options);
  if (isDeclined && fallsBack)
    command.error('error: --calibration none needs plain types, such as --type Q4_K_M');
  if (isDeclined || (options.calibration.length === 0 && !fallsBack)) {
    // The other options only make sense with a calibration text.
    const [, ...ways] = withCalibrationOptions(new Command()).options;
    const given = ways.find((way) => way.attributeName() in options);
    if (given !== undefined) command.error(`error: ${given.long} needs --calibration`);
    return undefined;
  }
  const texts = options.calibration.length > 0 ? options.calibration : [DEFAULT_TEXT];
  if (texts.includes(NO_TEXT))
    command.error('error: --calibration none cannot be mixed with texts');
  const files = texts.filter((text) => text !== DEFAULT_TEXT).map(givenFile);
  if (files.length < texts.length && new Set(texts).size > 1) {
    command.error('error: --calibration default cannot be mixed with other texts');
  }
  return requestOf(files, options);
}

function requestOf(
  files: CalibrationRequest['files'],
  options: CalibrationOptions,
): CalibrationRequest {
  const { chunks, minExpertTokens, wave } = options;
  return {
    files,
    default: files.length === 0,
    chat: options.chat ?? false,
    ...(options.chat === true ? {} : { recognize: options.chat === undefined }),
    parseSpecial: options.parseSpecial ?? false,
    ctx: options.ctx ?? 512,
    fromChunk: options.fromChunk ?? options.chunk ?? 0,
    processOutput: options.processOutput ?? false,
    tiedOutput: options.tiedOutput,
    ppl: options.ppl ?? false,
    replicas: options.replicas ?? 1,
    chunks,
    minExpertTokens,
    waveChunks: wave,
  };
}
