/**
 * Imatrix command: measures an importance matrix, or merges some.
 *
 *   arguments ──▶ MakeImatrixRequest ──▶ the daemon
 */

import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { calibrationOf, withCalibrationOptions } from '../options/calibration-options.ts';
import { paths } from '../options/option-values.ts';
import { withQueueOptions } from '../options/shared-options.ts';
import { matrixFile, sourceFields, withSourceOptions } from '../options/source-options.ts';
import { submit } from '../run/submit.ts';

export function addImatrixCommand(program: Command): void {
  const command = program
    .command('imatrix')
    .description('measure an importance matrix, or merge several')
    .argument(
      '[source]',
      'checkpoint directory, a GGUF of BF16, F16 or F32, or org/name[@revision] of a hub; to merge, none',
    )
    .option('-o, --out <file>', 'the file to make; only --show-statistics of --in-file needs none')
    .addOption(
      new Option('--format <form>', 'form of the file').choices(['gguf', 'dat']).default('gguf'),
    )
    .option('--in-file <files>', 'matrices to add to it: a,b (repeatable)', paths, [])
    .option('--show-statistics', 'print statistics of the importance of each tensor')
    .option('--share-calibration', 'let the file name your texts')
    .option('--overwrite', 'replace the file')
    .option('--yes', 'do not ask anything, as for the other commands')
    .addHelpText(
      'after',
      '\nWithout --calibration and --in-file it measures with the text that comes with quantd.',
    );
  withQueueOptions(withSourceOptions(withCalibrationOptions(command))).action((given, options) => {
    // Matrices that are only merged can get the older form too.
    const { oldImatrix: isOld, ...others } = options;
    const calibration = calibrationOf(others, options.inFile.length === 0, command);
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
      isOld,
      inFiles,
      showStatistics: options.showStatistics ?? false,
      overwrite: options.overwrite ?? false,
      calibration: calibration && { ...calibration, signed: isOld && false },
      shareCalibration: options.shareCalibration,
    });
  });
}
