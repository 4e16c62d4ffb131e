/** Goal: guests come and go without any effect on the trusted cluster, and no coordinator can make a guest something else. */

import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import type { MemberRole } from '../../../proto/peer/peer-messages.ts';
import { cryptography, identityOf } from '../../adapters/disk/cryptography.ts';
import { sealRecord } from '../../core/membership/records.ts';
import { decodeToken } from '../../core/membership/token.ts';
import { Admission } from './admission.ts';
import { adoptAnswer, joinRequest } from './joining.ts';
import { Membership, newestKey } from './membership.ts';

const nothing = async (): Promise<undefined> => undefined;
const machine = (): Promise<Membership> =>
  Membership.open({
    ...{ identity: identityOf(randomBytes(32)), cryptography, wallClock: () => 0 },
    store: { read: nothing, write: nothing, remove: nothing },
  });

async function home() {
  const owner = await machine();
  await owner.found('nas');
  const admission = new Admission(owner, '1');
  const invite = async (role: MemberRole) => {
    const made = await admission.invite({ role, uses: 1000, ttlMs: 1000, addresses: [] });
    const token = decodeToken(made.token, cryptography.sha256, 0);
    const join = async (joiner?: Membership): Promise<Membership> => {
      const who = joiner ?? (await machine());
      const request = joinRequest(who, token, { name: 'a', version: '1' });
      await adoptAnswer(
        who,
        token,
        await admission.answerJoin(who.self, request, role === 'guest'),
      );
      return who;
    };
    return { join, id: made.invite.id };
  };
  return { owner, admission, invite };
}

const keyOf = (member: Membership) => newestKey(member.require().state);

test('revoking a guest owner removes only its invite and its machines', async () => {
  const { owner, admission, invite } = await home();
  const [forum, friend, own] = [
    await invite('guest'),
    await invite('guest'),
    await invite('worker'),
  ];
  const guests = [await forum.join(), await forum.join(), await friend.join()];
  const before = keyOf(owner);
  for (const guest of guests) expect(keyOf(guest).key).not.toEqual(before.key);
  await admission.ban(forum.id);
  expect(guests.map(({ self }) => owner.roleOf(self))).toEqual([undefined, undefined, 'guest']);
  await expect(forum.join()).rejects.toThrow(/revoked/);
  const worker = await own.join();
  expect(keyOf(worker)).toEqual(before);
  await expect(friend.join(worker)).rejects.toThrow(/QD-8504/);
  // Nor does a new key of the trusted cluster end the invites of guests.
  await admission.revokeMembers([worker.self]);
  const removed = await friend.join();
  await admission.release(removed.self);
  await expect(friend.join(removed)).rejects.toThrow();
});

test('a flood of join attempts is rate-limited per invite', async () => {
  const { invite } = await home();
  const [forum, friend, own] = [
    await invite('guest'),
    await invite('guest'),
    await invite('worker'),
  ];
  const crowd = (count: number) =>
    Promise.allSettled(Array.from({ length: count }, () => forum.join()));
  expect((await crowd(30)).filter(({ status }) => status === 'fulfilled')).toHaveLength(20);
  await friend.join();
  await crowd(200);
  await own.join();
});

test('a guest remains a guest, whatever records and keys its coordinator sends', async () => {
  const { owner, invite } = await home();
  const { join, id } = await invite('guest');
  const [guest, other] = [await join(), await machine()];
  const record = {
    kind: 'admit',
    cluster: owner.self,
    name: 'a',
    role: 'coordinator',
    invite: id,
  } as const;
  const admit = ({ self: peer }: Membership) =>
    sealRecord({ ...record, peer, sequence: 99 }, (message) => owner.ports.identity.sign(message));
  await guest.merge([admit(guest), admit(other)]);
  await guest.takeKey(keyOf(owner));
  expect([guest.isGuest, guest.roleOf(guest.self), guest.roleOf(other.self)]).toEqual([
    true,
    'guest',
    undefined,
  ]);
});
