/**
 * Goal: machines of a home become a cluster whatever lies between them, or say what does.
 *
 * Method: real daemons on hosts of their own network, each with what people have there: networks of
 * virtual machines, ports that a router passes on, firewalls.
 *
 * @module-tag long
 */

import { once } from 'node:events';
import { cp, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { decodeToken } from '../../daemon/core/membership/token.ts';
import type { ClusterView } from '../../proto/reports/cluster.ts';
import { root } from '../support/built.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import {
  type Host,
  makeNetwork,
  type TestNetwork,
  whyNoNamespaces,
} from '../support/network/namespaces.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let network: TestNetwork;
let directories = 0;

const start = (args: readonly string[], name: string, { prefix }: Host): Promise<Daemon> =>
  startDaemon([...args, '--name', name, '--threads', '1'], {
    data: join(scratch.path, `${name}-${++directories}`),
    prefix,
  });

function hosts(): [Host, Host, Host] {
  const [first, second, third] = network.hosts;
  if (!first || !second || !third) throw new Error('not three hosts');
  return [first, second, third];
}

/** Takes what is larger than Ethernet's usual 1500 bytes, which nothing on the way does. */
function useJumboFrames(host: Host): void {
  host.run('ip link set e0 mtu 9000');
  // Else the kernel hands packets of 64 KB from one host to the other.
  host.run('ip link set e0 gso_max_segs 1');
}

/** As distributions set it: answers and mDNS come in, and no call from elsewhere. */
function closeFirewall(host: Host): void {
  host.run('nft add table inet f');
  host.run('nft add chain inet f i { type filter hook input priority 0 ; policy drop ; }');
  host.run('nft add rule inet f i iif lo accept');
  host.run('nft add rule inet f i ct state established,related accept');
  host.run('nft add rule inet f i udp dport 5353 accept');
}

/** Each cut is longer than the silence that both ends take for the end of a connection. */
async function cutAgainAndAgain(host: Host, over: AbortSignal): Promise<void> {
  const wait = (ms: number): Promise<void> =>
    delay(ms, undefined, { signal: over }).catch(() => undefined);
  await wait(2000);
  while (!over.aborted) {
    host.linkDown();
    await wait(5000);
    host.linkUp();
    await wait(5000);
  }
}

async function occupy(host: Host, port: number): Promise<void> {
  const code = `require('node:net').createServer().listen(${port}, () => console.log('listens'))`;
  const squatter = host.spawn(process.execPath, ['-e', code]);
  await once(squatter.stdout ?? process.stdin, 'data');
}

/** This build, which calls itself 9.9.9, in `directory`; resolves with its launcher. */
async function nextVersion(directory: string): Promise<string> {
  const build = join(directory, 'build');
  for (const name of ['cli', 'package.json']) {
    await cp(join(root, name), join(directory, name), { recursive: true });
  }
  await symlink(join(root, 'node_modules'), join(directory, 'node_modules'));
  const isProgram = (name: string): boolean => name.endsWith('.mjs');
  const starts = (await readdir(join(root, 'build'))).filter(isProgram);
  for (const name of ['chunks', ...starts]) {
    await cp(join(root, 'build', name), join(build, name), { recursive: true });
  }
  for (const name of ['kernels', 'recipes', 'texts']) {
    await symlink(join(root, 'build', name), join(build, name));
  }
  const { version } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  const chunks = (await readdir(join(build, 'chunks'))).filter(isProgram);
  for (const name of [...starts, ...chunks.map((each) => join('chunks', each))]) {
    const text = await readFile(join(build, name), 'utf8');
    await writeFile(join(build, name), text.replaceAll(`"${version}"`, '"9.9.9"'));
  }
  return join(directory, 'cli', 'quantd');
}

/** What Docker does for a published port. */
const passOn = (host: string, port: number): string => `
  const { connect, createServer } = require('node:net');
  createServer((from) => {
    const to = connect(${port}, '${host}');
    from.pipe(to).pipe(from);
    from.on('error', () => to.destroy());
    to.on('error', () => from.destroy());
  }).listen(${port});
`;

// Many daemons one after the other: minutes on a machine that does much else.
vi.setConfig({ testTimeout: 300_000 });

const whyNot = whyNoNamespaces() ?? whyFails('nft', '--version');

describe.skipIf(requireOrSkip('networks of a home', whyNot))('on a home network', () => {
  beforeAll(async () => {
    scratch = await makeScratch('home');
  });
  beforeEach(async () => {
    network = await makeNetwork(3);
  });
  afterEach(async () => {
    await endDaemons();
    await network.remove();
  });
  afterAll(() => scratch.remove());

  test('a coordinator with VPN and bridge interfaces is still reachable', async () => {
    const [desk, attic, router] = hosts();
    for (const [name, address] of Object.entries({ vpn: '10.8.0.6', lxdbr0: '10.3.0.1' })) {
      desk.run(`ip link add ${name} type veth peer name ${name}-end`);
      desk.run(`ip link set ${name}-end up`);
      desk.run(`ip link set ${name} up`);
      desk.run(`ip addr add ${address}/24 dev ${name}`);
    }
    // A router that drops what is for other networks, and does not say so.
    router.run('sysctl -qw net.ipv4.ip_forward=0');
    attic.run(`ip route add default via ${router.address}`);
    const coordinator = await start(['up', '--lan'], 'desk', desk);
    const { listens } = await coordinator.view();
    expect(listens.length).toBe(3);

    const worker = await start(['join', coordinator.token], 'attic', attic);
    expect(connectedNames(await worker.view())).toEqual(['desk']);
    // One unreachable address alone takes as long as the system tries, which is minutes.
    expect(worker.first['seconds']).toBeLessThan(15);

    // A network that comes later is in the next invite, and open.
    desk.run('ip addr add 10.77.0.99/24 dev e0');
    const { token } = await coordinator.cluster.invite({
      ...{ uses: 1, ttlSeconds: 600, role: 'worker' },
    });
    const late = await start(['join', token], 'cellar', router);
    expect(connectedNames(await late.view())).toContain('desk');
    expect(decodeToken(token, cryptography.sha256, Date.now()).addresses).toContain(
      '/ip4/10.77.0.99/tcp/7421',
    );
    await untilCluster(coordinator, (view) => connectedNames(view).length === 2, 'has both');
  });

  test('a service starts before the network is up, and is reachable afterwards', async () => {
    const [desk, attic] = hosts();
    desk.run(`ip addr del ${desk.address}/24 dev e0`);
    const coordinator = await start(['up', '--lan', '--no-invite'], 'desk', desk);
    desk.run(`ip addr add ${desk.address}/24 dev e0`);
    const { token } = await coordinator.cluster.invite({
      uses: 1,
      ttlSeconds: 600,
      role: 'worker',
    });
    const worker = await start(['join', token], 'attic', attic);
    expect(connectedNames(await worker.view())).toEqual(['desk']);
  });

  test('a member reports that it is waiting, and finds its coordinator at a new address and port', async () => {
    const [desk, attic] = hosts();
    const coordinator = await start(['up', '--lan'], 'desk', desk);
    const worker = await start(['join', coordinator.token], 'attic', attic);
    expect(worker.first['type']).toBe('joined');
    await worker.stop();
    await coordinator.stop();

    const again = await startDaemon(['join', '--name', 'attic', '--threads', '1'], {
      ...{ data: worker.data, prefix: attic.prefix },
    });
    expect(again.first).toMatchObject({
      ...{ type: 'waiting', coordinator: 'desk' },
      waitsFor: `nothing listens at ${desk.address}:7421`,
    });
    const { members } = await again.view();
    expect(members.find(({ name }) => name === 'desk')?.why).toContain('nothing listens');

    desk.run(`ip addr del ${desk.address}/24 dev e0`);
    desk.run('ip addr add 10.77.0.71/24 dev e0');
    desk.run('ip route replace 224.0.0.0/4 dev e0');
    await occupy(desk, 7421);
    const moved = await startDaemon(['up', '--lan', '--name', 'desk', '--threads', '1'], {
      ...{ data: coordinator.data, prefix: desk.prefix },
    });
    const found = await untilCluster(
      again,
      (view) => connectedNames(view).includes('desk'),
      'found it again',
    );
    const { addresses } = found.members.find(({ name }) => name === 'desk') ?? {};
    expect(addresses?.[0]).toMatch(/^\/ip4\/10\.77\.0\.71\/tcp\/(?!7421$)\d+$/);

    await moved.stop();
    const program = [process.execPath, await nextVersion(join(scratch.path, 'updated'))];
    const updated = await startDaemon(['up', '--lan', '--threads', '1'], {
      ...{ data: coordinator.data, prefix: desk.prefix, program },
    });
    const upgrades =
      (other: string) =>
      ({ members }: ClusterView): boolean =>
        members.some(({ name, why }) => name === other && why?.includes('upgrade'));
    const seen = await untilCluster(again, upgrades('desk'), 'tells that its coordinator is newer');
    expect(seen.members.find(({ name }) => name === 'desk')?.version).toBe('9.9.9');
    await untilCluster(updated, upgrades('attic'), 'tells that the worker is older');
  });

  test('a firewalled coordinator admits a nearby worker, and reports a firewalled one', async () => {
    const [desk, attic, cellar] = hosts();
    for (const host of [desk, cellar]) closeFirewall(host);
    const coordinator = await start(['up', '--lan'], 'desk', desk);
    const worker = await start(['join', '--nearby'], 'attic', attic);
    await start(['join', '--nearby'], 'cellar', cellar);
    const seen = await untilCluster(
      coordinator,
      ({ nearby }) => nearby.length === 2,
      'sees both of them',
    );
    expect(seen.nearby.find(({ name }) => name === cellar.address)?.why).toBe(
      `no answer from ${cellar.address}:7421`,
    );
    await coordinator.cluster.approve('attic');
    await untilCluster(worker, ({ offers }) => offers.length > 0, 'has an offer');
    await worker.cluster.approve('desk');
    await untilCluster(worker, (view) => connectedNames(view).includes('desk'), 'is a member');
    await untilCluster(coordinator, (view) => connectedNames(view).includes('attic'), 'has it');
  });

  test('a cloned machine is detected, and joins with a new identity', async () => {
    const [desk, attic, cellar] = hosts();
    const coordinator = await start(['up', '--lan'], 'desk', desk);
    const worker = await start(['join', coordinator.token], 'attic', attic);
    const data = join(scratch.path, 'copy');
    const copied = ['identity', 'cluster', 'peer-port', 'version'];
    await Promise.all(copied.map((name) => cp(join(worker.data, name), join(data, name))));

    const copy = await startDaemon(['join', '--threads', '1'], { data, prefix: cellar.prefix });
    expect(copy.first).toMatchObject({
      ...{ type: 'waiting', coordinator: 'desk' },
      waitsFor: expect.stringContaining(`the same identity as the one at ${attic.address}`),
    });
    const { members } = await coordinator.view();
    expect(members.find(({ name }) => name === 'attic')).toMatchObject({
      ...{ isConnected: true, why: expect.stringContaining(cellar.address) },
    });
    await copy.stop();

    const args = ['join', coordinator.token, '--new-identity', '--name', 'cellar'];
    const own = await startDaemon([...args, '--threads', '1'], { data, prefix: cellar.prefix });
    expect(own.first).toMatchObject({ type: 'joined', coordinator: 'desk' });
    expect(connectedNames(await coordinator.view())).toEqual(['attic', 'cellar']);
  });

  soakTest('a link that drops large packets does not stall calibration', async () => {
    const [desk, jumbo] = hosts();
    for (const host of [desk, jumbo]) useJumboFrames(host);
    const coordinator = await start(['up', '--lan'], 'desk', desk);
    await start(['join', coordinator.token], 'jumbo', jumbo);
    // A plan waits for the probe, at which the link breaks for the first time.
    await runQuantd(['plan', 'fixtures/tiny-gemma4', '--type', 'q8_0'], { data: coordinator.data });
    await untilCluster(coordinator, (view) => connectedNames(view).length === 1, 'connected again');
    // With more activations to send, a slow coordinator would keep all layers and never use the link.
    const tokens = ['--chunks', '32', '--ctx', '64'];
    const args = ['--type', 'q4_k_m', '--calibration', 'default', ...tokens, '--yes'];
    const out = join(scratch.path, 'jumbo-out');
    const command = ['quantize', 'fixtures/tiny-gemma4', ...args, '--out'];
    const countLosses = async (): Promise<number> => {
      const { stdout } = await mustRunQuantd(['logs'], { data: coordinator.data });
      return stdout.split('jumbo is disconnected').length - 1;
    };
    const before = await countLosses();
    await mustRunQuantd([...command, out], { data: coordinator.data });
    // The coordinator may take over the layers after one loss, or exclude the worker after three.
    await expect.poll(countLosses, { timeout: 60_000, interval: 500 }).toBeGreaterThan(before);
    await mustRunQuantd([...command, `${out}-alone`]);
    expect(digestsOf(out)).toEqual(digestsOf(`${out}-alone`));
  });

  soakTest(
    'a run finishes despite an IPv6-only network, packet loss and a flapping link',
    async () => {
      const [desk, attic] = hosts();
      for (const [number, host] of [desk, attic].entries()) {
        host.run(`ip addr del ${host.address}/24 dev e0`);
        host.run(`ip addr add fd00:77::${number + 1}/64 dev e0 nodad`);
        host.run('nft add table inet f');
        host.run('nft add chain inet f i { type filter hook input priority 0 ; }');
        host.run('nft add rule inet f i iif e0 numgen random mod 100 < 5 drop');
      }
      const coordinator = await start(['up', '--lan'], 'desk', desk);
      expect((await coordinator.view()).listens[0]).toContain('/ip6/fd00:77::1/tcp/7421');
      const worker = await start(['join', coordinator.token], 'attic', attic);
      expect(worker.first).toMatchObject({ type: 'joined', coordinator: 'desk' });

      const over = new AbortController();
      const cuts = cutAgainAndAgain(attic, over.signal);
      const args = ['--type', 'q4_k_m', '--calibration', 'default', '--chunks', '24', '--yes'];
      const out = join(scratch.path, 'dying-out');
      const run = await runQuantd(
        ['quantize', 'fixtures/tiny-gemma4', ...args, '--out', out, '--json'],
        { data: coordinator.data, timeoutMs: 250_000 },
      ).finally(() => over.abort());
      await cuts;
      expect(run.code, run.stdout).toBe(0);
    },
  );

  test("a coordinator in a container is reachable through its host's port", async () => {
    const [nas, attic, box] = hosts();
    // The container has an address that only its machine reaches.
    box.run(`ip addr del ${box.address}/24 dev e0`);
    box.run('ip addr add 172.17.0.2/16 dev e0');
    nas.run('ip addr add 172.17.0.1/16 dev e0');
    nas.spawn(process.execPath, ['-e', passOn('172.17.0.2', 7421)], { stdio: 'inherit' });
    const announced = `${nas.address}:7421`;
    const coordinator = await start(
      ['up', '--listen', '0.0.0.0:7421', '--announce', announced],
      'nas',
      box,
    );
    const worker = await start(['join', coordinator.token], 'attic', attic);
    expect(connectedNames(await worker.view())).toEqual(['nas']);
    await worker.stop();

    const { token } = await coordinator.cluster.invite({
      ...{ uses: 1, ttlSeconds: 600, role: 'worker' },
    });
    const reported = await start(['join', token, '--at', announced], 'cellar', attic);
    expect(connectedNames(await reported.view())).toContain('nas');
  });
});
