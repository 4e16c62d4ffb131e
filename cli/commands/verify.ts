/**
 * `quantd verify`: checks whether a folder is the release that its lockfile describes.
 *
 *   arguments ──▶ VerifyRequest ──▶ the daemon
 */

import { randomInt } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import type { Command } from 'commander';
import { LOCK_FILE } from '../../proto/formats/lockfile.ts';
import { wholeNumber } from '../options/option-values.ts';
import { releaseFields } from '../options/publish-options.ts';
import { withDetachOptions } from '../options/shared-options.ts';
import { sourceFields, withSourceOptions } from '../options/source-options.ts';
import { showRun } from '../run/show-run.ts';
import { submit } from '../run/submit.ts';

const SPOT_DEFAULT = 16;
const SEED_MAX = 2 ** 32 - 1;
// Short enough to be typed again.
const SEED_DRAWN_MAX = 1_000_000;

export function addVerifyCommand(program: Command): void {
  const command = program
    .command('verify')
    .description('check a release: signature, checksums, GGUFs, recipe')
    .argument('<release>', 'a release folder, org/name on a hub, a file in either, or any GGUF')
    .option('--download', "read a repository's GGUFs, instead of comparing the hub's checksums")
    .option('--source <source>', 'also recompute a sample of the blocks from this source')
    .option('--spot <n>', 'number of row groups to recompute', wholeNumber(0), SPOT_DEFAULT)
    .option(
      '--seed <n>',
      'seed printed by an earlier run, to choose the same row groups',
      wholeNumber(0, SEED_MAX),
    )
    .option('--signer <peer>', 'require a signature by this peer id')
    .addHelpText('after', '\nLists every problem and exits with 6 if there are any.');
  withDetachOptions(withSourceOptions(command)).action((release, options) => {
    const { source, signer, spot } = options;
    const request = {
      kind: 'verify',
      download: options.download,
      spot,
      seed: options.seed ?? randomInt(SEED_DRAWN_MAX),
      ...(source === undefined ? {} : sourceFields(source, options)),
      ...releaseFields(release, options),
      signer,
    } as const;
    // Above a release, the findings would distract from the error that names the right folder.
    const hidden = isAboveRelease(request.release) ? (['finding', 'verified'] as const) : [];
    return submit(options, request, (client, submission, terminal) =>
      showRun(client, submission, { ...terminal, hidden }),
    );
  });
}

function isAboveRelease(path: string): boolean {
  const hasLockfile = (folder: string): boolean => existsSync(`${folder}/${LOCK_FILE}`);
  try {
    return !hasLockfile(path) && readdirSync(path).some((name) => hasLockfile(`${path}/${name}`));
  } catch {
    // It is a file, or the daemon will say why it cannot be read.
    return false;
  }
}
