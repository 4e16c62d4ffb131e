/**
 * The import command, and the options that it shares with quantize.
 *
 *   arguments ──▶ Target ──▶ cli/import/
 */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { findOllamaNameProblem } from '../../proto/file-names.ts';
import { connect } from '../client/daemon.ts';
import { importModel } from '../import/import-model.ts';
import { openLmStudio } from '../import/lm-studio.ts';
import { openOllama } from '../import/ollama.ts';
import type { Target } from '../import/target.ts';
import { type OptionsOf, withShared } from '../options/shared-options.ts';
import { resolve } from '../system/paths.ts';

export function addImportCommand(program: Command): void {
  const named = program
    .command('import')
    .description('copy a GGUF into Ollama or LM Studio, ready to chat');
  const command = withTargetOptions(named)
    .argument('<file>', 'a GGUF, or any part of a split one')
    .option('--mmproj <file>', "the model's encoders (default: mmproj-MODEL-TYPE.gguf beside it)")
    .option('--no-mmproj', 'import the model without encoders')
    .option('--overwrite', 'replace a model of the same name');
  withShared(command).action(async (file, options) => {
    const target = await openTarget(options);
    if (target === undefined) {
      return command.error("error: one of '--ollama <name>' and '--lm-studio' is needed");
    }
    const { client } = await connect(options);
    const mmproj =
      typeof options.mmproj === 'string'
        ? { path: resolve(options.mmproj), isRequired: true }
        : options.mmproj;
    const screen = { out: process.stdout, err: process.stderr, json: options.json === true };
    process.exitCode = await importModel(client, target, { path: resolve(file), mmproj }, screen);
  });
}

export function withTargetOptions(command: Command) {
  // The command itself imports the file, so it must wait for it and have it here.
  const conflicts = ['detach', 'leave'];
  return command
    .addOption(
      new Option('--ollama <name>', 'import the model into the Ollama at OLLAMA_HOST, as NAME')
        .argParser(ollamaName)
        .conflicts(['lmStudio', ...conflicts]),
    )
    .addOption(new Option('--lm-studio', 'import the model into LM Studio').conflicts(conflicts));
}

/** @throws FaultError if the chosen program is not there */
export async function openTarget(
  options: OptionsOf<typeof withTargetOptions> & { readonly overwrite?: true },
): Promise<Target | undefined> {
  const overwrite = options.overwrite ?? false;
  if (options.ollama !== undefined) return await openOllama(options.ollama, overwrite);
  return options.lmStudio ? openLmStudio(overwrite) : undefined;
}

function ollamaName(text: string): string {
  const problem = findOllamaNameProblem(text);
  if (problem !== undefined) throw new InvalidArgumentError(problem);
  return text;
}
