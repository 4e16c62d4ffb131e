/**
 * The command line: arguments ──▶ one request to the daemon ──▶ text or NDJSON, and an exit code.
 */

import { resolve } from 'node:path';
import { Command, CommanderError, Help, Option } from 'commander';
import { EVENT_VERSION } from '../proto/api.ts';
import { type Build, buildText } from '../proto/build.ts';
import { exitCodes, FaultError, type FaultMessage, reasonOf } from '../proto/fault.ts';
import type { GivenMetadata, RunRequest } from '../proto/requests.ts';
import { addBugreportCommand } from './bugreport-command.ts';
import { addCleanCommand } from './clean-command.ts';
import { ReportedFault } from './client.ts';
import { addClusterCommands } from './cluster-commands.ts';
import { addCompletionsCommand } from './completions.ts';
import { type ConnectOptions, connect, connectOwn, dataDirectory, findDaemon } from './daemon.ts';
import { explainFault } from './doctor.ts';
import { addDoctorCommand } from './doctor-command.ts';
import { renderFault } from './fault-view.ts';
import { commandFaults } from './faults.ts';
import { writeLines } from './format.ts';
import { addGgufCommands } from './gguf-commands.ts';
import { addImatrixCommand, type ImatrixOptions, imatrixRequest } from './imatrix-command.ts';
import { renderInspect } from './inspect-view.ts';
import { addLogsCommand } from './logs-command.ts';
import { metadataFile } from './option-values.ts';
import { withPages } from './pages.ts';
import {
  addPlanCommand,
  mayBegin,
  type PlanOptions,
  planRequest,
  showPlan,
} from './plan-command.ts';
import {
  addPublishCommand,
  type PublishOptions,
  publishRequest,
  showPublish,
} from './publish-command.ts';
import {
  addQuantizeCommand,
  type Loose,
  type QuantizeOptions,
  quantizeRequest,
} from './quantize-command.ts';
import { type QueueOptions, wishesOf, withQueueOptions } from './queue-options.ts';
import { addRecipeCommands } from './recipe-command.ts';
import { addReleaseCommand, releaseRequest } from './release-command.ts';
import {
  addReproduceCommand,
  type ReproduceOptions,
  reproduceRequest,
} from './reproduce-command.ts';
import { rightCommand } from './right-command.ts';
import { detachRun, showRun } from './run-command.ts';
import { addRunsCommands } from './runs-command.ts';
import { addServiceCommands } from './service-command.ts';
import {
  type HubOptions,
  type SourceOptions,
  sourceFields,
  withHubOptions,
  withSourceOptions,
} from './source-options.ts';
import { renderStatus } from './status-view.ts';
import { addVerifyCommand, type VerifyOptions, verifyRequest } from './verify-command.ts';
import { whichDaemon } from './which-daemon.ts';

declare const QUANTD_BUILD: Build;

type Shared = ConnectOptions &
  QueueOptions & {
    json?: boolean;
    maxBufferSize?: string;
    yes?: boolean;
  };
interface ConvertOptions extends Shared, SourceOptions {
  type: string;
  out: string;
  name?: string;
  metadata?: GivenMetadata;
  overwrite?: boolean;
}

const program = new Command('quantd')
  .description('Turns Hugging Face checkpoints into GGUF files, byte for byte as llama.cpp does.')
  .version(buildText(QUANTD_BUILD), '-v, --version')
  // The option had this name in 0.1.0.
  .option('-V', 'the same')
  .on('option:V', () => {
    print([buildText(QUANTD_BUILD)]);
    throw new CommanderError(0, 'commander.version', '');
  })
  .showSuggestionAfterError()
  .configureHelp({
    // An empty list as the default of a repeatable option says nothing.
    optionDescription: (option) =>
      new Help().optionDescription(option).replace(' (default: [])', ''),
  })
  .exitOverride()
  .configureOutput({
    writeOut: (text) => writeLines(process.stdout, withPages(text).replace(/\n$/, '').split('\n')),
    outputError: (text) => {
      if (!wantsJson()) writeLines(process.stderr, text.trimEnd().split('\n'));
    },
  })
  .addHelpText(
    'after',
    '\nExit codes: 0 ok, 1 failed, 2 usage, 3 environment, 4 input refused, 5 network, 6 mismatch, 130 interrupted',
  );

const dataOption = (): Option =>
  new Option('--data <dir>', "the daemon's data directory").env('QUANTD_DATA');
const jsonOption = (): Option => new Option('--json', 'print one JSON object per line');

function withDaemonOptions(command: Command): Command {
  return command
    .option('--solo', 'start a daemon for this command alone, even if one is running')
    .addOption(dataOption())
    .option('--threads <n>', 'threads of a daemon started for this command')
    .option('--ram <size>', 'memory for its work, such as 2GiB')
    .addOption(new Option('--max-buffer-size <size>', 'another name of --ram').conflicts('ram'))
    .addOption(jsonOption());
}

const release = addReleaseCommand(program);
withDaemonOptions(withQueueOptions(release)).action(
  (source: string, options: Shared & QuantizeOptions) =>
    runRequest(
      options,
      releaseRequest(source, options, release),
      options.dryRun === true ? showPlan : showRun,
    ),
);

const quantize = addQuantizeCommand(program);
withDaemonOptions(withQueueOptions(quantize)).action(
  (source: string, options: Shared & QuantizeOptions) =>
    runRequest(options, quantizeRequest(source, options, quantize)),
);

const plan = addPlanCommand(program);
withDaemonOptions(plan).action((source: string, options: Shared & PlanOptions) =>
  runRequest(options, planRequest(source, options, plan), showPlan),
);

const convert = withQueueOptions(
  withSourceOptions(
    program
      .command('convert')
      .description('convert a checkpoint to an unquantized GGUF')
      .argument('<source>', 'checkpoint directory, or org/name[@revision] of a hub')
      .requiredOption('--type <type>', 'BF16, F16 or F32')
      .requiredOption('-o, --out <file>', 'the file to make')
      .option('--name <model>', "the model's name in metadata")
      .option('--metadata <file>', 'JSON with values of general.*, or its file', metadataFile)
      .option('--overwrite', 'replace the file'),
  ),
);
withDaemonOptions(convert).action((source: string, options: ConvertOptions) =>
  runRequest(options, {
    kind: 'convert',
    ...sourceFields(source, options),
    type: options.type,
    out: resolve(options.out),
    name: options.name,
    metadata: options.metadata,
    overwrite: options.overwrite ?? false,
  }),
);

const imatrix = addImatrixCommand(program);
withDaemonOptions(withQueueOptions(imatrix)).action(
  (source: string | undefined, options: Shared & ImatrixOptions) =>
    runRequest(options, imatrixRequest(source, options, imatrix)),
);

withDaemonOptions(withQueueOptions(addReproduceCommand(program))).action(
  (lockfile: string, options: Shared & ReproduceOptions) =>
    runRequest(options, reproduceRequest(lockfile, options)),
);

withDaemonOptions(addVerifyCommand(program)).action(
  (folder: string, options: Shared & VerifyOptions) =>
    runRequest(options, verifyRequest(folder, options)),
);
const publish = addPublishCommand(program);
withDaemonOptions(publish).action((folder: string, options: Shared & PublishOptions) =>
  runRequest(options, publishRequest(folder, options), showPublish),
);
addGgufCommands(program, { withDaemonOptions, run: runRequest });

withHubOptions(
  program
    .command('inspect')
    .description('show metadata, tensors and sizes of a GGUF or safetensors file')
    .argument('<file>', 'path, or org/name/file of a hub'),
)
  .addOption(dataOption())
  .addOption(jsonOption())
  .action(async (file: string, options: Shared & HubOptions) => {
    const { source, hub } = sourceFields(file, options);
    const { client } = await connect(options);
    const report = await client.inspect(source, hub);
    if (options.json === true) printJson({ type: 'inspect', ...report, path: file });
    else print(renderInspect(report, process.stdout.columns ?? 120));
  });

program
  .command('status')
  .description('show what the daemon is doing')
  .addOption(dataOption())
  .addOption(jsonOption())
  .action(async (options: Shared) => {
    const directory = dataDirectory(options.data);
    const { client, status } = (await findDaemon(directory)) ?? {};
    // A daemon that was started before an upgrade may not know this request.
    const held = await client?.clean({ dryRun: true }).catch(() => undefined);
    if (options.json === true)
      printJson({ type: 'status', running: status !== undefined, ...status, held });
    else print(renderStatus(status, directory, held));
    if (status === undefined) process.exitCode = exitCodes.environment;
  });

const basis = { program, dataOption, jsonOption, print, printJson };
addRunsCommands(basis);
addServiceCommands(basis);
addRecipeCommands(basis);
addClusterCommands(basis);
addLogsCommand(basis);
addCleanCommand(basis);
addDoctorCommand(basis);
addBugreportCommand(basis);
addCompletionsCommand(basis);

async function runRequest(
  options: Shared,
  request: Loose<RunRequest>,
  show: typeof showPublish = showRun,
): Promise<void> {
  const ram = options.ram ?? options.maxBufferSize;
  const begin = options.solo === true ? connectOwn : connect;
  const connection = await begin({ ...options, ...(ram === undefined ? {} : { ram }) });
  const { client, status } = connection;
  const json = options.json === true;
  if (!json && options.solo !== true && process.stderr.isTTY) {
    const lines = await whichDaemon(connection);
    if (lines.length > 0) writeLines(process.stderr, lines);
  }
  const terminal = {
    in: process.stdin,
    out: process.stdout,
    err: process.stderr,
    json,
    machine: status.name,
    explain: (fault: FaultMessage) => explainFault(fault, status.dataDirectory, stripped(request)),
  };
  try {
    const wanted = stripped(request);
    if (options.yes === true || (await mayBegin(client, wanted, terminal))) {
      const submission = { request: wanted, ...wishesOf(options) };
      const present = options.detach === true ? detachRun : show;
      process.exitCode = await present(client, submission, terminal);
    } else {
      writeLines(process.stderr, ['nothing was made']);
      process.exitCode = exitCodes.interrupted;
    }
  } finally {
    await connection.close();
  }
}

function stripped(request: Loose<RunRequest>): RunRequest {
  const entries = Object.entries(request).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries) as RunRequest;
}

function print(lines: readonly string[]): void {
  writeLines(process.stdout, lines);
}

function printJson(value: object): void {
  process.stdout.write(`${JSON.stringify({ v: EVENT_VERSION, ...value })}\n`);
}

// The reader has closed the pipe, as `head` does: that is not a fault.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(exitCodes.interrupted);
  throw error;
});
// Progress and notices have nowhere to go, and the run continues.
process.stderr.on('error', () => undefined);
try {
  await program.parseAsync();
} catch (error) {
  process.exitCode = report(error);
}

/** Shows what went wrong and returns the exit code for it. */
function report(error: unknown): number {
  if (error instanceof CommanderError && (error.exitCode === 0 || !wantsJson())) {
    const right = meantBy(error);
    if (right !== undefined) writeLines(process.stderr, [`try: ${right}`]);
    return error.exitCode === 0 ? 0 : exitCodes.usage;
  }
  const fault = faultOf(error);
  if (fault !== undefined) {
    if (wantsJson()) printJson({ type: 'fault', ...fault });
    else writeLines(process.stderr, renderFault(fault));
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
  const [said = '', guess] = error.message.replace(/^error: /, '').split('\n');
  const why = error.code === 'commander.help' ? 'a command is missing' : said;
  const near = guess?.replace(/^\(|\)$/g, '');
  const right = meantBy(error);
  const hints = [near, right].filter((text) => text !== undefined);
  const hint = hints.length === 0 ? {} : { hint: hints.join(' ') };
  return new FaultError(commandFaults.badUsage, { why, ...hint }).toMessage();
}

function meantBy({ exitCode, code, message }: CommanderError): string | undefined {
  if (exitCode === 0 || code === 'commander.help') return undefined;
  return rightCommand(program, process.argv.slice(2), message);
}

/** Looks at the arguments themselves, since parsing them may have failed. */
function wantsJson(): boolean {
  return process.argv.includes('--json');
}
