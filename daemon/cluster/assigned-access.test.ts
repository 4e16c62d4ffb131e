import { expect, test } from 'vitest';
import { assignment } from '../../proto/assignment.ts';
import { assignedAccess } from './assigned-access.ts';

const origin = { hubUrl: 'http://127.0.0.1:1', repository: 'org/a', commit: '0'.repeat(40) };

function offer(isGuest: boolean, sizes: number[]) {
  const accessTo = assignedAccess({
    settings: { hub: { url: origin.hubUrl }, dataDirectory: import.meta.dirname },
    hello: { diskBytes: 1000 },
    guest: { isGuest, download: async () => undefined },
    isBusy: () => false,
    open: () => Promise.reject(new Error('no source is opened')),
  });
  const texts = sizes.map((bytes) => ({ name: 'a.txt', bytes, sha256: '0'.repeat(64) }));
  return accessTo(origin, assignment.parse({ options: { types: ['Q8_0'] }, texts }));
}

test('a guest refuses a run with calibration texts', async () => {
  await offer(true, []);
  await expect(offer(true, [1])).rejects.toThrow('a guest takes no calibration texts');
});

test('a member refuses texts that exceed its disk', async () => {
  await offer(false, [500, 500]);
  await expect(offer(false, [500, 501])).rejects.toThrow('1001 bytes');
});
