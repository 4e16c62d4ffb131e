/**
 * Goal: machines that ask to join at the same moment all get in, although the coordinator takes few at a time.
 * Method: one daemon, and 32 joiners in this process; a daemon for each would take minutes of CPU.
 *
 * @module-tag long
 */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import { loadIdentity, openClusterStore } from '../../daemon/adapters/disk/cluster-store.ts';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { PeerNode } from '../../daemon/adapters/network/peer-node.ts';
import { attemptJoin } from '../../daemon/cluster/join-attempt.ts';
import { decodeToken } from '../../daemon/core/membership/token.ts';
import { Membership } from '../../daemon/roles/membership/membership.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { madeHello, transferKernels } from '../support/network/loopback-nodes.ts';
import { makeScratch } from '../support/quantd.ts';

const JOINERS = 32;

afterAll(endDaemons);

test(`${JOINERS} machines can join simultaneously`, async () => {
  const scratch = await makeScratch('many-joiners');
  onTestFinished(() => scratch.remove());
  const words = ['up', '--listen', '127.0.0.1:0', '--threads', '0'];
  const nas = await startDaemon(words, { data: join(scratch.path, 'nas') });
  const { version } = await new Client(join(nas.data, 'api.sock')).status();
  const invite = await nas.cluster.invite({ role: 'worker', uses: JOINERS, ttlSeconds: 600 });
  const token = decodeToken(invite.token, cryptography.sha256, 0);
  const joiners = Array.from({ length: JOINERS }, async (_, at) => {
    const [name, data] = [`box${at}`, join(scratch.path, `box${at}`)];
    await mkdir(data);
    const identity = await loadIdentity(data);
    const store = openClusterStore(data);
    const membership = await Membership.open({
      identity,
      cryptography,
      store,
      wallClock: Date.now,
    });
    const basis = { identity: identity.privateKey, hello: madeHello, kernels: transferKernels };
    return { membership, basis, startNode: PeerNode.start, mdns: false, name, version };
  });
  const asked = (await Promise.all(joiners)).map((joiner) => attemptJoin(joiner, token));
  const outcomes = await Promise.allSettled(asked);
  expect(outcomes.filter(({ status }) => status === 'rejected')).toEqual([]);
  expect((await nas.view()).members).toHaveLength(1 + JOINERS);
  await nas.stop();
});
