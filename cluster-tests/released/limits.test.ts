/** Goal: the limits that an earlier version has stored still hold. */

import { expect, test } from 'vitest';
import { LimitStore } from '../../daemon/limits/limit-store.ts';
import { keptFiles } from '../simulator/fakes/durable-files.ts';

/** With every field of version 1. */
const VERSION_1 = {
  version: 1,
  options: {
    threads: '4',
    ram: '8GiB',
    disk: '50GiB',
    hours: '22-7',
    busy: '30',
    battery: 'pause',
    upload: '20Mbit',
    download: '100Mbit',
    autoUpgrade: 'off',
    credit: 'Ada',
    agree: ['org/*'],
    dailyDownload: '10GiB',
  },
  pauses: [{ by: { peer: 'peer-of-nas', name: 'nas' }, untilMs: 1_800_000_000_000 }, {}],
  downloaded: { day: '2027-01-05', bytes: 1024 },
};

test('limits of version 1 open, and are written as version 2 with the next change', async () => {
  const kept = new Map<string, Uint8Array>([['limits', Buffer.from(JSON.stringify(VERSION_1))]]);
  const written = (): unknown => JSON.parse(new TextDecoder().decode(kept.get('limits')));
  const store = await LimitStore.open(keptFiles(kept));
  expect(store.limits).toMatchObject({ threads: 4, hours: { text: '22-7' }, gpu: undefined });
  expect(written()).toEqual(VERSION_1);
  await store.change({ gpu: 'off' });
  const options = { ...VERSION_1.options, gpu: 'off' };
  expect(written()).toEqual({ ...VERSION_1, version: 2, options });
});
