/**
 * `quantd publish`: uploads a folder to a repository on a hub.
 *
 *   arguments ──▶ PublishRequest ──▶ the daemon
 */

import type { Command } from 'commander';
import { exitCodes } from '../../proto/fault.ts';
import type { PublishRequest } from '../../proto/requests/publish-request.ts';
import type { RunSubmission } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { countedText, writeLines } from '../format.ts';
import { withDaemonOptions } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { isAnsweredYes, type Terminal } from '../run/confirm-run.ts';
import { showRun } from '../run/show-run.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

export function addPublishCommand(program: Command): void {
  const command = program
    .command('publish')
    .description('upload a release to a hub in one commit')
    .argument('<folder>', 'release folder')
    .requiredOption('--repo <org/name>', 'repository; it is created if it does not exist')
    .option('-y, --yes', 'upload without asking for confirmation')
    .option('--prune', 'delete files in the repository that are not part of the release')
    .option('--dry-run', 'list the files without uploading them')
    .option('--private', 'create the repository as private')
    .option(
      '--share-calibration',
      'also upload your calibration texts, and files that name them, if an earlier version put them in the release',
    )
    .addHelpText(
      'after',
      '\nFiles that the hub already has are skipped, also after an interruption.' +
        '\nOutputs that --leave left on other machines are uploaded from there.',
    );
  withDaemonOptions(withHubOptions(command)).action((folder, options) => {
    const request: PublishRequest = {
      kind: 'publish',
      folder: resolve(folder),
      repository: options.repo,
      confirmed: options.yes === true && options.dryRun !== true,
      dryRun: options.dryRun ?? false,
      private: options.private ?? false,
      shareCalibration: options.shareCalibration,
      prune: options.prune,
      hub: hubOf(options, 'upload'),
    };
    return submit(options, request, showPublish);
  });
}

/** A person at a terminal sees the list first, and is asked. @returns the exit code */
export async function showPublish(
  client: Client,
  submission: RunSubmission,
  terminal: Terminal,
): Promise<number> {
  const { request } = submission;
  const isPerson = terminal.in.isTTY && terminal.err.isTTY && !terminal.json;
  if (!isPerson || request.kind !== 'publish' || request.confirmed || request.dryRun) {
    return await showRun(client, submission, terminal);
  }
  const deeds: string[] = [];
  const preview = { ...submission, request: { ...request, dryRun: true, preview: true } };
  const code = await showRun(client, preview, { ...terminal, hidden: ['done'] }, (event) => {
    if (event.type !== 'publish') return;
    const sent = event.files.filter(({ state }) => state !== 'same').length;
    const deleted = event.stale?.prune === true ? event.stale.files.length : 0;
    if (event.exists === false) deeds.push(`create it as ${event.private ? 'private' : 'public'}`);
    if (sent > 0) deeds.push(`send ${countedText(sent, 'file')}`);
    if (deleted > 0) deeds.push(`delete ${countedText(deleted, 'file')}`);
  });
  if (code !== 0 || deeds.length === 0) return code;
  if (!(await isAnsweredYes(`${request.repository}: ${deeds.join(' and ')}? [y/N] `, terminal))) {
    writeLines(terminal.err, ['nothing was sent']);
    return exitCodes.interrupted;
  }
  const confirmed = { ...submission, request: { ...request, confirmed: true } };
  return await showRun(client, confirmed, { ...terminal, hidden: ['publish', 'done'] });
}
