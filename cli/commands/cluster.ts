/**
 * The cluster commands: up, join, invite, invites, revoke, peers, approve, leave.
 *
 *   arguments ──▶ ClusterClient ──▶ text or NDJSON
 */

import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import { HANDED_PAGE_FILE } from '../../proto/page/commands.ts';
import type { Left, Revoked } from '../../proto/reports/cluster.ts';
import type { Client } from '../client/client.ts';
import { type ClusterClient, clusterClient } from '../client/cluster-client.ts';
import {
  connect,
  connectOwn,
  dataDirectory,
  findDaemon,
  isBusy,
  stopIdleDaemon,
} from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';
import { withGuestOptions } from '../options/limit-options.ts';
import { collect } from '../options/option-values.ts';
import { type Shared, withShared } from '../options/shared-options.ts';
import { join } from '../system/paths.ts';
import {
  renderApproved,
  renderInvites,
  renderPeers,
  renderRevoked,
} from '../views/cluster-view.ts';
import { renderFreed } from '../views/disk-usage-view.ts';
import { withMachineOptions } from './foreground.ts';
import { agree } from './guests.ts';
import { invite, withInviteOptions } from './invite.ts';
import { runJoin } from './join.ts';
import { runUp } from './up.ts';
import { upgrade } from './upgrade.ts';

export function addClusterCommands(program: Command): void {
  withMachineOptions(
    program
      .command('up')
      .description('run a daemon until Ctrl-C, as the cluster’s coordinator')
      .option(
        '--repeat <percent>',
        'percentage of tasks to cross-check on a second machine, to detect faulty memory (default: 1)',
      )
      .option('--word', 'also show a three-word code for joining from another network'),
  )
    .option('--no-invite', 'do not create an invite (use quantd invite later)')
    .action(async (options) => {
      process.exitCode = await runUp(options);
    });
  const join = withMachineOptions(
    program
      .command('join')
      .description('work for a cluster until Ctrl-C; without a token, resume as its member')
      .argument('[token...]', 'the invite; - reads it from standard input')
      .option('--nearby', 'wait to be found on the local network and approved')
      .option('--word <words>', 'join over the internet with the three-word code from up --word')
      .option(
        '--new-identity',
        'create a new identity, if this disk or data directory was copied from another machine',
      )
      .option(
        '--at <address>',
        'address of the coordinator, if those in the invite do not work: HOST:PORT (repeatable)',
        collect,
      ),
  );
  withGuestOptions(join).action(async (words, options) => {
    process.exitCode = await runJoin(words, options);
  });
  addInviteCommands(program);
  addMemberCommands(program);
}

function addInviteCommands(program: Command): void {
  withShared(
    withInviteOptions(program.command('invite').description('create invites for other machines')),
  ).action((options) => withRunning(options, (cluster) => invite(cluster, options)));
  withShared(program.command('invites').description('list invites')).action(async (options) => {
    await withAny(options, async (cluster) => {
      const invites = await cluster.invites();
      if (options.json === true) printJson({ type: 'invites', invites });
      else print(renderInvites(invites, Date.now()));
    });
  });
  withShared(program.command('revoke').description('revoke an invite or a membership'))
    .argument('[which]', 'id or label of an invite; name or fingerprint of a member')
    .option('--away', 'revoke all members that are offline')
    .action(async (which, { away, ...options }) => {
      const show = (revoked: Revoked): void => {
        if (options.json === true) printJson({ type: 'revoked', ...revoked });
        else print(renderRevoked(revoked));
      };
      if ((which === undefined) !== (away === true)) {
        throw new FaultError(commandFaults.badUsage, {
          why: 'quantd revoke takes the name of a member, the id of an invite, or --away',
        });
      }
      if (which === undefined) {
        await withRunning(options, async (cluster) => show(await cluster.revokeAway()));
      } else await withAny(options, async (cluster) => show(await cluster.revoke(which)));
    });
}

function addMemberCommands(program: Command): void {
  withShared(program.command('peers').description('show the machines of the cluster')).action(
    async (options) => {
      await withRunning(options, async (cluster) => {
        const view = await cluster.view();
        if (options.json === true) printJson({ type: 'peers', ...view });
        else print(renderPeers(view, process.stdout.columns));
      });
    },
  );
  withShared(
    program.command('approve').description('approve a nearby machine that is waiting to join'),
  )
    .argument('<machine>', 'its name or fingerprint')
    .action(async (which, options) => {
      await withRunning(options, async (cluster) => {
        const approved = await cluster.approve(which);
        if (options.json === true) printJson({ type: 'approved', ...approved });
        else print(renderApproved(approved));
      });
    });
  withShared(program.command('agree').description('as a guest: agree to work on a requested model'))
    .argument('<model>', 'ORG/NAME, as quantd join and quantd peers show it')
    .action(async (which, options) => {
      await withRunning(options, (cluster) => agree(cluster, which, options.json));
    });
  withShared(
    program
      .command('upgrade')
      .description("as a member: install the coordinator's version, and rejoin"),
  ).action((options) => withAny(options, (_, client) => upgrade(client, options.json)));
  withShared(program.command('leave').description('leave the cluster'))
    .option('--end', 'dissolve the cluster that this machine created, for all its members')
    .option('--after-task', 'finish the current tasks first, without accepting new ones')
    .action(async ({ end = false, afterTask, ...options }) => {
      if (afterTask && options.json !== true) print(['finishing the current tasks']);
      await withAny(options, async (_, client) => {
        const left = (await client.ask('POST', '/v1/cluster/leave', { end, afterTask })) as Left;
        const { freed } = left;
        if (options.json === true) return printJson({ type: 'left', ...left });
        const unconfirmed =
          'the cluster owner did not confirm: if it still lists this machine, run quantd revoke NAME there';
        print(['this machine has left its cluster', ...(left.wasTold ? [] : [unconfirmed])]);
        if (freed.length > 0) print([renderFreed({ freed })]);
      });
    });
}

/** Uses the running daemon. */
async function withRunning(
  options: Shared,
  work: (cluster: ClusterClient) => Promise<void>,
): Promise<void> {
  const directory = dataDirectory(options.data);
  const running = await findDaemon(directory);
  if (running === undefined) {
    throw new FaultError(commandFaults.noDaemon, { file: directory });
  }
  await work(clusterClient(running.client));
}

/** Uses the running daemon, or starts one that knows the cluster but accepts no connections. */
async function withAny(
  options: Shared,
  work: (cluster: ClusterClient, client: Client) => Promise<void>,
): Promise<void> {
  const directory = dataDirectory(options.data);
  const running = await stopIdleDaemon(directory, isBusy);
  if (running !== undefined) return await work(clusterClient(running.client), running.client);
  const connection = await connectOwn({ ...options, words: ['--peering', 'join'] });
  try {
    await work(clusterClient(connection.client), connection.client);
  } finally {
    await connection.close();
    // The daemon that had to make way was serving an open dashboard.
    if (existsSync(join(directory, HANDED_PAGE_FILE))) await connect({ data: options.data });
  }
}
