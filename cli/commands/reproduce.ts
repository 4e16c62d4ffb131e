/**
 * `quantd reproduce`: rebuilds a release from its lockfile, and compares every byte.
 *
 *   arguments ──▶ ReproduceRequest ──▶ the daemon
 */

import type { Command } from 'commander';
import { list } from '../options/option-values.ts';
import { releaseFields } from '../options/publish-options.ts';
import { withQueueOptions } from '../options/shared-options.ts';
import {
  baseField,
  headFields,
  hubOf,
  sourceFields,
  withSourceOptions,
} from '../options/source-options.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

// Differs from the release's own file of attestations, because the command may run in the release folder.
const ATTEST_FILE = 'rebuilt-here.ndjson';

export function addReproduceCommand(program: Command): void {
  const command = program
    .command('reproduce')
    .description('rebuild a release from its lockfile and compare every byte')
    .argument('<release>', 'a release folder, its quantd.lock.json, or org/name on a hub')
    .option('--source <source>', 'the source that it was made from')
    .option('--mtp <source>', 'the source that its MTP head was made from')
    .option(
      '--calibration <files>',
      'its calibration texts, in the order of the lockfile (default: those of the release)',
      list,
      [],
    )
    .option(
      '--out <dir>',
      'directory for the result (default: next to the release folder, or here)',
    )
    .option('--keep', 'keep the result')
    .option(
      '--attest [file]',
      `write a signed attestation of the rebuild, for the publisher (default: ${ATTEST_FILE})`,
    )
    .addHelpText('after', '\nExits with 0 only if every byte matches, otherwise with 6.');
  withQueueOptions(withSourceOptions(command)).action((release, options) => {
    const named = releaseFields(release, options);
    const { source, calibration, out, keep = false, attest } = options;
    return submit(options, {
      kind: 'reproduce',
      calibration: calibration.map((path) => resolve(path)),
      keep,
      ...(source === undefined
        ? // The lockfile may name a repository.
          { source, ...baseField(options), hub: hubOf(options), keepSource: options.keepSource }
        : sourceFields(source, options)),
      ...headFields(options),
      ...named,
      out: out === undefined ? undefined : resolve(out),
      // A repository has no folder next to which the result could go.
      ...(named.hub && { directory: resolve() }),
      attest: attest === undefined ? undefined : resolve(attest === true ? ATTEST_FILE : attest),
    });
  });
}
