/**
 * Goal: what is answered was on disk, what is not on disk counts for nothing, and who has no proof
 * learns nothing. Method: the real roles and signatures over a store in memory that may fail.
 */

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { codeOfEnd } from '../../../cluster-tests/support/fault-code.ts';
import { cryptography, identityOf } from '../../adapters/disk/cryptography.ts';
import { decodeJoinAnswer } from '../../core/membership/join-messages.ts';
import { decodeToken, type InviteToken } from '../../core/membership/token.ts';
import type { ClusterStore, Identity } from '../../ports/index.ts';
import { Admission } from './admission.ts';
import { adoptAnswer, checkInvite, joinRequest } from './joining.ts';
import { Membership, newestKey } from './membership.ts';

const VERSION = '0.1.0';
const identities: Identity[] = Array.from({ length: 4 }, (_, n) =>
  identityOf(new Uint8Array(32).fill(n + 1)),
);

class MemoryStore implements ClusterStore {
  text: string | undefined;
  writes = 0;
  fails = false;

  async read(): Promise<unknown> {
    return this.text === undefined ? undefined : JSON.parse(this.text);
  }

  async write(value: object): Promise<void> {
    if (this.fails) throw new Error('the disk is full');
    this.writes++;
    this.text = JSON.stringify(value);
  }

  async remove(): Promise<void> {
    this.text = undefined;
  }
}

interface Machine {
  readonly store: MemoryStore;
  readonly membership: Membership;
  readonly admission: Admission;
}

let nowMs = 1_000_000;

async function machine(number: number, store = new MemoryStore()): Promise<Machine> {
  const identity = identities[number];
  if (identity === undefined) throw new RangeError(`machine ${number}`);
  const wallClock = (): number => nowMs;
  const membership = await Membership.open({ identity, cryptography, store, wallClock });
  return { store, membership, admission: new Admission(membership, VERSION) };
}

async function owner(): Promise<Machine> {
  const made = await machine(0);
  await made.membership.found('nas');
  return made;
}

const invite = (of: Machine, uses = 1): Promise<{ token: string }> =>
  of.admission.invite({ role: 'worker', uses, ttlMs: 1000, addresses: [] });
const read = (token: string): InviteToken => decodeToken(token, cryptography.sha256, nowMs);

/** As the network would do it: the joiner's peer id is proven. */
async function ask(joiner: Machine, at: Machine, token: InviteToken): Promise<Uint8Array> {
  const request = joinRequest(joiner.membership, token, { name: 'box', version: VERSION });
  return at.admission.answerJoin(joiner.membership.self, request);
}

async function join(joiner: Machine, at: Machine, token: InviteToken): Promise<void> {
  await adoptAnswer(joiner.membership, token, await ask(joiner, at, token));
}

describe('joining', () => {
  test('records the member on both sides, and saves it before responding', async () => {
    const nas = await owner();
    const box = await machine(1);
    const token = read((await invite(nas)).token);
    checkInvite(box.membership, token);
    const answer = await ask(box, nas, token);
    // A coordinator that dies now and comes back knows the member.
    const revived = await machine(0, nas.store);
    expect(revived.membership.roleOf(box.membership.self)).toBe('worker');
    await adoptAnswer(box.membership, token, answer);
    const restarted = await machine(1, box.store);
    expect(restarted.membership.roleOf(box.membership.self)).toBe('worker');
    expect(restarted.membership.roleOf(nas.membership.self)).toBe('coordinator');
    expect(newestKey(restarted.membership.require().state)).toEqual(
      newestKey(nas.membership.require().state),
    );
    // Nothing that was kept tells the secret of the token.
    const secret = Buffer.from(token.secret).toString('hex');
    expect(nas.store.text).not.toContain(secret);
    expect(box.store.text).not.toContain(secret);
  });

  test('can be retried after a lost response, with the same result and no extra invite use', async () => {
    const nas = await owner();
    const box = await machine(1);
    const token = read((await invite(nas)).token);
    const lost = decodeJoinAnswer(await ask(box, nas, token));
    const { writes } = nas.store;
    expect(decodeJoinAnswer(await ask(box, nas, token))).toEqual(lost);
    expect(nas.store.writes).toBe(writes);
    expect(nas.membership.require().state.invites[0]?.spentBy).toEqual([box.membership.self]);
  });

  test('concurrently admits only as many peers as the invite allows', async () => {
    const nas = await owner();
    const token = read((await invite(nas, 2)).token);
    const boxes = await Promise.all([1, 2, 3].map((number) => machine(number)));
    const codes = await Promise.all(boxes.map((box) => codeOfEnd(join(box, nas, token))));
    expect(codes.sort()).toEqual(['QD-8213', 'no fault', 'no fault']);
    expect(nas.membership.require().roster.members()).toHaveLength(3);
  });

  test('gets no response and changes nothing if it cannot be saved', async () => {
    const nas = await owner();
    const box = await machine(1);
    const token = read((await invite(nas)).token);
    const before = nas.store.text;
    nas.store.fails = true;
    await expect(ask(box, nas, token)).rejects.toThrow('the disk is full');
    expect(nas.store.text).toBe(before);
    expect(nas.membership.roleOf(box.membership.self)).toBeUndefined();
    nas.store.fails = false;
    expect(await codeOfEnd(join(box, nas, token))).toBe('no fault');
  });

  test('refuses any altered or replayed request with the same error', async () => {
    const nas = await owner();
    const box = await machine(1);
    const token = read((await invite(nas)).token);
    const request = joinRequest(box.membership, token, { name: 'box', version: VERSION });
    const other = (await machine(2)).membership.self;
    // Said by another peer, the same bytes prove nothing.
    const stolen = decodeJoinAnswer(await nas.admission.answerJoin(other, request));
    expect(stolen).toMatchObject({ kind: 'refused', code: 'QD-8211' });
    const PROVEN_BYTES = 1 + 8 + 16 + 32;
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: PROVEN_BYTES - 1 }),
        fc.integer({ min: 1, max: 255 }),
        async (at, flip) => {
          nowMs += 60_000;
          const fresh = read((await invite(nas)).token);
          const changed = joinRequest(box.membership, fresh, { name: 'box', version: VERSION });
          changed[at] = (changed[at] ?? 0) ^ flip;
          const answer = decodeJoinAnswer(
            await nas.admission.answerJoin(box.membership.self, changed),
          );
          expect(answer).toMatchObject({ kind: 'refused', code: 'QD-8211' });
        },
      ),
      { numRuns: 40 },
    );
    expect(nas.membership.require().roster.members()).toHaveLength(1);
  });

  test('is rate-limited per peer', async () => {
    const nas = await owner();
    const [box, other] = await Promise.all([machine(1), machine(2)]);
    const token = read((await invite(nas)).token);
    const forged = { ...token, secret: new Uint8Array(32) };
    const codes: string[] = [];
    for (let attempt = 0; attempt < 25; attempt++) {
      codes.push(await codeOfEnd(join(box, nas, forged)));
    }
    expect(codes.slice(0, 20)).toEqual(Array(20).fill('QD-8211'));
    expect(codes.slice(20)).toEqual(Array(5).fill('QD-8218'));
    expect(await codeOfEnd(join(other, nas, token))).toBe('no fault');
    nowMs += 60_000;
    expect(await codeOfEnd(join(box, nas, forged))).toBe('QD-8211');
  });

  test('with another version of quantd does not use up the invite', async () => {
    const nas = await owner();
    const box = await machine(1);
    const token = read((await invite(nas)).token);
    const says = async (version: string): Promise<object> => {
      const request = joinRequest(box.membership, token, { name: 'box', version });
      return decodeJoinAnswer(await nas.admission.answerJoin(box.membership.self, request));
    };
    expect(await says('0.0.9')).toEqual({
      ...{ kind: 'refused', code: 'QD-8219' },
      why: 'the coordinator has 0.1.0; upgrade with its install line',
    });
    expect(await says('0.10.0')).toEqual({
      ...{ kind: 'refused', code: 'QD-8219' },
      why: 'the coordinator has 0.1.0, older than 0.10.0: upgrade it',
    });
    expect(nas.membership.require().state.invites[0]?.spentBy).toEqual([]);
  });

  test('rejects a response that the cluster owner did not sign for this machine', async () => {
    const nas = await owner();
    const [box, other] = await Promise.all([machine(1), machine(2)]);
    const token = read((await invite(nas, 2)).token);
    const forOther = await ask(other, nas, token);
    expect(await codeOfEnd(adoptAnswer(box.membership, token, forOther))).toBe('QD-8217');
    const elsewhere = { ...token, cluster: other.membership.self };
    const forBox = await ask(box, nas, token);
    expect(await codeOfEnd(adoptAnswer(box.membership, elsewhere, forBox))).toBe('QD-8221');
    expect(box.membership.state).toBeUndefined();
  });

  test('is refused for a machine whose cluster already has other members', async () => {
    const [nas, rival] = await Promise.all([owner(), machine(3)]);
    await rival.membership.found('rival');
    const token = read((await invite(nas)).token);
    // Alone in its own cluster, it may go.
    checkInvite(rival.membership, token);
    const box = await machine(1);
    await join(box, rival, read((await invite(rival)).token));
    for (const busy of [rival, box]) {
      expect(() => checkInvite(busy.membership, token)).toThrow('QD-8234');
    }
    expect(() => checkInvite(nas.membership, token)).toThrow('QD-8233');
  });
});

describe('revoking', () => {
  test('removes the member, rotates the key, and closes invites that carry the old key', async () => {
    const nas = await owner();
    const [box, other] = await Promise.all([machine(1), machine(2)]);
    const first = read((await invite(nas, 3)).token);
    await join(box, nas, first);
    await join(other, nas, first);
    const oldKey = newestKey(nas.membership.require().state);
    await nas.admission.revokeMembers([box.membership.self]);
    const { state } = nas.membership.require();
    expect(newestKey(state).epoch).toBe(oldKey.epoch + 1);
    expect(newestKey(state).key).not.toEqual(oldKey.key);
    expect(state.networkKeys).toContainEqual(oldKey);
    expect(nas.admission.isOpen).toBe(false);
    expect(nas.membership.roleOf(box.membership.self)).toBeUndefined();
    expect(await codeOfEnd(join(box, nas, first))).toBe('QD-8215');
    // What the others hear is enough for them to put it out as well.
    expect(await other.membership.merge(state.records)).toBe(true);
    expect(other.membership.roleOf(box.membership.self)).toBeUndefined();
    expect(await other.membership.merge(state.records)).toBe(false);
    // Who revokes may change their mind: an invite of today counts more than the past.
    await join(box, nas, read((await invite(nas)).token));
    expect(nas.membership.roleOf(box.membership.self)).toBe('worker');
    expect(box.membership.roleOf(box.membership.self)).toBe('worker');
  });

  test('is allowed only for the cluster owner, who cannot revoke itself', async () => {
    const nas = await owner();
    const box = await machine(1);
    await join(box, nas, read((await invite(nas)).token));
    const own = nas.membership.self;
    expect(await codeOfEnd(nas.admission.revokeMembers([own]))).toBe('QD-8237');
    expect(await codeOfEnd(box.admission.revokeMembers([own]))).toBe('QD-8232');
    expect(
      await codeOfEnd(box.admission.invite({ role: 'worker', uses: 1, ttlMs: 1, addresses: [] })),
    ).toBe('QD-8232');
    expect(await codeOfEnd(nas.admission.revokeMembers([identities.toString()]))).toBe('QD-8235');
  });

  test('a newer key is accepted, and an older one is ignored', async () => {
    const box = await owner();
    const key = new Uint8Array(32).fill(9);
    await box.membership.takeKey({ epoch: 5, key });
    await box.membership.takeKey({ epoch: 4, key: new Uint8Array(32) });
    expect(newestKey(box.membership.require().state)).toEqual({ epoch: 5, key });
    for (let epoch = 6; epoch < 60; epoch++) await box.membership.takeKey({ epoch, key });
    expect(box.membership.require().state.networkKeys.length).toBeLessThanOrEqual(16);
  });

  test('refuses a name that two machines share', async () => {
    const nas = await owner();
    const [box, other] = await Promise.all([machine(1), machine(2)]);
    const { token, invite: given } = await nas.admission.invite({
      ...{ role: 'worker', uses: 2, ttlMs: 1000, addresses: [] },
    });
    await join(box, nas, read(token));
    await join(other, nas, read(token));
    expect(() => nas.admission.find('box')).toThrow('QD-8236');
    expect(() => nas.admission.find('tower')).toThrow('QD-8235');
    expect(nas.admission.find('nas')).toMatchObject({ member: { peer: nas.membership.self } });
    expect(nas.admission.find(given.id.slice(0, 6))).toMatchObject({ invite: { id: given.id } });
  });
});
