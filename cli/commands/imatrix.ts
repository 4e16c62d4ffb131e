/**
 * `quantd imatrix`: computes an importance matrix, or merges several.
 *
 *   arguments ──▶ MakeImatrixRequest ──▶ the daemon
 */

import { type Command, Option } from 'commander';
import { calibrationOf, withCalibrationOptions } from '../options/calibration-options.ts';
import { paths } from '../options/option-values.ts';
import { withQueueOptions } from '../options/shared-options.ts';
import { matrixFile, sourceFields, withSourceOptions } from '../options/source-options.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

export function addImatrixCommand(program: Command): void {
  const command = program
    .command('imatrix')
    .description('compute an importance matrix (imatrix), or merge several')
    .argument(
      '[source]',
      'checkpoint directory, a BF16, F16 or F32 GGUF, or org/name[@revision] on a hub; omit it to merge',
    )
    .option('-o, --out <file>', 'output file; optional with --show-statistics and --in-file')
    .addOption(
      new Option('--format <form>', 'output format').choices(['gguf', 'dat']).default('gguf'),
    )
    .option('--in-file <files>', 'imatrix files to merge in: a,b (repeatable)', paths, [])
    .option('--show-statistics', 'print importance statistics for each tensor')
    .option('--share-calibration', 'record the names of your texts in the file')
    .option('--overwrite', 'overwrite an existing file')
    .option('-y, --yes', 'do not ask for confirmation')
    .addHelpText(
      'after',
      '\nWithout --calibration and --in-file it uses the built-in calibration text.',
    );
  withQueueOptions(withSourceOptions(withCalibrationOptions(command))).action((given, options) => {
    const calibration = calibrationOf(options, options.inFile.length === 0, command);
    // If matrices are only merged, the first stands for SOURCE.
    const source = given ?? (calibration === undefined ? options.inFile[0] : undefined);
    if (source === undefined) return command.error("error: missing required argument 'source'");
    const isOnlyShown = calibration === undefined && options.showStatistics === true;
    if (options.out === undefined && !isOnlyShown) {
      command.error("error: required option '-o, --out <file>' not specified");
    }
    const inFiles = options.inFile.map(matrixFile);
    return submit(options, {
      kind: 'imatrix',
      ...sourceFields(source, options, inFiles),
      out: options.out === undefined ? undefined : resolve(options.out),
      format: options.format,
      inFiles,
      showStatistics: options.showStatistics ?? false,
      overwrite: options.overwrite ?? false,
      calibration,
      shareCalibration: options.shareCalibration,
    });
  });
}
