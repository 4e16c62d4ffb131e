/**
 * `quantd clean`: frees the disk space that interrupted runs use.
 *
 *   arguments ──▶ what would be freed ──▶ confirmation ──▶ freed
 */

import type { Command } from 'commander';
import type { CleanReport } from '../../proto/reports/held-data.ts';
import { connect, dataDirectory } from '../client/daemon.ts';
import { print, printJson, printVerbatim } from '../format.ts';
import { seconds } from '../options/option-values.ts';
import { dataOption, jsonOption } from '../options/shared-options.ts';
import { isAnsweredYes } from '../run/confirm-run.ts';
import { renderFreed, renderHeld } from '../views/disk-usage-view.ts';

export function addCleanCommand(program: Command): void {
  program
    .command('clean')
    .description('delete what interrupted runs have left behind')
    .option('--all', 'also delete caches, and the unfinished outputs of failed runs')
    .option('--cluster', 'on a coordinator: also clean the other members')
    .option(
      '--older-than <time>',
      'only delete what has not been used for this long, such as 7d',
      seconds,
    )
    .option('--dry-run', 'only show what would be freed')
    .option('-y, --yes', 'do not ask for confirmation')
    .addOption(dataOption())
    .addOption(jsonOption())
    .addHelpText('after', '\nFinished outputs and the files of active runs are never deleted.')
    .action(async (options) => {
      const { json = false, all = false, olderThan = 0, yes = false, cluster } = options;
      const ask = async (dryRun: boolean): Promise<CleanReport> => {
        // An idle daemon may have exited while the user read the question.
        const { client } = await connect(options);
        return await client.clean({ dryRun, all, olderThanSeconds: olderThan, cluster });
      };
      if (json) {
        const dryRun = options.dryRun === true;
        printJson({ type: 'clean', dryRun, ...(await ask(dryRun)) });
        return;
      }
      const found = await ask(true);
      // A table's rows must not be wrapped like sentences.
      printVerbatim(renderHeld(found, dataDirectory(options.data)));
      const hasOthers = found.machines?.some(({ freedBytes }) => freedBytes > 0);
      if (options.dryRun === true || (found.freed.length === 0 && !hasOthers)) return;
      const { stdin, stderr } = process;
      const isAsked = !yes && stdin.isTTY === true && stderr.isTTY === true;
      if (isAsked && !(await isAnsweredYes('free it? [y/N] ', { in: stdin, err: stderr }))) return;
      print([renderFreed(await ask(false))]);
    });
}
