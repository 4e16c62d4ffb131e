/** `quantd doctor`: checks this machine for problems and suggests fixes. Read next: run-doctor.ts. */

import { Argument, type Command } from 'commander';
import { exitCodes } from '../../proto/fault.ts';
import { AREAS } from '../../proto/reports/doctor.ts';
import { dataDirectory } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { checkOllama } from '../import/check-ollama.ts';
import { withShared } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { type AreaFinding, examine, renderFindings } from '../run/run-doctor.ts';
import { resolve } from '../system/paths.ts';

// Only the command line has a client for Ollama.
const ALL_AREAS = [...AREAS, 'ollama'] as const;

export async function examineAreas(
  places: Parameters<typeof examine>[1],
  wanted: readonly AreaFinding['area'][] = ALL_AREAS,
): Promise<AreaFinding[]> {
  const [own, ollama] = await Promise.all([
    examine(
      AREAS.filter((area) => wanted.includes(area)),
      places,
    ),
    wanted.includes('ollama') ? checkOllama() : [],
  ]);
  return [...own, ...ollama.map((finding) => ({ area: 'ollama' as const, ...finding }))];
}

export function addDoctorCommand(program: Command): void {
  const command = program
    .command('doctor')
    .description('check this machine for problems and suggest fixes')
    .addArgument(new Argument('[areas...]', 'check only these').choices(ALL_AREAS))
    .option('--out <dir>', 'also check this folder for outputs')
    .addHelpText('after', '\nIt changes nothing, and exits with 3 if it finds an error.');
  withShared(withHubOptions(command)).action(async (named, options) => {
    const places = {
      dataDirectory: dataDirectory(options.data),
      out: options.out === undefined ? undefined : resolve(options.out),
      hub: hubOf(options),
    };
    const findings = await examineAreas(places, named.length === 0 ? ALL_AREAS : named);
    if (options.json !== true) print(renderFindings(findings));
    else for (const finding of findings) printJson({ type: 'check', ...finding });
    if (findings.some(({ level }) => level === 'fault')) process.exitCode = exitCodes.environment;
  });
}
