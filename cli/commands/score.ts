/**
 * `quantd score`: measures how far GGUFs diverge from their source. Also defines the scoring options of
 * `release`.
 *
 *   arguments ──▶ ScoreRequest ──▶ the daemon
 */

import { type Command, Option, type OptionValues } from 'commander';
import type { ScoreRequest } from '../../proto/requests/requests.ts';
import { givenFile, list, wholeNumber } from '../options/option-values.ts';
import {
  type None,
  type OptionsOf,
  withGroup,
  withQueueOptions,
} from '../options/shared-options.ts';
import { sourceFields, sourceOf, withSourceOptions } from '../options/source-options.ts';
import { submit } from '../run/submit.ts';

export type ScoringOptions = OptionsOf<typeof withScoringOptions<[], None>>;

const CHUNKS = 16;

export function addScoreCommand(program: Command): void {
  const command = program
    .command('score')
    .description('measure how far GGUFs diverge from their source: KL divergence, same top token')
    .argument(
      '<source>',
      'checkpoint directory, GGUF of 8 bits or more, or org/name[@revision] on a hub',
    )
    .argument(
      '<files...>',
      'GGUFs of that model, from any publisher: paths, org/name/file.gguf or org/name:TYPE',
    )
    .addHelpText('after', '\ndocs/quality.md explains the figures.');
  withQueueOptions(withGroup(command, withScoreOptions)).action((model, names, options) =>
    submit(options, scoreRequest(model, names, options)),
  );
}

export function withScoreOptions(command: Command) {
  const described = command
    .option(
      '--text <files>',
      'texts or conversations to use instead of the built-in ones (repeatable)',
      list,
      [],
    )
    .addOption(
      new Option('--human-text', 'use the built-in human-written text, as --best does').conflicts(
        'text',
      ),
    )
    .option('--round-activations', 'round activations to 8 bits, as llama.cpp does on a CPU')
    .option('--chunks <n>', 'maximum number of chunks per text', wholeNumber(2), CHUNKS)
    .option(
      '-c, --ctx <n>',
      'tokens per chunk; only the second half is scored',
      wholeNumber(16, 8192),
      512,
    );
  return withSourceOptions(described);
}

export function scoreRequest(
  model: string,
  names: readonly string[],
  options: OptionsOf<typeof withScoreOptions>,
): ScoreRequest {
  const { chunks, ctx, humanText: isHuman } = options;
  const files = [...new Set(names)].map((given) => ({ path: sourceOf(given), given }));
  const source = sourceFields(model, options, files);
  const texts = options.text.map(givenFile);
  const how = { isHuman, chunks, ctx, roundsActivations: options.roundActivations };
  return { kind: 'score', ...source, files, texts, ...how };
}

export function withScoringOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  const chunks = new Option(
    '--score-chunks <n>',
    'chunks on which a release or --best scores each file; 0 for none',
  );
  return command
    .addOption(chunks.argParser(wholeNumber(0)).default(CHUNKS).env('QUANTD_SCORE_CHUNKS'))
    .option('--no-score', 'do not score the files of a release or of --best');
}

export function scoreChunksOf({ score, scoreChunks }: ScoringOptions): number | undefined {
  return score === false || scoreChunks === 0 ? undefined : scoreChunks;
}
