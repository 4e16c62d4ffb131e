/**
 * Goal: a mirror that has the right files works, even if it answers differently than the hub.
 * Method: the loopback hub with one habit of a mirror at a time; waits pass at once.
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Trouble } from '../../../cluster-tests/support/hub/content.ts';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { FaultError } from '../../../proto/fault.ts';
import { Outage } from './hub-outage.ts';
import { type HubRepository, readInto } from './hub-repository.ts';
import { HubTransport } from './hub-transport.ts';
import { openHubRepository } from './open-repository.ts';

const WEIGHTS = 'model.safetensors';
const weights = Buffer.from(Array.from({ length: 200_000 }, (_, at) => at % 251));
const contents = { 'config.json': '{"a":1}', 'tokenizer.json': '{}', [WEIGHTS]: weights };
const repository = memoryRepository(contents);

let hub: LoopbackHub;
let notices: string[];
beforeEach(async () => {
  hub = await startHub(repository);
  notices = [];
});
afterEach(() => hub.close());

function open({ url = hub.url, token = undefined as string | undefined, revision = 'main' } = {}) {
  const transport = new HubTransport({
    url: new URL(url),
    repository: repository.name,
    token,
    notify: (text) => notices.push(text),
    wait: async () => undefined,
  });
  return openHubRepository(transport, { revision });
}

async function expectRange(found: HubRepository, signal?: AbortSignal): Promise<void> {
  const into = Buffer.alloc(70_000);
  await readInto(found, found.file(WEIGHTS), 100_000, into, signal);
  expect(into.equals(weights.subarray(100_000, 170_000))).toBe(true);
}

test.each<[string, Trouble]>([
  ['the whole file', { kind: 'no-range' }],
  ['a login page', { kind: 'text', text: '<html>', headers: { 'content-type': 'text/html' } }],
  ['status 416', { kind: 'status', status: 416 }],
  ['status 524', { kind: 'status', status: 524 }],
])('a range is requested again after %s', async (_, trouble) => {
  hub.rule({ at: 'storage', path: WEIGHTS, trouble });
  const found = await open();
  await expectRange(found);
  expect(found.notices).toEqual([]);
});

test('a mirror that always ignores ranges works, with a notice', async () => {
  hub.habits.ignoresRanges = true;
  const found = await open();
  await expectRange(found);
  expect(found.notices).toEqual([expect.stringContaining('ignores byte ranges')]);
});

test('an address that has expired is renewed', async () => {
  const found = await open();
  await expectRange(found);
  hub.habits.now = () => Date.now() + 2000 * hub.habits.downloadSeconds;
  await expectRange(found);
  expect(hub.asked.filter(({ status }) => status === 403)).toHaveLength(1);
});

test('a storage that refuses is named, and waited for only if it has worked before', async () => {
  const found = await open();
  found.waitOut(new Outage((text) => notices.push(text)));
  const refusal = { at: 'storage', path: '', trouble: { kind: 'status', status: 403 } } as const;
  hub.rule({ ...refusal, times: 8 });
  await expect(expectRange(found)).rejects.toThrow(/QD-2509.*storage at 127.0.0.1:\d+.*403/);
  await expectRange(found);
  hub.rule({ ...refusal, times: 20 });
  await expectRange(found);
  expect(notices[0]).toMatch(/^waiting for the hub.*storage at/);
  hub.rule({ ...refusal, times: 8, trouble: { kind: 'status', status: 404 } });
  await expect(expectRange(found)).rejects.toThrow(/QD-2509.*404/);
});

test('a long wait for the rate limit is announced', async () => {
  const headers = { ratelimit: '"resolvers";r=0;t=75' };
  hub.rule({ at: 'hub', path: '/resolve/', trouble: { kind: 'status', status: 429, headers } });
  await open();
  expect(notices).toEqual([
    expect.stringMatching(/^waiting 75 s .*an access token/),
    'the hub answers again',
  ]);
});

test('many reads share one signal without a warning', async () => {
  const warn = vi.spyOn(process, 'emitWarning');
  onTestFinished(() => warn.mockRestore());
  const [found, { signal }] = [await open(), new AbortController()];
  await Promise.all(Array.from({ length: 12 }, () => expectRange(found, signal)));
  expect(warn).not.toHaveBeenCalled();
});

describe('the list of files', () => {
  const listed = (entries: object[], link?: string): Trouble => ({
    kind: 'text',
    text: JSON.stringify(entries),
    headers: link === undefined ? {} : { link: `<${link}>; rel="next"` },
  });

  test('continues on the mirror if its link names the original hub', async () => {
    const upstream = await startHub();
    onTestFinished(() => upstream.close());
    const link = `${upstream.url}/api/models/${repository.name}/tree/main?cursor=0`;
    hub.rule({ at: 'hub', path: '/tree/', trouble: listed([], link) });
    expect((await open({ token: TOKEN })).files.size).toBe(3);
    expect(upstream.asked).toEqual([]);
  });

  test.each<[string, Trouble]>([
    ['status 400', { kind: 'status', status: 400 }],
    ['status 405', { kind: 'status', status: 405 }],
    ['status 501', { kind: 'status', status: 501 }],
    ['a page', { kind: 'text', text: '<html>' }],
    ['an object', { kind: 'text', text: '{}' }],
  ])('is made from the usual names if the mirror answers with %s', async (_, trouble) => {
    hub.rule({ at: 'hub', path: '/api/', trouble, times: 9 });
    const { files, notices } = await open();
    expect([files.size, notices]).toEqual([3, [expect.stringContaining('usual names')]]);
  });

  test('is made without lengths from HEAD if the mirror compresses files', async () => {
    const { files } = await open();
    hub.rule({ at: 'hub', path: '/tree/', trouble: { kind: 'status', status: 404 } });
    hub.rule({ at: 'hub', path: '/config.json', trouble: { kind: 'gzip' }, times: 9 });
    expect((await open()).file('config.json')).toEqual(files.get('config.json'));
  });

  test('gets a hidden digest from the file, or else the true refusal', async () => {
    const size = weights.length;
    const hidden = { type: 'file', path: WEIGHTS, size, lfs: { oid: '*'.repeat(64), size } };
    hub.rule({ at: 'hub', path: '/tree/', trouble: listed([hidden]) });
    expect((await open()).file(WEIGHTS)).toEqual((await open()).file(WEIGHTS));
    hub.serve({ ...repository, access: 'gated' });
    const revision = repository.commit;
    await expect(open({ revision })).rejects.toThrow('QD-2504');
    await expect(open({ revision, token: 'hf_other' })).rejects.toThrow('QD-2505');
  });
});

describe('a mirror that only forwards', () => {
  async function startForwarder(): Promise<string> {
    const server = createServer(({ url }, response) => {
      response.writeHead(308, { location: `${hub.url}${url}`, connection: 'close' }).end();
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  test('is followed once for each file, without the token', async () => {
    const found = await open({ url: await startForwarder(), token: TOKEN });
    for (let read = 0; read < 5; read++) await expectRange(found);
    expect(hub.asked.filter(({ at, url }) => at === 'hub' && url.includes(WEIGHTS))).toHaveLength(
      1,
    );
    expect(hub.asked.filter(({ authorization }) => authorization !== undefined)).toEqual([]);
    expect(found.notices).toEqual([
      expect.stringContaining(`only forwards requests to ${hub.url}`),
    ]);
  });

  test('is named as the reason why a token does not open a gated model', async () => {
    hub.serve({ ...repository, access: 'gated' });
    const error = await open({ url: await startForwarder(), token: TOKEN }).catch((each) => each);
    expect(error instanceof FaultError && error.toMessage()).toMatchObject({
      code: 'QD-2504',
      hint: expect.stringContaining(`--hub-url ${hub.url}`),
    });
  });
});
