/** Goal: other users can neither use nor impersonate the local API. Method: Unix sockets stand in for named pipes. */

import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer, get } from 'node:http';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { NamedPipe } from './named-pipe.ts';

let folder: string;
let transport: NamedPipe;
let requests: number;
const at = (name: string): string => join(folder, name);
const pipeName = (): string => at(`pipe-${readFileSync(at('api.sock'), 'utf8')}`);

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'quantd-'));
  transport = new NamedPipe(at('tokens'), at('pipe-'));
  requests = 0;
  const server = createHttpServer((_, response) => response.end(`request ${++requests}`));
  const stop = await transport.listen(server, at('api.sock'));
  return async () => {
    await stop();
    expect(readdirSync(at('tokens'))).toEqual([]);
    rmSync(folder, { recursive: true });
  };
});

test('serves a client that has the token', async () => {
  const socket = await transport.connect(at('api.sock'));
  const [response] = await once(get({ createConnection: () => socket }), 'response');
  expect(await text(response)).toBe('request 1');
});

test.each(['', '0'.repeat(64)])('sends nothing to a client with the token "%s"', async (token) => {
  const socket = connect(pipeName()).end(`${token}GET / HTTP/1.0\r\n\r\n`);
  expect(await text(socket)).toBe('');
  expect(requests).toBe(0);
});

test('refuses a server that has taken over the name of the pipe', async () => {
  rmSync(pipeName());
  const echo = createServer((socket) => socket.pipe(socket)).listen(pipeName());
  onTestFinished(() => void echo.close());
  await expect(transport.connect(at('api.sock'))).rejects.toMatchObject({ code: 'ECONNREFUSED' });
});

test.each([
  ['f'.repeat(32), 'ENOENT'],
  ['../api.sock', 'ECONNREFUSED'],
])('ignores the planted id %s', async (id, code) => {
  writeFileSync(at('api.sock'), id);
  await expect(transport.connect(at('api.sock'))).rejects.toMatchObject({ code });
});
