import { deflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import type { MachineLine } from '../../proto/reports/overview.ts';
import { pack, unpack } from './exchange.ts';

const machine: MachineLine = {
  ...{ name: 'nas', fingerprint: 'ab12-cd34', state: 'waits', why: 'there is no run' },
  ...{
    since: '2026-01-01T00:00:00.000Z',
    isLeaving: false,
    mayApprove: false,
    memory: {},
    disk: {},
  },
};

test('a long reason is cut, not refused', () => {
  const [line] =
    unpack(pack({ machines: [{ ...machine, why: 'x'.repeat(5000) }] }))?.machines ?? [];
  expect(line).toEqual({ ...machine, why: 'x'.repeat(2048) });
});

test.each([
  ['not deflated', Buffer.from('{"machines":[]}')],
  [
    'of the wrong shape',
    deflateRawSync(JSON.stringify({ machines: [{ ...machine, since: 'now' }] })),
  ],
  ['too large when unpacked', deflateRawSync(`{"machines":[]${' '.repeat(3_000_000)}}`)],
])('an overview that is %s is ignored', (_, packed) => {
  expect(unpack(packed)).toBeUndefined();
});
