/**
 * Goal: whatever stands between two machines is found, with who must do what.
 * Method: real daemons on hosts of their own network, with real firewalls.
 *
 * @module-tag long
 */

import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { type Host, makeNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { Patient } from './patient.ts';

const isLeftOut = requireOrSkip('doctor in a cluster', whyNoNamespaces() ?? whyFails('nft', '-v'));

function start(
  { data, prefix, launcher }: Patient,
  line: string,
  node: string[] = [],
): Promise<Daemon> {
  const program = [process.execPath, launcher];
  const environment = { NODE_OPTIONS: node.join(' ') };
  return startDaemon([...line.split(' '), '--threads', '0'], {
    data,
    prefix,
    program,
    environment,
  });
}

function drop(host: Host, ...rules: string[]): void {
  host.run('nft flush ruleset');
  host.run('nft add table inet f');
  host.run('nft add chain inet f i { type filter hook input priority 0 ; }');
  for (const rule of rules) host.run(`nft add rule inet f i ${rule} drop`);
}

test.skipIf(isLeftOut)('diagnoses a series of problems between two machines', async () => {
  const [desk, attic] = await Promise.all([Patient.make(), Patient.make()]);
  const network = await makeNetwork(2);
  onTestFinished(() => endDaemons().then(network.remove));
  const [deskHost, atticHost] = network.hosts as [Host, Host];
  desk.prefix = deskHost.prefix;
  attic.prefix = atticHost.prefix;
  // A signal sets the clock of attic an hour ahead, and back.
  const clock = `const { now } = Date; let ahead = 0; Date.now = () => now() + ahead;
    process.on('SIGUSR2', () => { ahead = 3600000 - ahead; });`;
  let coordinator = await start(desk, 'up --lan --name desk');
  let worker = await start(attic, `join ${coordinator.token} --lan --name attic`, [
    '--require',
    attic.write('clock.cjs', clock),
  ]);
  expect((await desk.type('quantd doctor cluster')).stdout).toMatch(
    /^ok .*attic is reachable in both directions\n$/,
  );

  drop(atticHost, 'tcp dport 7421 tcp flags == syn', 'udp dport 5353');
  process.kill(worker.pid, 'SIGUSR2');
  await Promise.all([
    desk.finds('cluster', {
      'one-way': /cannot connect to it; an administrator of attic .*ufw allow 7421\/tcp/,
      'no-multicast': /attic.*5353\/udp/,
      clock: /60 minutes behind that of attic/,
    }),
    attic.finds('cluster', {
      'one-way': /cannot connect to this machine; an administrator of this machine/,
      'no-multicast': /desk/,
      clock: /60 minutes ahead of that of desk/,
    }),
  ]);
  process.kill(worker.pid, 'SIGUSR2');

  drop(atticHost, 'meta length > 1200');
  await desk.finds('cluster', { 'large-packets': /mtu 1500/ });
  drop(atticHost);
  await expect
    .poll(async () => (await coordinator.cluster.checkup()).links[0]?.passes, { timeout: 60_000 })
    .toBe('all');

  process.kill(worker.pid, 'SIGSTOP');
  await desk.finds('cluster', { 'member-silent': /quantd doctor there/ });
  await worker.kill();
  await untilCluster(coordinator, (view) => connectedNames(view).length === 0, 'misses attic');
  await desk.finds('cluster', { 'member-away': /its user must start quantd join there/ });
  await coordinator.stop();
  const code = `require('node:net').createServer().listen(7421, console.log)`;
  const squatter = deskHost.spawn(process.execPath, ['-e', code]);
  await once(squatter.stdout ?? squatter, 'data');
  await desk.finds('cluster', {
    'not-started': /quantd up --lan --data/,
    'port-taken': new RegExp(`process ${squatter.pid}.*7421.*stop that program`),
  });
  squatter.kill();
  coordinator = await start(desk, 'up');
  await desk.finds('cluster', { 'closed-to-others': /start it with --lan/ });
  await coordinator.stop();

  coordinator = await start(desk, 'up --lan');
  const { launcher } = attic;
  await attic.upgrade();
  worker = await start(attic, 'up --lan');
  await untilCluster(
    coordinator,
    ({ members }) => members.some(({ version }) => version === '9.9.9'),
    'refuses',
  );
  await desk.finds('cluster', {
    'member-refused':
      /attic cannot work with this machine.*it runs quantd 9.9.9.*; upgrade this machine/,
  });
  await worker.stop();

  // Without --lan it takes no calls at its former address, and need not.
  attic.launcher = launcher;
  worker = await start(attic, 'join');
  await desk.finds('cluster', {});
  await coordinator.cluster.revoke('attic');
  await worker.ended;
  await attic.finds('cluster', { removed: /new invite/ });
});
