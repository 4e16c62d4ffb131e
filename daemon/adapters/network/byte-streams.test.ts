import { setTimeout as pause } from 'node:timers/promises';
import type { Stream } from '@libp2p/interface';
import { expect, test } from 'vitest';
import { sendAll } from './byte-streams.ts';

/** A stream whose connection is full after the first write; `end` is the far end's reset. */
class FullStream extends EventTarget {
  status = 'open';
  writeStatus = 'writable';
  writableNeedsDrain = false;
  writeBufferLength = 0;

  send(): boolean {
    this.writableNeedsDrain = true;
    return false;
  }

  end(unsentBytes: number): void {
    this.status = 'reset';
    this.writeStatus = 'closed';
    this.writeBufferLength = unsentBytes;
    this.dispatchEvent(new Event('close'));
  }
}

test('bytes that left before the far end reset the stream count as sent, later ones do not', async () => {
  for (const unsentBytes of [0, 1]) {
    const stream = Object.assign(new FullStream(), { writeBufferLength: 9 });
    const sending = sendAll(stream as unknown as Stream, [new Uint8Array(9)]);
    setTimeout(() => stream.end(unsentBytes), 5);
    if (unsentBytes === 0) await sending;
    else await expect(sending).rejects.toThrow('reset');
  }
});

test('bytes that the connection has taken count as sent, although it never drains', async () => {
  const stream = Object.assign(new FullStream(), { writeBufferLength: 9 });
  const sending = sendAll(stream as unknown as Stream, [new Uint8Array(9)]).then(() => 'sent');
  expect(await Promise.race([sending, pause(5, 'waiting')])).toBe('waiting');
  stream.writeBufferLength = 0;
  stream.dispatchEvent(new Event('idle'));
  expect(await sending).toBe('sent');
});
