/** `quantd invite`: makes one invite, or a separate one for each of many people. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import type { InviteMade } from '../../proto/reports/cluster.ts';
import { INVITE_LABEL } from '../../proto/requests/cluster-requests.ts';
import type { ClusterClient } from '../client/cluster-client.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson, printVerbatim, writeWrapped } from '../format.ts';
import { collect, seconds, wholeNumber } from '../options/option-values.ts';
import type { OptionsOf, Shared } from '../options/shared-options.ts';
import { isLoopbackOnly, renderInvite, renderInviteList } from '../views/cluster-view.ts';

type InviteOptions = OptionsOf<typeof withInviteOptions> & Shared;

// A cluster stores 256 invites.
const COUNT_MAX = 200;
const CLOSED_WARNING =
  'warning  other machines cannot connect to this one. Stop the daemon, and start it again with: quantd up --lan';

export function withInviteOptions(command: Command) {
  return command
    .option('--count <n>', 'make this many separate invites', wholeNumber(1, COUNT_MAX))
    .option(
      '--label <text>',
      'whom it is for; with --count, each gets a number after it',
      parseLabel,
    )
    .option('--uses <n>', 'number of machines that may use it', wholeNumber(1, 1000), 1)
    .addOption(
      new Option('--ttl <time>', 'time until it expires, such as 12h')
        .argParser(seconds)
        .default(86_400, '24h'),
    )
    .addOption(
      new Option('--role <role>', 'role of the machines that use it; a guest is untrusted')
        .choices(['worker', 'coordinator', 'guest'])
        .default('worker'),
    )
    .option('--for <model>', 'for guests: check first that they can download ORG/NAME')
    .option(
      '--announce <address>',
      'add an address to the invite, such as a router or container host: HOST:PORT (repeatable)',
      collect,
    );
}

export async function invite(cluster: ClusterClient, options: InviteOptions): Promise<void> {
  const { uses, ttl: ttlSeconds, role, announce, for: model, count, json } = options;
  if (model !== undefined && role !== 'guest')
    throw new FaultError(commandFaults.badUsage, { why: '--for needs --role guest' });
  const labels =
    count === undefined
      ? [options.label]
      : await numberLabels(cluster, options.label ?? role, count);
  const made: InviteMade[] = [];
  try {
    for (const label of labels) {
      const request = { uses, ttlSeconds, role, announce, label };
      // The hub need be asked only once.
      const next = await cluster.invite(made.length === 0 ? { ...request, model } : request);
      made.push(next);
      if (json) printJson({ type: 'invite', ...next });
    }
  } finally {
    // A token can be shown only now, so those before a failure are shown too.
    if (!json && count !== undefined) printVerbatim(renderInviteList(made, Date.now()));
    else if (!json) print(made.flatMap((only) => renderInvite(only, Date.now())));
  }
  if (!json && !announce?.length && isLoopbackOnly(await cluster.view()))
    writeWrapped(process.stderr, [CLOSED_WARNING]);
}

/** Numbering continues from the labels of earlier invites. */
async function numberLabels(
  cluster: ClusterClient,
  stem: string,
  count: number,
): Promise<string[]> {
  const earlier = (await cluster.invites()).map(({ label = '' }) =>
    label.startsWith(`${stem}-`) ? Number.parseInt(label.slice(stem.length + 1), 10) || 0 : 0,
  );
  const last = Math.max(0, ...earlier);
  return Array.from({ length: count }, (_, index) => `${stem}-${last + index + 1}`);
}

function parseLabel(text: string): string {
  // A number may be added to it.
  if (INVITE_LABEL.test(text) && text.length <= 50) return text;
  throw new InvalidArgumentError('It must be a line of 1 to 50 characters.');
}
