/**
 * Release command: makes a folder that is ready to upload and that anyone can rebuild.
 *
 *   arguments of quantize ──▶ ReleaseRequest ──▶ the daemon
 */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { ReleaseRequest } from '../../proto/requests/requests.ts';
import { givenFile, list } from '../options/option-values.ts';
import { withQueueOptions } from '../options/shared-options.ts';
import { headFields } from '../options/source-options.ts';
import { showPlan } from '../run/confirm-run.ts';
import { submit } from '../run/submit.ts';
import { quantizeRequest, withRecipeOptions } from './quantize.ts';
import { scoreChunksOf, withScoringOptions } from './score.ts';

export function addReleaseCommand(program: Command): void {
  const command = program
    .command('release')
    .description(
      'make a folder that is ready to upload: GGUFs, matrix, model card, lockfile, checksums',
    );
  const release = withScoringOptions(withRecipeOptions(command))
    .requiredOption(
      '-o, --out <dir>',
      'directory for the folder <Model>-GGUF; an unfinished one is continued, a finished one gets more types',
    )
    .option('--overwrite', 'replace outputs of another run')
    .option('--replace-types', 'list only these types in the release, not those that it had before')
    .option('--mtp <source>', "add the model's MTP head, from its checkpoint or org/name")
    .option('--card <file>', 'Markdown with your own words, for the top of the model card')
    .option('--flat-parts', 'put the parts of a split output beside the others, not into a folder')
    .option(
      '--add-rebuilt <files>',
      'add what others have signed after making it again (quantd reproduce --attest)',
      list,
      [],
    )
    .option('--yes', 'do not ask before a run of more than ten minutes')
    .option('--dry-run', 'print what it would make and need; write nothing')
    .addHelpText(
      'after',
      '\nquantd verify checks a release, quantd reproduce makes it again. quantd publish sends outputs' +
        '\nthat --leave has left on other machines; the same command without --leave collects them.',
    );
  withQueueOptions(release).action((source, options) => {
    const { file, ...requested } = quantizeRequest(source, options, command);
    const files = options.addRebuilt.map(givenFile);
    const request: ReleaseRequest = {
      ...requested,
      ...headFields(options),
      kind: 'release',
      scoreChunks: scoreChunksOf(options),
      out: resolve(options.out),
      addRebuilt: files.length === 0 ? undefined : files,
      card: options.card === undefined ? undefined : givenFile(options.card),
      replaceTypes: options.replaceTypes,
      partFolders: options.flatParts === true ? false : undefined,
      dryRun: options.dryRun,
    };
    return submit(options, request, options.dryRun && showPlan);
  });
}
