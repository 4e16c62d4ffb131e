/**
 * Goal: no token moves before both owners have agreed, whatever strangers say. Method: a lobby
 * and a coordinator joined by calls, and a clock that is turned by hand.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { cryptography } from '../../adapters/disk/cryptography.ts';
import { networkFaults } from '../../adapters/network/faults.ts';
import { decodeOfferAnswer, encodeOfferRequest } from '../../core/membership/offer-messages.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import type { Clock } from '../../ports/index.ts';
import { Lobby } from './lobby.ts';
import { Nearby } from './nearby.ts';

const { sha256 } = cryptography;
const [coordinator = '', stranger = '', box = ''] = [1, 2, 3].map((n) =>
  peerIdOf(new Uint8Array(32).fill(n)),
);

class HandClock implements Clock {
  #nowMs = 0;
  #timers: { at: number; work: () => void }[] = [];

  now(): number {
    return this.#nowMs;
  }

  after(milliseconds: number, work: () => void): () => void {
    const timer = { at: this.#nowMs + milliseconds, work };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  /** Lets time pass in steps, and what waits for it run between them. */
  async pass(milliseconds: number): Promise<void> {
    const STEP_MS = 500;
    for (let passed = 0; passed < milliseconds; passed += STEP_MS) {
      this.#nowMs += STEP_MS;
      const due = this.#timers.filter(({ at }) => at <= this.#nowMs);
      this.#timers = this.#timers.filter(({ at }) => at > this.#nowMs);
      for (const { work } of due) work();
      await settled();
    }
  }
}

async function settled(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
}

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const bytes = (output: string): Uint8Array => new TextEncoder().encode(output);

function pair(clock: HandClock): {
  lobby: Lobby;
  nearby: Nearby;
  tokens: string[];
  answers: string[];
} {
  const tokens: string[] = [];
  const answers: string[] = [];
  const lobby = new Lobby({
    ...{ name: 'tower', sha256, now: () => clock.now() },
    join: (token, from) => {
      tokens.push(`${token} from ${from}`);
      return bytes('let me in');
    },
    answered: (answer) => answers.push(text(answer)),
  });
  const nearby = new Nearby({
    ...{ name: 'nas', sha256, clock, isMember: () => false },
    ask: async (_, request) => lobby.answer(coordinator, request),
    makeToken: async (peer) => `token for ${peer}`,
    admit: async (peer, request, addresses) =>
      bytes(`${peer} at ${addresses} said ${text(request)}`),
  });
  return { lobby, nearby, tokens, answers };
}

test('the token is sent only after both sides have approved', async () => {
  const clock = new HandClock();
  const { lobby, nearby, tokens, answers } = pair(clock);
  nearby.discovered(box, ['/ip4/10.0.0.2/tcp/1']);
  await clock.pass(10_000);
  expect(nearby.machines()).toMatchObject([{ name: 'tower', offered: false }]);
  // Being looked at is no offer.
  expect(lobby.offers()).toEqual([]);
  expect(() => lobby.approve('nas')).toThrow('QD-8238');

  nearby.approve('tower');
  await clock.pass(5000);
  expect(lobby.offers()).toMatchObject([{ name: 'nas', agreed: false }]);
  expect(tokens).toEqual([]);

  lobby.approve('nas');
  await clock.pass(3000);
  expect(tokens).toEqual([`token for ${box} from ${coordinator}`]);
  expect(answers).toEqual([`${box} at /ip4/10.0.0.2/tcp/1 said let me in`]);
  expect(nearby.machines()).toEqual([]);
  nearby.close();
});

test('a token is accepted only from an approved peer, under any sequence of requests', async () => {
  const anyRing = fc.record({
    from: fc.constantFrom(coordinator, stranger),
    request: fc.oneof(
      fc.constant({ kind: 'who' as const }),
      fc.record({ kind: fc.constant('offer' as const), name: fc.constantFrom('nas', 'evil') }),
      fc.record({ kind: fc.constant('token' as const), token: fc.string({ maxLength: 20 }) }),
      fc.record({ kind: fc.constant('answer' as const), answer: fc.uint8Array({ maxLength: 9 }) }),
    ),
    approves: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(anyRing, { maxLength: 20 }), (rings) => {
      const clock = new HandClock();
      const { lobby, tokens, answers } = pair(clock);
      let isApproved = false;
      const expected = { token: 0, answer: 0 };
      for (const { from, request, approves } of rings) {
        const { kind } = request;
        const isTaken = isApproved && from === coordinator;
        if (isTaken && (kind === 'token' || kind === 'answer')) expected[kind]++;
        const answer = decodeOfferAnswer(lobby.answer(from, encodeOfferRequest(request)));
        if (answer.kind === 'agreed') expect([isApproved, from]).toEqual([true, coordinator]);
        const offer = lobby.offers().find(({ peer }) => peer === coordinator);
        // The owner compares fingerprints, since names prove nothing.
        if (approves && offer !== undefined) {
          lobby.approve(offer.fingerprint);
          isApproved = true;
        }
      }
      expect(tokens).toHaveLength(expected.token);
      expect(answers).toHaveLength(expected.answer);
    }),
  );
});

test('two machines with the same name are distinguished by fingerprint', () => {
  const clock = new HandClock();
  const { lobby } = pair(clock);
  for (const from of [coordinator, stranger]) {
    lobby.answer(from, encodeOfferRequest({ kind: 'offer', name: 'nas' }));
  }
  expect(() => lobby.approve('nas')).toThrow('QD-8236');
  const [first] = lobby.offers();
  expect(lobby.approve(first?.fingerprint ?? '')).toMatchObject({ peer: coordinator });
});

test('offers are capped at 32, and expire when a machine goes silent', async () => {
  const clock = new HandClock();
  const { lobby } = pair(clock);
  for (let n = 0; n < 300; n++) {
    const from = peerIdOf(new Uint8Array(32).fill(n % 256).fill(n >> 8, 0, 1));
    lobby.answer(from, encodeOfferRequest({ kind: 'offer', name: `n${n}` }));
  }
  expect(lobby.offers()).toHaveLength(32);
  await clock.pass(20_000);
  expect(lobby.offers()).toEqual([]);
});

test('a machine is hidden when it goes offline, and listed again when it returns', async () => {
  const clock = new HandClock();
  let isThere = true;
  const { lobby } = pair(clock);
  const nearby = new Nearby({
    ...{ name: 'nas', sha256, clock, isMember: () => false },
    ask: async (_, request) => {
      if (!isThere) throw new FaultError(networkFaults.unreachable, { why: 'no answer' });
      return lobby.answer(coordinator, request);
    },
    makeToken: async () => '',
    admit: async () => new Uint8Array(),
  });
  nearby.discovered(box, ['/ip4/10.0.0.2/tcp/7421']);
  await clock.pass(5000);
  expect(nearby.machines()).toHaveLength(1);
  isThere = false;
  await clock.pass(30_000);
  expect(nearby.machines()).toEqual([]);
  // It is heard of and does not answer: a firewall, and not a machine that is off.
  nearby.discovered(box, ['/ip4/10.0.0.2/tcp/7421']);
  expect(nearby.machines()).toMatchObject([{ name: 'tower', why: 'no answer' }]);
  isThere = true;
  await clock.pass(30_000);
  expect(nearby.machines()).toHaveLength(1);
  expect(nearby.machines()[0]?.why).toBeUndefined();
  nearby.close();
});
