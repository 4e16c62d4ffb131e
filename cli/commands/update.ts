/**
 * `quantd update`: brings releases up to date, and publishes them.
 *
 *   arguments ──▶ UpdateRequest ──▶ dry run and questions, at a terminal ──▶ the daemon
 */

import { type Command, Option } from 'commander';
import type { RunEvent } from '../../proto/events/events.ts';
import { exitCodes, type FaultMessage } from '../../proto/fault.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import type { RunSubmission, UpdateRequest } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { writeLines } from '../format.ts';
import { allowOption } from '../options/allow-option.ts';
import { withHeaderOptions } from '../options/header-options.ts';
import { collect, givenFile, list, metadataFile, names } from '../options/option-values.ts';
import { publishingOf, releaseFields, withPublishOptions } from '../options/publish-options.ts';
import { type OptionsOf, withQueueOptions } from '../options/shared-options.ts';
import { fileSizes } from '../options/size-options.ts';
import { baseField, hubOf, sourceOf, withSourceOptions } from '../options/source-options.ts';
import { checkReleases, findReleases, isPattern } from '../run/check-releases.ts';
import { isAnsweredYes, isPerson, showPlan, type Terminal } from '../run/confirm-run.ts';
import { showEvents, showRun } from '../run/show-run.ts';
import { submit } from '../run/submit.ts';
import { resolve } from '../system/paths.ts';

export function addUpdateCommand(program: Command): void {
  const command = program
    .command('update')
    .description('bring a release up to date with its source, change its types, and publish it');
  withQueueOptions(withUpdateOptions(command)).action(async (releases, options) => {
    if (options.check) {
      const found = await findReleases(releases, options);
      const checks = found.map((release) => updateRequest(release, options));
      return await checkReleases(checks, options);
    }
    checkUsage(releases, options, command);
    const requests = releases.map((release) => updateRequest(release, options));
    if (options.yes && !requests.some(({ dryRun }) => dryRun))
      return await submit(options, requests);
    let exit = 0;
    for (const request of requests) {
      await submit({ ...options, yes: true }, request, request.dryRun ? showPlan : showUpdate);
      exit ||= Number(process.exitCode ?? 0);
    }
    process.exitCode = exit;
  });
}

function checkUsage(
  releases: readonly string[],
  { exitCode, source, publish }: OptionsOf<typeof withUpdateOptions>,
  command: Pick<Command, 'error'>,
): void {
  if (exitCode) command.error('error: --exit-code cannot be used without --check');
  if (releases.some(isPattern)) command.error('error: a pattern cannot be used without --check');
  if (releases.length > 1 && (source ?? publish))
    command.error('error: --source and --publish take one release');
}

export function withUpdateOptions(program: Command) {
  const command = program
    .argument('<releases...>', "release folders, or org/name on a hub; with --check also 'org/*'")
    .option('--add <sizes>', 'add types or sizes, such as IQ4_XS or 4.5GB', fileSizes, [])
    .option('--plain', 'add the plain types, even if the release has refined mixes')
    .option('--remove <types>', 'remove types, or mmproj or mtp, also from the hub', names, [])
    .option('--check', 'only say whether each release is behind its source, and why')
    .option('--exit-code', 'with --check: exit with 6 if a release is not up to date')
    .option('--dry-run', 'show what would change and what it costs; write nothing')
    .option('--source <source>', 'follow this source from now on')
    .addOption(new Option('--no-chat-template', "use the source's chat template again"))
    .option('--override-kv <key=type:value>', 'set metadata (repeatable)', collect, [])
    .option('--metadata <file>', 'more general.* metadata, as JSON or a JSON file', metadataFile)
    .option('--card <file>', 'your own Markdown for the top of the model card')
    .option('--add-rebuilt <files>', 'add the attestations of others', list, [])
    .option('--calibration <files>', 'the private calibration texts, if they have moved', list, [])
    .option('--overwrite', 'quantize everything again if the weights have changed')
    .option('--signer <peer>', 'build on a release that this other key has signed')
    .addOption(allowOption())
    .option('-o, --out <dir>', 'for org/name: parent directory of <Model>-GGUF (default: here)')
    .option('-y, --yes', 'publish without asking');
  return withSourceOptions(withHeaderOptions(withPublishOptions(command))).option(
    '--no-publish',
    'change only the folder',
  );
}

export function updateRequest(
  given: string,
  options: OptionsOf<typeof withUpdateOptions>,
): UpdateRequest {
  const { source, card, addRebuilt, chatTemplate, publish } = options;
  const repository = publish === false ? undefined : publish;
  return {
    kind: 'update',
    release: releaseFields(given, options).release,
    out: resolve(options.out ?? '.'),
    source: source === undefined ? undefined : sourceOf(source, options.hubUrl),
    ...baseField(options),
    hub: hubOf(options, 'upload'),
    keepSource: options.keepSource,
    add: options.add,
    isPlain: options.plain,
    remove: options.remove,
    // `--no-chat-template` gives the option the default `true`.
    chatTemplate:
      typeof chatTemplate === 'boolean' ? (chatTemplate ? undefined : null) : chatTemplate,
    by: options.by,
    metadata: options.metadata,
    overrideKv: options.overrideKv,
    card: card === undefined ? undefined : givenFile(card),
    addRebuilt: addRebuilt.length === 0 ? undefined : addRebuilt.map(givenFile),
    calibration: options.calibration.map((path) => resolve(path)),
    overwrite: options.overwrite ?? false,
    signer: options.signer,
    allow: options.allow,
    publish: publish === false ? undefined : publishingOf({ ...options, publish: repository }),
    confirmed: options.yes === true,
    isCheck: options.check,
    dryRun: options.check ?? options.dryRun,
  };
}

/** A person at a terminal sees the plan first, and is asked. A script sees it, and needs `--yes` to publish. */
export async function showUpdate(
  client: Client,
  submission: RunSubmission,
  terminal: Terminal,
): Promise<number> {
  const { request } = submission;
  if (!isPerson(terminal) || request.kind !== 'update')
    return await showRun(client, submission, terminal);
  const events: RunEvent[] = [];
  for await (const event of client.run({ ...request, dryRun: true })) events.push(event);
  const fault = events.find((event) => event.type === 'fault');
  const plan = events.find((event) => event.type === 'update');
  const question = fault && questionOf(fault);
  showEvents(events, { ...terminal, isQuiet: false, hidden: question ? ['fault'] : ['done'] });
  if (fault !== undefined && question === undefined) return fault.exit;
  const publishes = request.publish && plan?.repository && (!plan.isCurrent || plan.isUnpublished);
  const text = question?.text ?? (publishes ? `publish this to ${plan.repository}?` : undefined);
  if (text !== undefined && !(await isAnsweredYes(`${text} [y/N] `, terminal))) {
    writeLines(terminal.err, ['nothing was changed']);
    return exitCodes.interrupted;
  }
  if (question !== undefined)
    return await showUpdate(
      client,
      { ...submission, request: { ...request, ...question.answer } },
      terminal,
    );
  // Edits of the card alone are not in the plan, so they are published only if the user was asked.
  const agreed = { ...request, confirmed: true, publish: publishes ? request.publish : undefined };
  return await showRun(
    client,
    { ...submission, request: agreed },
    { ...terminal, hidden: ['update'] },
  );
}

function questionOf({ code, key, why }: FaultMessage) {
  if (code === handledFaults.otherSigner.code) {
    const text = `another key, ${key}, has signed this release: build on it, and sign its files as yours?`;
    return { text, answer: { signer: key } };
  }
  if (code !== handledFaults.otherTensors.code) return undefined;
  return { text: `${why}: quantize everything again?`, answer: { overwrite: true } };
}
