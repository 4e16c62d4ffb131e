/**
 * `quantd publish`: uploads a folder to a repository on a hub.
 *
 *   arguments ──▶ PublishRequest ──▶ the daemon
 */

import { existsSync } from 'node:fs';
import { type Command, Option } from 'commander';
import type { PublishPlan } from '../../proto/events/publish-plan.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { PublishRequest } from '../../proto/requests/publish-request.ts';
import type { RunSubmission } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { countedText, writeLines } from '../format.ts';
import { collect } from '../options/option-values.ts';
import { deleteUploadedOption, messageOption } from '../options/publish-options.ts';
import { withDetachOptions } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { isAnsweredYes, isPerson, type Terminal } from '../run/confirm-run.ts';
import { showRun } from '../run/show-run.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

export function addPublishCommand(program: Command): void {
  const command = program
    .command('publish')
    .description('upload a release to a hub in one commit')
    .argument('<folder>', 'release folder')
    .option(
      '--repo <org/name>',
      'repository; it is created if it does not exist (default: the one used last)',
    )
    .addOption(messageOption())
    .addOption(deleteUploadedOption())
    .option('-y, --yes', 'upload without asking for confirmation')
    .option('--add <file>', 'also upload this file of the folder (repeatable)', collect)
    .option('--prune', 'delete the files of earlier uploads that the release no longer has')
    .option('--overwrite', "replace another release, or other people's files of the same names")
    .option('--dry-run', 'list the files without uploading them')
    .option('--private', 'create a private repository, and refuse a public one')
    .addOption(
      new Option('--public', 'create a public repository, and refuse a private one').conflicts(
        'private',
      ),
    )
    .option(
      '--share-calibration',
      'also upload your calibration texts, and files that name them, if an earlier version put them in the release',
    )
    .addHelpText(
      'after',
      '\nBy default, a new repository is public only if the source model is.' +
        '\nFiles that the hub already has are skipped, also after an interruption.' +
        '\nOutputs that --leave left on other machines are uploaded from there.',
    );
  withDetachOptions(withHubOptions(command)).action((folder, options) => {
    if (options.detach && (!options.yes || options.dryRun))
      command.error('error: --detach cannot be used without --yes, or with --dry-run');
    const request: PublishRequest = {
      kind: 'publish',
      folder: resolve(folder),
      repository: options.repo,
      message: options.message,
      deleteUploaded: options.deleteUploaded,
      confirmed: options.yes === true && options.dryRun !== true,
      dryRun: options.dryRun ?? false,
      private: options.private ?? false,
      public: options.public,
      add: options.add?.map((file) => pathInFolder(file, resolve(folder), command)),
      overwrite: options.overwrite,
      shareCalibration: options.shareCalibration,
      prune: options.prune,
      hub: hubOf(options, 'upload'),
    };
    return submit(options, request, showPublish);
  });
}

/** The file may be named from the release's folder, or from the working directory. */
function pathInFolder(given: string, folder: string, command: Pick<Command, 'error'>): string {
  const inner = resolve(folder, given);
  const path = existsSync(inner) ? inner : resolve(given);
  if (!path.startsWith(`${folder}/`))
    command.error(`error: --add: '${given}' is not a file in ${folder}`);
  return path.slice(folder.length + 1);
}

/** A person at a terminal sees the list first, and is asked. @returns the exit code */
export async function showPublish(
  client: Client,
  submission: RunSubmission,
  terminal: Terminal,
): Promise<number> {
  const { request } = submission;
  if (!isPerson(terminal) || request.kind !== 'publish' || request.confirmed || request.dryRun) {
    return await showRun(client, submission, terminal);
  }
  let plan: PublishPlan | undefined;
  const preview = { ...submission, request: { ...request, dryRun: true, preview: true } };
  const code = await showRun(client, preview, { ...terminal, hidden: ['done'] }, (event) => {
    if (event.type === 'publish') plan = event;
  });
  const deeds = plan === undefined ? [] : listDeeds(plan);
  if (code !== 0 || deeds.length === 0) return code;
  if (!(await isAnsweredYes(`${plan?.repository}: ${deeds.join(' and ')}? [y/N] `, terminal))) {
    writeLines(terminal.err, ['nothing was sent']);
    return exitCodes.interrupted;
  }
  // The user has agreed to a private repository, so the upload must not go to a public one.
  const isPrivate = request.private || (plan?.exists !== undefined && plan.private);
  const confirmed = { ...submission, request: { ...request, private: isPrivate, confirmed: true } };
  return await showRun(client, confirmed, { ...terminal, hidden: ['publish', 'done'] });
}

function listDeeds({ files, stale, exists, private: isPrivate }: PublishPlan): string[] {
  const sent = files.filter(({ state }) => state !== 'same').length;
  const deleted = stale?.prune === true ? stale.files.length : 0;
  return [
    ...(exists === false ? [`create it as ${isPrivate ? 'private' : 'public'}`] : []),
    ...(sent > 0 ? [`send ${countedText(sent, 'file')}`] : []),
    ...(deleted > 0 ? [`delete ${countedText(deleted, 'file')}`] : []),
  ];
}
