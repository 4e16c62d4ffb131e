/**
 * `quantd release`: builds a folder that is ready to upload and that anyone can rebuild.
 *
 *   arguments of quantize ──▶ ReleaseRequest ──▶ the daemon
 */

import type { Command } from 'commander';
import { MODEL_PLACEHOLDER, type Publishing } from '../../proto/requests/publishing.ts';
import type { ReleaseRequest } from '../../proto/requests/requests.ts';
import { dataDirectory } from '../client/daemon.ts';
import { DEFAULT_TEXT } from '../options/calibration-options.ts';
import { givenFile, list } from '../options/option-values.ts';
import { publishingOf, withPublishOptions } from '../options/publish-options.ts';
import {
  type None,
  type OptionsOf,
  spreadOption,
  withGroup,
  withQueueOptions,
} from '../options/shared-options.ts';
import { headFields, hubOf, sourcesOf, withMoreSources } from '../options/source-options.ts';
import { showPlan } from '../run/confirm-run.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';
import { hasSuffix, recipeFields, type Usage, withRecipeOptions } from './quantize.ts';
import { scoreChunksOf, withScoringOptions } from './score.ts';

export function addReleaseCommand(program: Command): void {
  const command = program
    .command('release')
    .description(
      'build a folder that is ready to upload: GGUFs, imatrix, model card, lockfile, checksums',
    );
  const release = withGroup(withReleaseOptions(command), withPublishOptions<[], None>)
    .option('-y, --yes', 'do not ask before a run of more than ten minutes')
    .option('--dry-run', 'show sizes and estimated time; write nothing')
    .addHelpText(
      'after',
      '\nAfterwards: quantd publish, quantd update, quantd verify or quantd reproduce.',
    );
  withMoreSources(withQueueOptions(release)).action((first, more, options) => {
    const sources = sourcesOf(first, more, options, command);
    const publish = checkPublishing(publishingOf(options), sources.length, command);
    if (command.getOptionValueSource('out') === 'default') checkDefaultOut(options.data, command);
    const requests = sources.map((source) => ({
      ...releaseRequest(source, options, command),
      // The folder's own repository may have outputs, even if the source is local.
      hub: hubOf(options, publish ? 'upload' : 'download'),
      publish,
      dryRun: options.dryRun,
    }));
    return submit({ ...options, sources }, requests, options.dryRun && showPlan);
  });
}

/** The Docker image starts in its data directory, which `docker run --rm` deletes. */
function checkDefaultOut(data: string | undefined, command: Usage): void {
  if (`${resolve('.')}/`.startsWith(`${dataDirectory(data)}/`))
    command.error("error: the release would be inside quantd's data directory; add --out DIR");
}

function checkPublishing(
  wanted: Publishing,
  sources: number,
  command: Usage,
): Publishing | undefined {
  const { repository } = wanted;
  if (repository === undefined && Object.values(wanted).some(Boolean))
    command.error('error: --delete-uploaded, --message, --private and --public need --publish');
  if (sources > 1 && repository?.includes(MODEL_PLACEHOLDER) === false)
    command.error(
      `error: several models need a repository each: --publish 'ORG/${MODEL_PLACEHOLDER}-GGUF'`,
    );
  return repository === undefined ? undefined : wanted;
}

export function withReleaseOptions(command: Command) {
  return withScoringOptions(withRecipeOptions(command))
    .option(
      '-o, --out <dir>',
      'parent directory of <Model>-GGUF; a release there is resumed or extended',
      '.',
    )
    .option('--overwrite', 'overwrite the outputs of another run')
    .option('--replace-types', 'list only these types in the release, not those that it had before')
    .option('--mtp <source>', "add the model's MTP head, from its checkpoint or org/name")
    .option('--card <file>', 'your own Markdown for the top of the model card')
    .option(
      '--flat-parts',
      'put the parts of a split output next to the other files, not in a subfolder',
    )
    .option(
      '--add-rebuilt <files>',
      'add attestations from others who have reproduced it (quantd reproduce --attest)',
      list,
      [],
    )
    .addOption(spreadOption());
}

type ReleaseOptions = OptionsOf<typeof withReleaseOptions>;

/** Without an output a release is `--best`, and plain types are calibrated. The daemon drops what gains nothing. */
function presetOf(options: ReleaseOptions): Partial<ReleaseOptions> | undefined {
  const { type, size, calibration, best, refine, recipe, like, imatrix, fits, vram } = options;
  const isDecided = [best, refine, recipe, like, imatrix, fits, vram].some(Boolean);
  if (isDecided || size.length > 0) return undefined;
  if (type.length === 0) return { best: true };
  return calibration.length > 0 || type.some(hasSuffix)
    ? undefined
    : { calibration: [DEFAULT_TEXT] };
}

export function releaseRequest(
  source: string,
  options: ReleaseOptions,
  command: Usage,
): ReleaseRequest {
  const preset = presetOf(options);
  const { file, ...requested } = recipeFields(source, { ...options, ...preset }, command);
  const files = options.addRebuilt.map(givenFile);
  return {
    ...requested,
    ...headFields(options),
    kind: 'release',
    isPreset: preset === undefined ? undefined : true,
    scoreChunks: scoreChunksOf(options),
    out: resolve(options.out),
    addRebuilt: files.length === 0 ? undefined : files,
    card: options.card === undefined ? undefined : givenFile(options.card),
    replaceTypes: options.replaceTypes,
    partFolders: options.flatParts === true ? false : undefined,
  };
}
