/**
 * Goal: one copy of a result is uploaded, half by each machine, and wrong bytes are never used.
 * Method: machines that serve a file from memory, and count what they send.
 */

import { createHash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { RunPorts } from '../runs/run-ports.ts';
import type { Machine } from './pool.ts';
import { type FilePart, Senders, Undelivered } from './senders.ts';

const PARTS = 24;
const file = Uint8Array.from({ length: PARTS }, (_, at) => at);
const sha256 = (bytes: Uint8Array): Buffer => createHash('sha256').update(bytes).digest();
const parts = [...file].map((byte, offset): FilePart => {
  const digest = sha256(Uint8Array.of(byte)).toString('hex');
  return { fileDigest: 'file', offset, bytes: 1, sha256: digest };
});
const ports = { kernels: { sha256: async (bytes: Uint8Array) => sha256(bytes) } };

function serve(peer: string, content: Uint8Array) {
  const sent: number[] = [];
  const machine: Pick<Machine, 'peer' | 'away' | 'read'> = {
    peer,
    away: new AbortController().signal,
    read: async ({ offset, bytes }) => {
      await nextTurn();
      sent.push(offset);
      return content.slice(offset, offset + bytes);
    },
  };
  return { machine: machine as Machine, sent };
}

const collect = (...servers: { machine: Machine }[]) =>
  collectFrom(() => servers.map(({ machine }) => machine));

async function collectFrom(machines: () => Machine[]) {
  const { signal } = new AbortController();
  const senders = new Senders(machines, 'run', ports as unknown as RunPorts, signal);
  const received = new Uint8Array(PARTS);
  await senders.readAll(parts, async ({ offset }, bytes) => received.set(bytes, offset));
  return { received, failures: [...senders.failures] };
}

test('two machines of the same speed send half of the file each', async () => {
  const [first, second] = [serve('first', file), serve('second', file)];
  expect(await collect(first, second)).toEqual({ received: file, failures: [] });
  expect([first.sent.length, second.sent.length]).toEqual([PARTS / 2, PARTS / 2]);
});

test('a machine that reconnects during the upload sends its share of the rest', async () => {
  const [steady, back] = [serve('steady', file), serve('flaky', file)];
  const link = new AbortController();
  const read = async (): Promise<never> => {
    link.abort();
    throw new Error('the link is down');
  };
  const lost = { ...back.machine, away: link.signal, read };
  const machines = () => [steady.machine, steady.sent.length < 4 ? lost : back.machine];
  expect(await collectFrom(machines)).toEqual({ received: file, failures: [] });
  expect(back.sent.length).toBeGreaterThan(PARTS / 4);
});

test('a machine that sends other bytes is marked as wrong, and the other sends the rest', async () => {
  const liar = serve('liar', file.toReversed());
  const { received, failures } = await collect(liar, serve('honest', file));
  expect(received).toEqual(file);
  expect(failures).toMatchObject([['liar', { isWrong: true }]]);
  await expect(collect(liar)).rejects.toThrow(Undelivered);
});
