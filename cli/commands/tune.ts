/**
 * `quantd tune`: trains the scales of a finished GGUF.
 *
 *   arguments ──▶ TuneRequest ──▶ the daemon
 */

import { type Command, InvalidArgumentError, Option } from 'commander';
import type { TuneRequest } from '../../proto/requests/requests.ts';
import { givenFile, list, wholeNumber } from '../options/option-values.ts';
import { type OptionsOf, withGroup, withQueueOptions } from '../options/shared-options.ts';
import { sourceFields, sourceOf, withSourceOptions } from '../options/source-options.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

const DEFAULT_TEXT = 'default';
// The same bounds as in the local API, so that the error can name the option.
const STEPS_MAX = 4096;
const SCORE_CHUNKS_MAX = 64;

export function addTuneCommand(program: Command): void {
  const command = program
    .command('tune')
    .description('train the scales of a GGUF of about 2 bits, for less error at the same size')
    .argument('<source>', 'checkpoint directory, unquantized GGUF, or org/name[@revision] on a hub')
    .argument('<file>', 'a GGUF of that model, from any publisher: a path, or org/name:TYPE')
    .requiredOption('-o, --out <file>', 'the tuned GGUF', ggufPath)
    .option('-y, --yes', 'do not ask before a long run')
    .addHelpText('after', '\ndocs/tune.md says when it helps.');
  withQueueOptions(withGroup(command, withTuneOptions)).action((model, file, options) =>
    submit(options, tuneRequest(model, file, options)),
  );
}

function ggufPath(text: string): string {
  if (/[^/]\.gguf$/i.test(text)) return text;
  throw new InvalidArgumentError('It must name a file that ends in .gguf.');
}

function texts(text: string, before: readonly string[]): string[] {
  const all = list(text, before);
  if (!all.includes(DEFAULT_TEXT) || new Set(all).size === 1) return all;
  throw new InvalidArgumentError('default cannot be mixed with other texts.');
}

export function withTuneOptions(command: Command) {
  const calibration = new Option('--calibration <files>', 'texts to train on (repeatable)');
  const described = command
    .addOption(calibration.argParser(texts).default<string[]>([], 'the built-in text'))
    .option('--steps <n>', 'training steps of two chunks each', wholeNumber(1, STEPS_MAX), 32)
    .option('-c, --ctx <n>', 'tokens per chunk', wholeNumber(16, 8192), 512)
    .option(
      '--score-chunks <n>',
      'chunks on which both files are scored, as by --best; 0 for none',
      wholeNumber(0, SCORE_CHUNKS_MAX),
      16,
    )
    .option('--overwrite', 'train again, and replace an existing output')
    .option('--dry-run', 'only estimate the time, memory and disk');
  return withSourceOptions(described);
}

export function tuneRequest(
  model: string,
  given: string,
  options: OptionsOf<typeof withTuneOptions> & { readonly out: string },
): TuneRequest {
  const { steps, ctx, dryRun } = options;
  const file = { path: sourceOf(given), given };
  return {
    kind: 'tune',
    ...sourceFields(model, options, [file]),
    ...{ file, steps, ctx, dryRun },
    out: resolve(options.out),
    texts: options.calibration.filter((text) => text !== DEFAULT_TEXT).map(givenFile),
    scoreChunks: options.scoreChunks || undefined,
    overwrite: options.overwrite === true,
  };
}
