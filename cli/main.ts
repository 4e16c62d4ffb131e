/**
 * The command line: arguments ──▶ one request to the daemon ──▶ text or NDJSON, and an exit code.
 */

import { Command, CommanderError } from 'commander';
import { type Build, buildText } from '../proto/build.ts';
import { exitCodes, FaultError, type FaultMessage, reasonOf } from '../proto/fault.ts';
import type { Overview } from '../proto/reports/overview.ts';
import { DEFAULT_VALUE, parseLimits } from '../proto/requests/limit-options.ts';
import { ReportedFault } from './client/client.ts';
import { connect, dataDirectory, findDaemon } from './client/daemon.ts';
import { addBugreportCommand } from './commands/bugreport.ts';
import { addChooseCommand } from './commands/choose.ts';
import { addCleanCommand } from './commands/clean.ts';
import { addClusterCommands } from './commands/cluster.ts';
import { addCompletionsCommand } from './commands/completions.ts';
import { addDashboardCommand } from './commands/dashboard.ts';
import { addDoctorCommand } from './commands/doctor.ts';
import { addGgufCommands } from './commands/gguf.ts';
import { addImatrixCommand } from './commands/imatrix.ts';
import { addImportCommand } from './commands/import.ts';
import { addLimitCommands } from './commands/limits.ts';
import { addLogsCommand } from './commands/logs.ts';
import { addPublishCommand } from './commands/publish.ts';
import { addConvertCommand, addPlanCommand, addQuantizeCommand } from './commands/quantize.ts';
import { addRecipeCommands } from './commands/recipe.ts';
import { addReleaseCommand } from './commands/release.ts';
import { addReproduceCommand } from './commands/reproduce.ts';
import { addRetryCommand, addRunsCommands } from './commands/runs.ts';
import { addScoreCommand } from './commands/score.ts';
import { addServiceCommands } from './commands/service.ts';
import { explainUsageError, suggestCommand } from './commands/suggest-command.ts';
import { addTuneCommand } from './commands/tune.ts';
import { addUpdateCommand } from './commands/update.ts';
import { addVerifyCommand } from './commands/verify.ts';
import { withPages } from './docs-links.ts';
import { commandFaults } from './faults.ts';
import { print, printJson, writeLines, writeWrapped } from './format.ts';
import { addHelp } from './help.ts';
import { dataOption, jsonOption, withShared } from './options/shared-options.ts';
import { listMemoryWarnings } from './options/size-options.ts';
import { sourceFields, withHubOptions } from './options/source-options.ts';
import { programName } from './program-name.ts';
import { CMD_LINE_VARIABLE, checkCmdLine } from './system/powershell-arguments.ts';
import { system } from './system/system.ts';
import { renderFault } from './views/fault-view.ts';
import { renderInspect } from './views/inspect-view.ts';
import { renderOverview } from './views/overview-view.ts';
import { renderStatus } from './views/status-view.ts';

declare const QUANTD_BUILD: Build;

const program = new Command('quantd')
  .description('Turns Hugging Face models into GGUF files for llama.cpp, Ollama and LM Studio.')
  .version(buildText(QUANTD_BUILD), '-v, --version')
  .showSuggestionAfterError()
  .exitOverride()
  .configureOutput({
    writeOut: (text) => writeLines(process.stdout, withPages(text).replace(/\n$/, '').split('\n')),
    outputError: (text) => {
      if (!wantsJson()) writeLines(process.stderr, explainUsageError(process.argv.slice(2), text));
    },
  })
  .hook('preAction', (_, command) => {
    // Before the command's own checks, which would miss the type that `--gpu 12GB` is meant to choose.
    const gpu = command.getOptionValue('gpu');
    if (typeof gpu === 'string' && gpu !== DEFAULT_VALUE) parseLimits({ gpu });
    for (const text of listMemoryWarnings(command.opts(), process.argv))
      writeWrapped(process.stderr, [`warning  ${text}`]);
  });

addReleaseCommand(program);
addUpdateCommand(program);
addQuantizeCommand(program);
addPlanCommand(program);
addConvertCommand(program);
addImatrixCommand(program);
addScoreCommand(program);
addTuneCommand(program);
addReproduceCommand(program);
addVerifyCommand(program);
addPublishCommand(program);
addGgufCommands(program);
addImportCommand(program);

const inspect = program
  .command('inspect')
  .description('show metadata, tensors and sizes of a GGUF or safetensors file')
  .argument('<file>', 'path, or org/name/file on a hub');
withShared(withHubOptions(inspect)).action(async (file, options) => {
  const { source, hub } = sourceFields(file, options);
  const { client } = await connect(options);
  const report = await client.inspect(source, hub);
  if (options.json === true) printJson({ type: 'inspect', ...report, path: file });
  else print(renderInspect(report, process.stdout.columns ?? 120));
});

program
  .command('status')
  .description('show what the daemon, its run and its machines are doing')
  .addOption(dataOption())
  .addOption(jsonOption())
  .action(async (options) => {
    const directory = dataDirectory(options.data);
    const { client, status } = (await findDaemon(directory)) ?? {};
    // A daemon that was started before an upgrade may not know this request.
    const held = await client?.clean({ dryRun: true }).catch(() => undefined);
    const asked = client?.ask('GET', '/v1/overview') as Promise<Overview> | undefined;
    const overview = await asked?.catch(() => undefined);
    if (options.json === true)
      printJson({ type: 'status', running: status !== undefined, ...status, held, overview });
    else
      print([
        ...renderStatus(status, directory, held),
        ...(overview ? renderOverview(overview) : []),
      ]);
    if (status === undefined) process.exitCode = exitCodes.environment;
  });

addDashboardCommand(program);
addRunsCommands(program);
addRetryCommand(program);
addServiceCommands(program);
addChooseCommand(program);
addRecipeCommands(program);
addClusterCommands(program);
addLimitCommands(program);
addLogsCommand(program);
addCleanCommand(program);
addDoctorCommand(program);
addBugreportCommand(program);
addCompletionsCommand(program);
addHelp(program, process.argv.slice(2));

// The reader has closed the pipe, as `head` does: that is not a fault.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(exitCodes.interrupted);
  throw error;
});
// Progress and notices have nowhere to go, and the run continues.
process.stderr.on('error', () => undefined);
try {
  checkCmdLine(process.env[CMD_LINE_VARIABLE]);
  // The commands that this one starts must not take the line for theirs.
  delete process.env[CMD_LINE_VARIABLE];
  await program.parseAsync(process.argv.map(system.repairArgument));
} catch (error) {
  process.exitCode = report(error);
}

/** Prints the error and returns the exit code for it. */
function report(error: unknown): number {
  if (error instanceof CommanderError && (error.exitCode === 0 || !wantsJson())) {
    const right = meantBy(error);
    if (right !== undefined)
      writeLines(process.stderr, [`try: ${right.replace('quantd', () => programName())}`]);
    return error.exitCode === 0 ? 0 : exitCodes.usage;
  }
  const fault = faultOf(error);
  if (fault !== undefined) {
    if (wantsJson()) printJson({ type: 'fault', ...fault });
    else writeLines(process.stderr, renderFault(fault, process.stderr.columns));
    return fault.exit;
  }
  writeLines(process.stderr, reasonOf(error).split('\n'));
  return exitCodes.failed;
}

function faultOf(error: unknown): FaultMessage | undefined {
  if (error instanceof ReportedFault) return error.fault;
  if (error instanceof FaultError) return error.toMessage();
  if (!(error instanceof CommanderError)) return undefined;
  // "error: unknown option '--tipe'", and below it "(Did you mean --type?)".
  const message = error.message.replace(/^error: /, '');
  const [said = '', guess] = explainUsageError(process.argv.slice(2), message);
  const why = error.code === 'commander.help' ? 'a command is missing' : said;
  const near = guess?.replace(/^\(|\)$/g, '');
  const right = meantBy(error);
  const hints = [near, right].filter((text) => text !== undefined);
  const hint = hints.length === 0 ? {} : { hint: hints.join(' ') };
  return new FaultError(commandFaults.badUsage, { why, ...hint }).toMessage();
}

function meantBy({ exitCode, code, message }: CommanderError): string | undefined {
  if (exitCode === 0 || code === 'commander.help') return undefined;
  return suggestCommand(program, process.argv.slice(2), message);
}

/** Looks at the arguments themselves, since parsing them may have failed. */
function wantsJson(): boolean {
  return process.argv.includes('--json');
}
