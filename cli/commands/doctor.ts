/** `quantd doctor`: checks this machine for problems and suggests fixes. Read next: run-doctor.ts. */

import { resolve } from 'node:path';
import { Argument, type Command } from 'commander';
import { exitCodes } from '../../proto/fault.ts';
import { AREAS } from '../../proto/reports/doctor.ts';
import { dataDirectory } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { withShared } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { examine, renderFindings } from '../run/run-doctor.ts';

export function addDoctorCommand(program: Command): void {
  const command = program
    .command('doctor')
    .description('check this machine for problems and suggest fixes')
    .addArgument(new Argument('[areas...]', 'check only these').choices(AREAS))
    .option('--out <dir>', 'also check this folder for outputs')
    .addHelpText('after', '\nIt changes nothing, and exits with 3 if it finds an error.');
  withShared(withHubOptions(command)).action(async (named, options) => {
    const areas = AREAS.filter((area) => named.length === 0 || named.includes(area));
    const findings = await examine(areas, {
      dataDirectory: dataDirectory(options.data),
      out: options.out === undefined ? undefined : resolve(options.out),
      hub: hubOf(options),
    });
    if (options.json !== true) print(renderFindings(findings));
    else for (const finding of findings) printJson({ type: 'check', ...finding });
    if (findings.some(({ level }) => level === 'fault')) process.exitCode = exitCodes.environment;
  });
}
