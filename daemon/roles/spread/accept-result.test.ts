/** Goal: no length that a single guest announces is believed. */

import { expect, test } from 'vitest';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import type { AssignResult } from '../../../proto/peer/peer-messages.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import { hashResult, signedDelivery } from '../../core/spread/assignment.ts';
import { verdictOf } from '../../core/spread/verdict.ts';
import { checkGuestResult } from './accept-result.ts';

function sign(lengths: Partial<AssignResult>): AssignResult {
  const result = {
    delivery: 'ab',
    deliveryBytes: 900,
    attestations: 'cd',
    attestationsBytes: 900,
    seconds: 1,
    ...lengths,
  };
  const units = signedDelivery('run', hashResult(result, sha256), sha256);
  return { ...result, signature: sha256(attestedBytes(units)) };
}

function check(result: AssignResult): void {
  checkGuestResult({ id: 'run', work: { extents: 1024 } }, 'peer', result, {
    sha256,
    isSigned: (_, message, signature) => sha256(message).toHex() === signature.toHex(),
  });
}

test('the signature covers the length of the delivery', () => {
  check(sign({}));
  expect(() => check({ ...sign({}), deliveryBytes: 899 })).toThrow('its signature is wrong');
});

test('guests that sign different lengths disagree', () => {
  const reports = [900, 899].map((deliveryBytes, invite) => ({
    owner: `${invite}`,
    digest: hashResult(sign({ deliveryBytes }), sha256),
  }));
  expect(verdictOf(reports).kind).toBe('disputed');
});

test.each(['deliveryBytes', 'attestationsBytes'])('the plan limits %s', (field) => {
  check(sign({ [field]: 2 ** 21 }));
  expect(() => check(sign({ [field]: 2 ** 21 + 1 }))).toThrow('the limit is 2097152');
});
