/**
 * Goal: who has no business in a cluster gets nowhere, who has gets in with one command, and who
 * is removed stays out while the others continue.
 *
 * Method: real processes over the loopback, as a user starts them; the strangers are nodes of our
 * own with keys that are wrong in one way each.
 *
 * @module-tag long
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { ReportedFault } from '../../cli/client/client.ts';
import { clusterClient } from '../../cli/client/cluster-client.ts';
import type { Connection } from '../../cli/client/daemon.ts';
import { cryptography, identityOf } from '../../daemon/adapters/disk/cryptography.ts';
import { PeerNode } from '../../daemon/adapters/network/peer-node.ts';
import { JOIN_PROTOCOL } from '../../daemon/cluster/cluster-node.ts';
import { LEAVE_PROTOCOL } from '../../daemon/cluster/leave.ts';
import { peerIdOf } from '../../daemon/core/membership/peer-id.ts';
import { decodeToken, encodeToken, type InviteToken } from '../../daemon/core/membership/token.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  openPorts,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { transferKernels } from '../support/network/loopback-nodes.ts';
import { connectQuantd, makeScratch, parseEvents, runQuantd } from '../support/quantd.ts';

const { sha256 } = cryptography;
const OPEN = ['--listen', '127.0.0.1:0', '--threads', '1'];
const CLOSED = ['--threads', '1'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let directories = 0;
const fresh = (): string => join(scratch.path, `data-${++directories}`);
beforeAll(async () => {
  scratch = await makeScratch('membership');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

const up = (name: string, data = fresh()): Promise<Daemon> =>
  startDaemon(['up', '--name', name, ...OPEN], { data });
const join1 = (token: string, name: string, data = fresh()): Promise<Daemon> =>
  startDaemon(['join', token, '--name', name, ...CLOSED], { data });

/** The code that a join with these words ends with. */
async function refusal(args: readonly string[], data = fresh()): Promise<unknown> {
  const run = await runQuantd(['join', ...args, ...CLOSED, '--json'], { data });
  expect(run.code, run.stdout).not.toBe(0);
  return parseEvents(run).at(-1)?.['code'];
}

/** The same of a daemon that waits to be told what to join, for many tokens in little time. */
async function refusalBy(joiner: Connection, token: string): Promise<unknown> {
  const answer = await clusterClient(joiner.client)
    .join(token)
    .catch((error: unknown) => error);
  return answer instanceof ReportedFault ? answer.fault.code : answer;
}

const waitingDaemon = (): Promise<Connection> =>
  connectQuantd(fresh(), ['--peering', 'join', '--name', 'stranger', '--threads', '1']);

const invite = async (
  coordinator: Daemon,
  options: { uses?: number; ttlSeconds?: number } = {},
): Promise<{ token: string; id: string }> =>
  coordinator.cluster.invite({ uses: 1, ttlSeconds: 3600, role: 'worker', ...options });

describe('a daemon', () => {
  test('started for a single command opens no port', async () => {
    const solo = await connectQuantd(fresh());
    try {
      expect(openPorts((await solo.client.status()).pid)).toEqual([]);
      await expect(solo.client.ask('GET', '/v1/cluster')).rejects.toThrow('serves one command');
    } finally {
      await solo.close();
    }
  });

  test('exits with its command when only the command is interrupted', async () => {
    const daemon = await startDaemon(['up', ...CLOSED], { data: fresh() });
    await daemon.interrupt();
    expect(() => process.kill(daemon.pid, 0)).toThrow('ESRCH');
  });

  test('listens only on loopback without --lan or --listen', async () => {
    const data = fresh();
    const daemon = await startDaemon(['up', ...CLOSED], { data });
    const ports = openPorts(daemon.pid);
    expect(ports).toHaveLength(1);
    expect(ports[0]).toMatch(/^tcp 127\.0\.0\.1:\d+$/);
    expect(daemon.token).toBe('');
    expect(statSync(data).mode & 0o077).toBe(0);
    for (const file of ['identity', 'cluster', 'api.sock']) {
      expect(statSync(join(data, file)).mode & 0o077, file).toBe(0);
    }
    await daemon.stop();
    // Its address stays what it was.
    const again = await startDaemon(['up', ...CLOSED], { data });
    expect(openPorts(again.pid)).toEqual(ports);
    await again.stop();
  });
});

test('a port that cannot be opened ends the daemon, with a reason', async () => {
  // Of the network that is reserved for documentation: no machine has it.
  const args = ['up', '--listen', '198.51.100.7:0', '--json', ...CLOSED];
  const run = await runQuantd(args, { data: fresh() });
  expect(parseEvents(run)).toMatchObject([{ type: 'fault', code: 'QD-8120' }]);
  expect(run.code).toBe(3);
});

describe('with one coordinator', () => {
  let nas: Daemon;
  const joined: Daemon[] = [];
  beforeAll(async () => {
    nas = await up('nas');
  });
  afterEach(async () => {
    await Promise.all(joined.splice(0).map((daemon) => daemon.stop()));
  });
  afterAll(() => nas.stop());

  test('the printed join command adds a worker', async () => {
    const encoder = await join1(nas.token, 'tower');
    joined.push(encoder);
    expect(encoder.first).toMatchObject({ type: 'joined', coordinator: 'nas', role: 'worker' });
    console.log(`joined in ${encoder.first['seconds']} s`);
    await untilCluster(nas, (view) => connectedNames(view).includes('tower'), 'tower is there');
    const peers = parseEvents(await runQuantd(['peers', '--json'], { data: nas.data }))[0];
    expect(peers).toMatchObject({ type: 'peers', state: 'coordinator', name: 'nas' });
    const shown = await runQuantd(['peers'], { data: encoder.data });
    expect(shown.stdout).toMatch(/nas +[0-9a-z]{4}-[0-9a-z]{4} +coordinator +connected +\w+/);
    // The member that it is already continues without a token.
    await encoder.stop();
    const again = await startDaemon(['join', ...CLOSED], { data: encoder.data });
    joined.push(again);
    expect(again.first).toMatchObject({ type: 'joined', coordinator: 'nas' });
    expect((await again.view()).name).toBe('tower');
    await untilCluster(nas, (view) => connectedNames(view).includes('tower'), 'tower is back');
  });

  test('accepts an uppercase, line-wrapped token on standard input', async () => {
    const { token } = await invite(nas);
    const wrapped = token.toUpperCase().replace(/.{40}/g, '$&\n    ');
    const daemon = await startDaemon(['join', '-', '--name', 'wrapped', ...CLOSED], {
      data: fresh(),
      input: `quantd join ${wrapped}\n`,
    });
    joined.push(daemon);
    expect(daemon.first).toMatchObject({ type: 'joined', coordinator: 'nas' });
  });

  test('an invite admits only its stated number of machines, each of which may retry', async () => {
    const { token, id } = await invite(nas);
    const first = await join1(token, 'first');
    await first.stop();
    const again = await join1(token, 'first', first.data);
    joined.push(again);
    expect(again.first).toMatchObject({ type: 'joined' });
    // Another invite is open, so the coordinator answers and says why not.
    await invite(nas);
    expect(await refusal([token])).toBe('QD-8213');
    const invites = await nas.cluster.invites();
    expect(invites.find((other) => other.id === id)).toMatchObject({ usesLeft: 0, state: 'spent' });
  });

  test('rejects a revoked, expired or unknown invite', async () => {
    const stranger = await waitingDaemon();
    const revoked = await invite(nas);
    expect((await runQuantd(['revoke', revoked.id], { data: nas.data })).code).toBe(0);
    expect(await refusalBy(stranger, revoked.token)).toBe('QD-8214');

    const short = await invite(nas, { ttlSeconds: 1 });
    const real = decodeToken(short.token, sha256, 0);
    // Whoever writes another hour into the token is told by the coordinator, which kept its own.
    const longer = encodeToken({ ...real, expiresMs: Date.now() + 3_600_000 }, sha256);
    await new Promise((resolve) => setTimeout(resolve, 1100));
    expect(await refusalBy(stranger, short.token)).toBe('QD-8207');
    expect(await refusalBy(stranger, longer)).toBe('QD-8212');

    const good = decodeToken((await invite(nas)).token, sha256, 0);
    const forge = (changed: Partial<InviteToken>): string =>
      encodeToken({ ...good, ...changed }, sha256);
    expect(await refusalBy(stranger, forge({ secret: randomBytes(32) }))).toBe('QD-8211');
    expect(await refusalBy(stranger, forge({ invite: randomBytes(8) }))).toBe('QD-8211');
    expect(await refusalBy(stranger, forge({ networkKey: randomBytes(32) }))).toBe('QD-8216');
    // Another machine at the coordinator's address cannot pass for it.
    const other = peerIdOf(identityOf(randomBytes(32)).publicKey);
    expect(await refusalBy(stranger, forge({ coordinator: other, cluster: other }))).toBe(
      'QD-8216',
    );
    await stranger.close();
    expect((await nas.view()).members.map(({ name }) => name)).not.toContain('stranger');
  });

  test('rejects a malformed token before connecting', async () => {
    const stranger = await waitingDaemon();
    const { token } = await invite(nas);
    expect(await refusalBy(stranger, token.slice(0, -9))).toBe('QD-8204');
    expect(
      await refusalBy(
        stranger,
        token.replace(/.$/, (last) => (last === 'x' ? 'y' : 'x')),
      ),
    ).toBe('QD-8205');
    expect(await refusalBy(stranger, `qd2${token.slice(3)}`)).toBe('QD-8202');
    expect(await refusalBy(stranger, token.replace(/.$/, 'а'))).toBe('QD-8203');
    expect(await refusalBy(stranger, 'hello')).toBe('QD-8201');
    await stranger.close();
    // The command says the same.
    expect(await refusal([token.slice(0, -9)])).toBe('QD-8204');
    const own = await runQuantd(['join', token, '--json'], { data: nas.data });
    expect(parseEvents(own).at(-1)).toMatchObject({ code: 'QD-8233', exit: 2 });
    expect(await refusal([])).toBe('QD-8241');
  });

  test('rejects a non-member, with or without the network key', async () => {
    const real = decodeToken((await invite(nas)).token, sha256, 0);
    const target = { peer: real.coordinator, addresses: real.addresses };
    const ask = async (key: Uint8Array, protocol: string, request: Uint8Array): Promise<string> => {
      const node = await PeerNode.start({
        identity: identityOf(randomBytes(32)).privateKey,
        networkKeys: [{ epoch: 1, key }],
        ...{ listen: [], mdns: false, serviceTag: '_none._udp.local' },
        hello: {
          ...{ kind: 'hello', version: '0.1.0', contract: 'det-1', name: 'x', isa: 'scalar' },
          ...{
            threads: 1,
            ramBytes: 1,
            diskBytes: 1,
            bytesPerSecond: 1,
            multiplicationsPerSecond: 1,
          },
        },
        roleOf: () => undefined,
        admitsStrangers: () => false,
        kernels: transferKernels,
      });
      try {
        const answer = await node.ask(target, protocol, request, AbortSignal.timeout(5000));
        return `answered ${answer.length}`;
      } catch (error) {
        return error instanceof Error ? error.name : 'error';
      } finally {
        await node.stop();
      }
    };
    const nothing = new Uint8Array();
    expect(await ask(randomBytes(32), JOIN_PROTOCOL, nothing)).toBe('FaultError');
    // With the key of a token it may knock, and learns no more than that it is not let in.
    expect(await ask(real.networkKey, JOIN_PROTOCOL, randomBytes(59))).toMatch(
      /^answered \d{1,3}$/,
    );
    expect(await ask(real.networkKey, JOIN_PROTOCOL, randomBytes(60_000))).toMatch(
      /^answered \d{1,3}$/,
    );
    expect(await ask(real.networkKey, LEAVE_PROTOCOL, nothing)).toBe('FaultError');
    expect(await ask(real.networkKey, '/quantd/control/1', nothing)).toBe('FaultError');
    // Without an open invite not even that.
    for (const { id, state } of await nas.cluster.invites()) {
      if (state === 'open') await nas.cluster.revoke(id);
    }
    expect(await ask(real.networkKey, JOIN_PROTOCOL, nothing)).toBe('FaultError');
  });
});

test('a revoked member is dropped by all and cannot come back; the others continue', async () => {
  const nas = await up('nas');
  const [encoder, laptop, away] = await Promise.all([
    join1(nas.token, 'tower'),
    join1(nas.token, 'laptop'),
    join1(nas.token, 'away'),
  ]);
  const all = ['away', 'laptop', 'tower'];
  await untilCluster(nas, (view) => connectedNames(view).join() === all.join(), 'all are there');
  await away.stop();

  const revoked = await runQuantd(['revoke', 'laptop', '--json'], { data: nas.data });
  expect(parseEvents(revoked)[0]).toMatchObject({
    kind: 'member',
    which: 'laptop',
    invitesEnded: 1,
  });
  await untilCluster(
    nas,
    (view) => view.epoch === 2 && connectedNames(view).join() === 'tower',
    'tower alone is left under the new key',
  );
  const seen = await untilCluster(
    encoder,
    (view) => view.epoch === 2 && connectedNames(view).join() === 'nas',
    'tower goes on under the new key',
  );
  expect(seen.members.map(({ name }) => name)).not.toContain('laptop');
  // It has been told, and has nothing more to do.
  expect(await laptop.ended).toBe(3);

  // What was away comes back by itself and is told the key it missed.
  const back = await startDaemon(['join', ...CLOSED], { data: away.data });
  await untilCluster(
    back,
    (view) => view.epoch === 2 && connectedNames(view).includes('nas'),
    'who was away is back under the new key',
  );
  // The revoked one has its old key, its old membership, and the old token.
  expect(await refusal([], laptop.data)).toBe('QD-8241');
  expect(await refusal([nas.token], laptop.data)).toBe('QD-8216');
  expect(await refusal([nas.token])).toBe('QD-8216');
  const names = (await nas.view()).members.map(({ name }) => name);
  expect(names.sort()).toEqual(['away', 'nas', 'tower']);

  // After a power cut the coordinator comes back with the members it had, and they with it.
  await nas.kill();
  const again = await up('nas', nas.data);
  await untilCluster(
    again,
    (view) => view.epoch === 2 && connectedNames(view).join() === 'away,tower',
    'all are back',
  );
  await Promise.all([again, encoder, back].map((daemon) => daemon.stop()));
});

// A coordinator ends so the sixth connection in a second from one address, as of containers that start together.
test('a machine still joins if its first connections are dropped', async () => {
  const nas = await up('nas');
  const token = decodeToken(nas.token, sha256, Date.now());
  const port = Number(token.addresses[0]?.split('/')[4]);
  let connections = 0;
  const door = createServer((socket) => {
    if (++connections <= 2) socket.destroy();
    else pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined);
  });
  await once(door.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void door.close());
  const addresses = [`/ip4/127.0.0.1/tcp/${(door.address() as AddressInfo).port}`];
  await join1(encodeToken({ ...token, addresses }, sha256), 'tower');
  await untilCluster(nas, (view) => connectedNames(view).join() === 'tower', 'tower is there');
  expect(connections).toBeGreaterThan(2);
});

// Goal: `quantd join` ends its daemon when the machine has left, and not while `quantd leave` needs it.
// Method: asked all the time, the daemon is a member until nothing stored for others is left.
test('a leaving machine reports itself as a member until its cleanup is done', async () => {
  const nas = await up('nas');
  const encoder = await join1(nas.token, 'tower');
  await untilCluster(nas, (view) => connectedNames(view).join() === 'tower', 'tower is there');
  const pieces = join(encoder.data, 'leaves', 'ab'.repeat(32));
  mkdirSync(pieces, { recursive: true });
  writeFileSync(join(pieces, 'cd'.repeat(32)), 'a piece of a weight');
  const seen = new Set<string>();
  const watch = async (): Promise<void> => {
    for (;;) {
      const { state } = await encoder.view();
      seen.add(state === 'none' && existsSync(pieces) ? 'none, with pieces' : state);
      if (state === 'none') return;
    }
  };
  const watched = watch().catch(() => undefined);
  const left = await runQuantd(['leave', '--json'], { data: encoder.data });
  expect({ code: left.code, ...parseEvents(left)[0] }).toMatchObject({
    ...{ code: 0, type: 'left', wasTold: true, freed: [{ kind: 'pieces' }] },
  });
  expect(await encoder.ended).toBe(0);
  await watched;
  seen.delete('none');
  expect([...seen]).toEqual(['member']);
});

test('a machine that leaves is no longer a member, and may join again', async () => {
  const nas = await up('nas');
  const encoder = await join1(nas.token, 'tower');
  await untilCluster(nas, (view) => connectedNames(view).join() === 'tower', 'tower is there');
  const owner = await runQuantd(['leave', '--json'], { data: nas.data });
  expect(parseEvents(owner)[0]).toMatchObject({ type: 'fault', code: 'QD-8244', exit: 2 });
  const left = await runQuantd(['leave', '--json'], { data: encoder.data });
  expect(parseEvents(left)[0]).toMatchObject({ type: 'left', wasTold: true });
  const alone = await untilCluster(nas, (view) => view.members.length === 1, 'tower has gone');
  expect(alone.epoch).toBe(1);
  expect(await encoder.ended).toBe(0);
  const repeated = await runQuantd(['leave'], { data: encoder.data });
  expect(repeated.stderr).toContain('QD-8241');

  const again = await join1(nas.token, 'tower again', encoder.data);
  await untilCluster(nas, (view) => connectedNames(view).join() === 'tower again', 'it is back');
  // Without a daemon the coordinator is told all the same; without a coordinator it is said.
  await again.stop();
  const reported = await runQuantd(['leave', '--json'], { data: encoder.data });
  expect(parseEvents(reported)[0]).toMatchObject({ wasTold: true });
  const last = await join1((await invite(nas)).token, 'tower', encoder.data);
  // Members that are gone without a word are removed together; who is connected stays.
  const gone = await Promise.all(['laptop', 'attic'].map((name) => join1(nas.token, name)));
  await Promise.all(gone.map((daemon) => daemon.stop()));
  await untilCluster(nas, (view) => connectedNames(view).join() === 'tower', 'two are away');
  await expect
    .poll(async () => parseEvents(await runQuantd(['revoke', '--away', '--json'], nas))[0], {
      timeout: 40_000,
      interval: 1000,
    })
    .toMatchObject({ type: 'revoked', kind: 'member', which: expect.stringMatching(/, /) });
  await untilCluster(
    nas,
    (view) => view.members.map(({ name }) => name).join() === 'nas,tower',
    'the two are removed',
  );
  await nas.stop();
  const untold = await runQuantd(['leave', '--json'], { data: last.data });
  expect(parseEvents(untold)[0]).toMatchObject({ wasTold: false });
  await last.stop();
});
