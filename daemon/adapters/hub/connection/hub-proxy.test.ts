/**
 * Goal: a hub that only a proxy reaches is read by way of it, and what NO_PROXY names is not.
 * Method: the loopback hub under a name that only a loopback proxy can resolve.
 */

import net from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { type LoopbackHub, startHub } from '../../../../cluster-tests/support/hub/loopback-hub.ts';
import { startProxy } from '../../../../cluster-tests/support/hub/loopback-proxy.ts';
import { memoryRepository } from '../../../../cluster-tests/support/hub/repository.ts';
import { accessOfEnvironment } from '../../../../proto/requests/hub-access.ts';
import { readInto } from '../hub-repository.ts';
import { transportOf } from '../open-hub.ts';
import { openHubRepository } from '../open-repository.ts';
import { probeHub } from '../probe-hub.ts';

const NAME = 'test-org/tiny';
const SMALL = '{"model_type":"none"}';
const contents = { 'config.json': SMALL, 'model.safetensors': 'tensors' };

let hub: LoopbackHub;
let proxy: Awaited<ReturnType<typeof startProxy>>;
beforeAll(async () => {
  hub = await startHub(memoryRepository(contents));
  proxy = await startProxy({ 'hub.example': hub.url });
});
afterAll(async () => {
  await hub.close();
  await proxy.close();
});

async function read(url: string, environment: Record<string, string>, file: string) {
  const transport = transportOf(NAME, { url, ...accessOfEnvironment(environment) });
  const repository = await openHubRepository(transport, {});
  const into = Buffer.alloc(repository.file(file).bytes);
  await readInto(repository, repository.file(file), 0, into);
  return into.toString();
}

test('all hub traffic goes through HTTP_PROXY, with its credentials', async () => {
  const named = proxy.url.replace('//', '//me:word@');
  expect(await read('http://hub.example', { HTTP_PROXY: named }, 'config.json')).toBe(SMALL);
  const basic = `Basic ${Buffer.from('me:word').toString('base64')}`;
  expect(proxy.asked).toContain(
    `HEAD http://hub.example/${NAME}/resolve/main/config.json ${basic}`,
  );
});

test('a storage server on this machine bypasses the proxy', async () => {
  const before = proxy.asked.length;
  const file = 'model.safetensors';
  expect(await read('http://hub.example', { http_proxy: proxy.url }, file)).toBe('tensors');
  expect(proxy.asked.slice(before).join()).not.toContain('signature');
});

test('the error names a refusing proxy without revealing its password', async () => {
  const named = proxy.url.replace('//', '//me:word@');
  const reading = read('https://hub.example', { HTTPS_PROXY: named }, 'config.json');
  const { host } = new URL(proxy.url);
  await expect(reading).rejects.toThrow(
    `QD-2507 the hub cannot be reached: through the proxy ${host}`,
  );
  await expect(reading).rejects.not.toThrow(/word/);
  expect(proxy.asked).toContain('CONNECT hub.example:443');
});

test('hosts listed in NO_PROXY bypass the proxy', async () => {
  const before = proxy.asked.length;
  // This address leads to this machine, but is not one of those that always bypass a proxy.
  const url = hub.url.replace('127.0.0.1', '[::ffff:7f00:1]');
  const environment = { HTTP_PROXY: proxy.url, NO_PROXY: `other.example, ${new URL(url).host}` };
  expect(await read(url, environment, 'config.json')).toBe(SMALL);
  expect(proxy.asked).toHaveLength(before);
});

test('ALL_PROXY is used unless a more specific variable is set, and never for loopback', async () => {
  expect(await read('http://hub.example', { ALL_PROXY: proxy.url }, 'config.json')).toBe(SMALL);
  const both = { all_proxy: 'socks4://other', HTTP_PROXY: proxy.url };
  expect(await read('http://hub.example', both, 'config.json')).toBe(SMALL);
  expect(await read(hub.url, { ALL_PROXY: 'socks4://other' }, 'config.json')).toBe(SMALL);
});

test.each([
  ['me:50%off', 'me:50%off'],
  ['me:a#b/c?d@e', 'me:a#b/c?d@e'],
  ['my%40org:%C3%A4%25', 'my@org:ä%'],
  ['me', 'me:'],
])('the proxy login %s is sent as %s', async (written, sent) => {
  const named = proxy.url.replace('//', `//${written}@`);
  await read('http://hub.example', { HTTP_PROXY: named }, 'config.json');
  expect(proxy.asked.at(-1)).toContain(`Basic ${Buffer.from(sent).toString('base64')}`);
});

test.each([
  ['https://hub.example', /refuses to connect to hub.example \(status 403\)/],
  ['https://login.example', /user name and password.*USER:PASSWORD@/],
  ['http://login.example', /user name and password.*USER:PASSWORD@/],
])('the refusal of a proxy is explained for %s', async (url, text) => {
  const failure = await probeHub({ url, ...accessOfEnvironment({ ALL_PROXY: proxy.url }) });
  expect(JSON.stringify(failure)).toMatch(text);
});

test('an address that is not a proxy is refused without being quoted', async () => {
  const reading = read('http://hub.example', { HTTP_PROXY: 'ftp://me:word@host' }, 'config.json');
  await expect(reading).rejects.toThrow('QD-2525');
  await expect(reading).rejects.not.toThrow(/word/);
});

test('each address of a host gets seconds to answer', async () => {
  const connect = vi.spyOn(net, 'connect');
  const other = await startHub(memoryRepository(contents));
  onTestFinished(async () => {
    connect.mockRestore();
    await other.close();
  });
  await read(other.url, {}, 'config.json');
  expect(connect.mock.calls[0]?.[0]).toMatchObject({ autoSelectFamilyAttemptTimeout: 3000 });
});

test("downloads do not use Node's own fetch", async () => {
  const own = vi.spyOn(globalThis, 'fetch');
  onTestFinished(() => own.mockRestore());
  for (const environment of [{}, { HTTPS_PROXY: proxy.url }] as Record<string, string>[])
    expect(await read(hub.url, environment, 'config.json')).toBe(SMALL);
  expect(own).not.toHaveBeenCalled();
});
