/**
 * Goal: the variables that make `hf download` trust an authority do so for quantd, and no others are trusted.
 * Method: an HTTPS server on loopback with a certificate from openssl, reached directly and through SOCKS.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:https';
import { type AddressInfo, connect, createServer as createTcpServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { accessOfEnvironment } from '../../../../proto/requests/hub-access.ts';
import { probeHub } from '../probe-hub.ts';

const directory = mkdtempSync(join(tmpdir(), 'quantd-tls-'));
const authority = join(directory, 'authority.pem');
const command =
  'req -x509 -newkey ed25519 -nodes -keyout key -out authority.pem -subj /CN=test -addext subjectAltName=IP:127.0.0.1,DNS:hub.invalid';
const hasOpenssl = spawnSync('openssl', command.split(' '), { cwd: directory }).status === 0;
const server = createServer((_, response) =>
  response.writeHead(200, { connection: 'close' }).end(),
);
let port: number;

async function listen(listener: Server): Promise<number> {
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  return (listener.address() as AddressInfo).port;
}

beforeAll(async () => {
  if (!hasOpenssl) return;
  server.setSecureContext({
    key: readFileSync(join(directory, 'key')),
    cert: readFileSync(authority),
  });
  port = await listen(server);
});
beforeEach(({ skip }) => skip(!hasOpenssl, 'openssl is not installed'));
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true });
});

const probe = (environment: Record<string, string>, host = '127.0.0.1') =>
  probeHub({ url: `https://${host}:${port}`, ...accessOfEnvironment(environment) });

test.each([
  ['SSL_CERT_FILE', authority],
  ['REQUESTS_CA_BUNDLE', authority],
  ['CURL_CA_BUNDLE', authority],
  ['NODE_EXTRA_CA_CERTS', authority],
  ['SSL_CERT_DIR', `${join(directory, 'missing')}:${directory}`],
])('trusts the authority in %s', async (name, value) => {
  expect(await probe({ [name]: value })).toMatchObject({ status: 200 });
});

test('refuses an unknown authority, and names the variable', async () => {
  expect(await probe({ SSL_CERT_FILE: join(directory, 'key') })).toMatchObject({
    why: expect.stringContaining('self-signed'),
    hint: expect.stringContaining('SSL_CERT_FILE'),
  });
});

test('a SOCKS proxy in ALL_PROXY gets its password, and causes no warning', async () => {
  const warn = vi.spyOn(process, 'emitWarning');
  let login = '';
  const proxy = createTcpServer(async (socket) => {
    socket.on('error', () => undefined);
    await once(socket, 'data');
    socket.write(Buffer.of(5, 2));
    login = String(await once(socket, 'data'));
    socket.write(Buffer.of(1, 0));
    await once(socket, 'data');
    socket.write(Buffer.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0));
    socket.pipe(connect(port, '127.0.0.1').on('error', () => undefined)).pipe(socket);
  });
  onTestFinished(() => {
    warn.mockRestore();
    proxy.close();
  });
  const address = `socks5h://me:a#b%40c@127.0.0.1:${await listen(proxy)}`;
  const environment = { ALL_PROXY: address, SSL_CERT_FILE: authority };
  expect(await probe(environment, 'hub.invalid')).toMatchObject({ status: 200 });
  expect(login).toContain('a#b@c');
  expect(warn).not.toHaveBeenCalled();
});
