import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { runRequest } from '../../proto/requests/requests.ts';
import { Client } from './client.ts';

const request = runRequest.parse({ kind: 'quantize', source: '/m', out: '/o', types: ['Q8_0'] });
const dryRun = runRequest.parse({ ...request, dryRun: true });

let directory: string;
let server: Server | undefined;
const socket = (): string => join(directory, 'api.sock');

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-client-'));
});
afterEach(() => {
  server?.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Replaces the daemon with one that answers every request with these events. */
async function serve(...types: string[]): Promise<void> {
  server?.close();
  const body = types.map((type) => `${JSON.stringify({ type, run: 7 })}\n`).join('');
  const next = createServer((_, response) => response.setHeader('connection', 'close').end(body));
  server = next;
  await new Promise<void>((resolve) => next.listen(socket(), resolve));
}

async function eventTypes(events: AsyncIterable<{ type: string }>): Promise<string[]> {
  const types = [];
  for await (const { type } of events) types.push(type);
  return types;
}

const reconnecting = (): Client => new Client(socket(), () => serve('accepted', 'done'));

test('a dry run is sent again to the daemon that takes over', async () => {
  await serve('accepted', 'moves');
  const types = await eventTypes(reconnecting().run(dryRun));
  expect(types).toEqual(['accepted', 'moves', 'accepted', 'done']);
});

test('a request that finds no daemon is sent to the next one', async () => {
  expect(await eventTypes(reconnecting().run(request))).toEqual(['accepted', 'done']);
});

test('an accepted run is not sent again: the error says how to resume it', async () => {
  await serve('accepted');
  await expect(eventTypes(reconnecting().run(request))).rejects.toMatchObject({
    fault: { code: 'QD-7105', hint: expect.stringContaining('quantd attach 7') },
  });
});

test('gives up on a dry run that loses every daemon, and names no run to attach to', async () => {
  const client = new Client(socket(), () => serve('accepted'));
  await expect(eventTypes(client.run(dryRun))).rejects.toMatchObject({
    fault: { code: 'QD-7105', hint: expect.not.stringContaining('attach') },
  });
});

test('a connection that breaks while the request is written is reported as QD-7105', async () => {
  await serve();
  server?.on('connection', (connection) => connection.destroy());
  const sent = new Client(socket()).ask('POST', '/v1/inspect', 'x'.repeat(1 << 20));
  await expect(sent).rejects.toMatchObject({ fault: { code: 'QD-7105' } });
});
