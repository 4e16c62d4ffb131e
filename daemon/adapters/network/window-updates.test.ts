import type { Stream } from '@libp2p/interface';
import { multiaddrConnectionPair } from '@libp2p/utils';
import { yamux } from '@libp2p/yamux';
import { expect, test, vi } from 'vitest';
import { sendAll } from './byte-streams.ts';
import { batchWindowUpdates } from './libp2p-node.ts';

const WINDOW_BYTES = 256 * 1024;

test('batches window updates instead of sending one per frame', async () => {
  const streamOptions = {
    initialStreamWindowSize: WINDOW_BYTES,
    maxStreamWindowSize: WINDOW_BYTES,
  };
  const factory = batchWindowUpdates(yamux({ enableKeepAlive: false, streamOptions })());
  const [near, far] = multiaddrConnectionPair({ delay: 0 });
  const updates = vi.spyOn(far, 'send');
  const [sender, receiver] = [factory.createStreamMuxer(near), factory.createStreamMuxer(far)];
  const frames = Array.from({ length: 256 }, () => new Uint8Array(WINDOW_BYTES / 64));
  const arrived = new Promise<void>((resolve) => {
    let left = 4 * WINDOW_BYTES;
    receiver.addEventListener('stream', ({ detail }: CustomEvent<Stream>) => {
      detail.addEventListener('message', ({ data }) => {
        left -= data.byteLength;
        if (left === 0) resolve();
      });
    });
  });
  await sendAll(await sender.createStream(), frames);
  await arrived;
  expect(updates.mock.calls.length).toBeLessThanOrEqual(17);
  for (const connection of [near, far]) connection.abort(new Error('the test is over'));
});
