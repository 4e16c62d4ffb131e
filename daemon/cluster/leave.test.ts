/**
 * Goal: a machine that leaves learns whether the cluster owner has removed it, even if the reply is late or lost.
 * Method: real nodes on loopback. They exchange no records, so only a reply can confirm.
 */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  connected,
  madeHello,
  transferKernels,
  until,
} from '../../cluster-tests/support/network/loopback-nodes.ts';
import { cryptography, identityOf } from '../adapters/disk/cryptography.ts';
import { PeerNode } from '../adapters/network/peer-node.ts';
import { decodeToken } from '../core/membership/token.ts';
import { Admission } from '../roles/membership/admission.ts';
import { adoptAnswer, joinRequest } from '../roles/membership/joining.ts';
import { Membership } from '../roles/membership/membership.ts';
import { StableNetwork } from '../roles/membership/stable-network.ts';
import { ClusterNode } from './cluster-node.ts';
import { Departures, requestLeave } from './leave.ts';

async function makeMachine(seed: number) {
  const identity = identityOf(new Uint8Array(32).fill(seed));
  const store = { read: vi.fn(), write: vi.fn(), remove: vi.fn() };
  const wallClock = vi.fn(() => 0);
  const membership = await Membership.open({ identity, cryptography, store, wallClock });
  const admission = new Admission(membership, madeHello.version);
  const network = new StableNetwork(membership.self);
  const holder = new ClusterNode({
    membership,
    admission,
    network,
    startNode: PeerNode.start,
    basis: { identity: identity.privateKey, hello: madeHello, kernels: transferKernels },
    mdns: false,
    openPort: (start) => start(['/ip4/127.0.0.1/tcp/0']),
    onRefused: vi.fn(),
    onUnreachable: vi.fn(),
    onDuplicate: vi.fn(),
    onTrouble: vi.fn(),
  });
  onTestFinished(() => holder.close());
  return { peer: membership.self, store, wallClock, membership, admission, network, holder };
}

async function makeCluster(ownerSeed = 1, workerSeed = 2) {
  const [owner, worker] = [await makeMachine(ownerSeed), await makeMachine(workerSeed)];
  await owner.membership.found('nas');
  await owner.holder.begin();
  const addresses =
    owner.holder.node?.addresses().map((text) => text.replace(/\/p2p\/.*/, '')) ?? [];
  // Once it is used, the owner admits no strangers.
  const invite = await owner.admission.invite({ role: 'worker', uses: 1, ttlMs: 1000, addresses });
  const token = decodeToken(invite.token, cryptography.sha256, 0);
  const request = joinRequest(worker.membership, token, {
    name: 'tower',
    version: madeHello.version,
  });
  await adoptAnswer(
    worker.membership,
    token,
    await owner.admission.answerJoin(worker.peer, request),
  );
  await worker.holder.begin();
  await connected(worker, owner.peer);
  const warn = vi.fn();
  return { owner, worker, warn, leave: () => requestLeave(worker.membership, worker.holder, warn) };
}

describe('leaving', { tags: 'long' }, () => {
  // The order of the peer ids decides which side opens the control link.
  test.each([
    [1, 2],
    [2, 1],
  ])('is confirmed after a lost reply (keys %i and %i)', async (ownerSeed, workerSeed) => {
    const { owner, worker, warn, leave } = await makeCluster(ownerSeed, workerSeed);
    const release = owner.admission.release.bind(owner.admission);
    vi.spyOn(owner.admission, 'release').mockImplementationOnce(async (peer) => {
      await release(peer);
      await until(() => warn.mock.calls.length > 0);
    });
    owner.store.write.mockClear();
    expect(await leave()).toBe(true);
    expect(warn).toHaveBeenCalled();
    expect(owner.admission.isOpen).toBe(false);
    expect(owner.store.write).toHaveBeenCalledOnce();
    expect(owner.membership.roleOf(worker.peer)).toBeUndefined();
    expect(owner.network.peers()).toEqual([]);
  });

  test('is confirmed by an owner whose write outlasts a request', async () => {
    const { owner, worker, warn, leave } = await makeCluster();
    const release = vi.spyOn(owner.admission, 'release');
    owner.store.write.mockImplementationOnce(() =>
      until(() => release.mock.calls.length === 2, 60_000),
    );
    expect(await leave()).toBe(true);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('timeout'));
    expect(owner.membership.roleOf(worker.peer)).toBeUndefined();
  });

  test('is not confirmed by an owner that cannot write the record', async () => {
    const { owner, worker, leave } = await makeCluster();
    owner.store.write.mockRejectedValue(new Error('the disk is full'));
    expect(await leave()).toBe(false);
    expect(owner.membership.roleOf(worker.peer)).toBe('worker');
  });
});

test('a machine that has the record of its removal needs no reply', async () => {
  const { owner, worker, leave } = await makeCluster();
  await owner.admission.release(worker.peer);
  await worker.membership.merge(owner.membership.require().state.records);
  await Promise.all([owner.holder.pause(), worker.holder.pause()]);
  expect(await leave()).toBe(true);
});

test('only a former member may repeat the request to leave, and only for a minute', async () => {
  const { owner, worker } = await makeCluster();
  const departures = new Departures(owner.membership, owner.admission);
  await expect(departures.confirm((await makeMachine(3)).peer)).rejects.toThrow('not a member');
  await departures.confirm(worker.peer);
  owner.wallClock.mockReturnValue(59_000);
  await departures.confirm(worker.peer);
  owner.wallClock.mockReturnValue(60_000);
  await expect(departures.confirm(worker.peer)).rejects.toThrow('not a member');
});
