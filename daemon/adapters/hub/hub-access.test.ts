/**
 * Goal: who asks for the wrong thing, or may not have it, is told so in a way that can be acted on;
 * the token reaches the hub and nothing else.
 * Method: the loopback hub of the tests, and what it was asked.
 */

import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { hashPieces } from '../../../cluster-tests/support/hub/hash-pieces.ts';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { FaultError, type FaultMessage } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import { PUBLIC_HUB_URL } from '../../../proto/requests/hub-access.ts';
import * as connections from './connection/open-connection.ts';
import { faultOfReply, Passing } from './hub-replies.ts';
import { parseHubUrl } from './hub-transport.ts';
import { openHub, transportOf } from './open-hub.ts';
import { openHubRepository } from './open-repository.ts';
import { trimSourceCache } from './source-cache.ts';

let directory: string;
let hub: LoopbackHub;
const contents = { 'config.json': '{}', 'model.safetensors': 'tensors' };

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-hub-'));
  hub = await startHub(
    memoryRepository(contents, { name: 'an-org/open', revisions: ['main', 'refs/pr/7'] }),
    memoryRepository(contents, { name: 'an-org/private', access: 'private' }),
    memoryRepository(contents, { name: 'an-org/gated', access: 'gated' }),
    memoryRepository(contents, { name: 'an-org/sha256', ids: 'sha256' }),
  );
});
afterAll(async () => {
  await hub.close();
  rmSync(directory, { recursive: true });
});

/** Reads every file of the source, and forgets it. */
async function readAll(source: string, token?: string, login?: string): Promise<string[]> {
  const access = { url: hub.url, token, login };
  const hashFile = async (): Promise<Uint8Array> => {
    throw new Error('nothing is fetched as a whole here');
  };
  const opened = await openHub(`hf:${source}`, {
    directory,
    access,
    hashPieces,
    keep: false,
    hashFile,
  });
  try {
    const texts: string[] = [];
    for (const { file, bytes } of await opened.list()) {
      const into = Buffer.alloc(bytes);
      await opened.read(file, 0, into);
      texts.push(into.toString());
    }
    return texts;
  } finally {
    await opened.remote?.forget(false);
    await opened.close();
  }
}

async function faultOf(work: Promise<unknown>): Promise<FaultMessage> {
  const error = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (error instanceof FaultError) return error.toMessage();
  throw error ?? new Error('no fault');
}

describe('accessible repositories', () => {
  test.each([
    ['an-org/open', undefined],
    ['an-org/open@refs/pr/7', undefined],
    ['an-org/private', 'hf_other'],
    ['an-org/gated', TOKEN],
    ['an-org/sha256', undefined],
  ])('%s', async (source, token) => {
    expect(await readAll(source, token)).toEqual(Object.values(contents));
    // Without the cache, nothing is left.
    await trimSourceCache(directory, 0);
    expect(existsSync(join(directory, source.replace('/', '--')))).toBe(false);
  });
});

describe('inaccessible repositories', () => {
  test.each<[source: string, token: string | undefined, code: string, hint: RegExp]>([
    ['an-org/none', undefined, 'QD-2502', /did you mean a path\?/],
    ['an-org/none', TOKEN, 'QD-2502', /did you mean a path\?/],
    ['an-org/private', undefined, 'QD-2502', /HF_TOKEN/],
    ['an-org/open@v9', undefined, 'QD-2503', /@main/],
    [
      'an-org/gated',
      undefined,
      'QD-2504',
      /accept its licence at http:.*an-org\/gated, then set HF_TOKEN/,
    ],
    ['an-org/gated', 'hf_other', 'QD-2505', /accept its licence at http:.*an-org\/gated/],
    ['an-org/open', 'hf_nobody', 'QD-2506', /token/],
    ['an-org/open/none.gguf', undefined, 'QD-2515', /its file list/],
    ['no name', undefined, 'QD-2501', /org\/name/],
  ])('%s with the token %s fails with %s', async (source, token, code, hint) => {
    const fault = await faultOf(readAll(source, token));
    expect(fault.code).toBe(code);
    // A repository that may not be read is not the fault of the file that was asked for first.
    if (code !== 'QD-2501')
      expect(fault.file).toBe(code === 'QD-2515' ? 'none.gguf' : source.replace(/@.*/, ''));
    expect(fault.hint).toMatch(hint);
    expect(JSON.stringify(fault)).not.toContain('hf_nobody');
  });
});

test('the error quotes a proxy that blocks a repository', async () => {
  const trouble = { kind: 'status', status: 403, text: 'Models are\nlet in by name' } as const;
  hub.rule({ at: 'hub', path: '/an-org/open/', trouble, times: 99 });
  const fault = await faultOf(readAll('an-org/open'));
  expect(fault).toMatchObject({ code: 'QD-2524', file: 'an-org/open' });
  expect(fault.why).toBe('status 403: Models are let in by name');
  hub.calm();
});

test.each([
  [402, 'EgressLimitReached', 'QD-2529'],
  [403, 'Access to this resource is disabled.', 'QD-2528'],
])('classifies HTTP status %i (%s) as %s', async (status, message, code) => {
  const trouble = { kind: 'status', status, headers: { 'x-error-message': message } } as const;
  hub.rule({ at: 'hub', path: '/an-org/open/', trouble, times: 99 });
  expect(await faultOf(readAll('an-org/open'))).toMatchObject({ code, file: 'an-org/open' });
  hub.calm();
});

test('waits for the rate limit to reset only when no requests remain', async () => {
  const wait = async (status: number, left: number): Promise<number | undefined> => {
    const headers = { ratelimit: `"resolvers";r=${left};t=280` };
    const asked = { isHub: true, host: '', hasToken: false, page: '', repository: 'a/b' };
    const error = faultOfReply(new Response(null, { status, headers }), '', asked);
    return error instanceof Passing ? error.waitMs : Number.NaN;
  };
  expect(await wait(503, 2999)).toBeUndefined();
  expect(await wait(429, 2999)).toBeUndefined();
  expect(await wait(429, 0)).toBe(280_000);
});

describe('a login', () => {
  const login = (): string => join(directory, 'token');

  /** Opens a repository of huggingface.co, whose requests all go to the loopback hub. */
  async function openPublic(repository: string, token: string): Promise<number> {
    const connection = vi.spyOn(connections, 'openConnection');
    connection.mockReturnValue((url, init) =>
      fetch(String(url).replace(PUBLIC_HUB_URL, hub.url), init),
    );
    const transport = transportOf(repository, { token, login: login() });
    connection.mockRestore();
    return (await openHubRepository(transport, {})).files.size;
  }

  test('that has expired does not block public repositories', async () => {
    writeFileSync(login(), 'hf_expired\n');
    expect(await openPublic('an-org/open', 'hf_expired')).toBe(2);
    const fault = await faultOf(openPublic('an-org/private', 'hf_expired'));
    expect(fault).toMatchObject({ code: 'QD-2506' });
    expect(fault.hint).toContain(`${login()} has expired: hf auth login`);
  });

  test('is read again at each use', async () => {
    writeFileSync(login(), TOKEN);
    expect(await openPublic('an-org/gated', 'hf_expired')).toBe(2);
  });

  test.each(['gated', 'private'])(
    'is not sent to a mirror, as the error for a %s model says',
    async (name) => {
      writeFileSync(login(), TOKEN);
      const before = hub.asked.length;
      const fault = await faultOf(readAll(`an-org/${name}`, TOKEN, login()));
      expect(fault.hint).toMatch(/HF_TOKEN.*login is sent only to huggingface.co/);
      expect(hub.asked.slice(before).filter(({ authorization }) => authorization)).toEqual([]);
    },
  );
});

test.each([
  ['a header', { headers: { 'x-error-message': `bad: Bearer ${TOKEN}` } }],
  ['plain text', { text: `bad: Bearer ${TOKEN}` }],
  ['JSON', { text: JSON.stringify({ error: `bad: Bearer ${TOKEN}` }) }],
  [
    'JSON, where a message is cut',
    { text: JSON.stringify({ error: `${'x'.repeat(292)}${TOKEN}` }) },
  ],
])('a token that the hub quotes in %s is masked', async (_, reply) => {
  hub.rule({ at: 'hub', path: '', times: 99, trouble: { kind: 'status', status: 403, ...reply } });
  const { why } = await faultOf(readAll('an-org/open', TOKEN));
  hub.calm();
  expect(why).toContain('[token]');
  expect(why).not.toContain('hf_');
});

describe('the token', () => {
  test('is sent only to the hub', async () => {
    await readAll('an-org/gated', TOKEN);
    const to = (at: string): (string | undefined)[] =>
      hub.asked.filter((asked) => asked.at === at).map(({ authorization }) => authorization);
    expect(to('hub')).toContain(`Bearer ${TOKEN}`);
    expect(new Set(to('storage'))).toEqual(new Set([undefined]));
  });

  test('is not sent when the hub redirects to another host', async () => {
    const elsewhere = await startHub();
    const location = `${elsewhere.url}/x`;
    hub.rule({ at: 'hub', path: '/tree/', trouble: { kind: 'redirect', location } });
    await readAll('an-org/open', TOKEN);
    expect(elsewhere.asked).toMatchObject([{ url: '/x', authorization: undefined }]);
    await elsewhere.close();
  });

  test.each(['ftp://a/', '//', ''])('a redirect to %j is not followed', async (location) => {
    hub.rule({ at: 'hub', path: '', times: 99, trouble: { kind: 'redirect', location } });
    await expect(readAll('an-org/open', TOKEN).finally(() => hub.calm())).rejects.toThrow(
      /QD-2509/,
    );
  });

  test('is not sent to another host for the next page of a listing', async () => {
    const elsewhere = await startHub();
    const link = `<${elsewhere.url}/api/models/an-org/open/tree/main>; rel="next"`;
    hub.rule({
      at: 'hub',
      path: '/tree/',
      trouble: { kind: 'text', text: '[]', headers: { link } },
    });
    await readAll('an-org/open', TOKEN);
    expect(elsewhere.asked).toEqual([]);
    await elsewhere.close();
  });

  test('is not sent over an insecure connection', () => {
    expect(() => parseHubUrl('http://hub.example', true)).toThrow(/QD-2517.*without encryption/);
    expect(parseHubUrl('http://hub.example', false).host).toBe('hub.example');
    expect(parseHubUrl('http://127.0.0.1:1', true).port).toBe('1');
  });

  test.each(['a b', 'a\nb', 'ä'])(
    '%j is rejected as invalid without being echoed',
    async (token) => {
      const fault = await faultOf(readAll('an-org/open', token));
      expect(fault.code).toBe('QD-2518');
      expect(JSON.stringify(fault)).not.toContain(token);
    },
  );
});

test('a caller can abort while the hub asks it to wait', async () => {
  const headers = { 'retry-after': '100' };
  const trouble = { kind: 'status', status: 429, headers } as const;
  const before = hub.asked.length;
  hub.rule({ at: 'hub', path: '/resolve/', trouble });
  const stop = new AbortController();
  const opening = openHub('hf:an-org/open', {
    directory,
    access: { url: hub.url },
    hashPieces,
    keep: false,
    signal: stop.signal,
    hashFile: async () => new Uint8Array(32),
  });
  await expect.poll(() => hub.asked.length).toBeGreaterThan(before);
  stop.abort(new Error('enough'));
  await expect(opening).rejects.toThrow('enough');
});

describe('invalid hub responses and URLs', () => {
  const entry = { type: 'file', path: 'a', size: 1, oid: 'a'.repeat(40) };
  const trees: [string, unknown, RegExp][] = [
    ['a path with ..', [{ ...entry, path: '../a' }], /QD-2516/],
    ['an absolute path', [{ ...entry, path: '/a' }], /QD-2516/],
    ['no path', [{ ...entry, path: undefined }], /QD-2516/],
    ['an invalid size', [{ ...entry, size: -1 }], /QD-2516/],
    ['two sizes', [{ ...entry, lfs: { oid: 'b'.repeat(64), size: 2 } }], /QD-2516/],
    ['no digest', [{ ...entry, oid: undefined }], /QD-2516/],
    ['an invalid digest', [{ ...entry, lfs: { oid: '../x', size: 1 } }], /QD-2516/],
    [
      'too many files',
      Array.from({ length: 100_001 }, (_, n) => ({ ...entry, path: `${n}` })),
      /QD-2516/,
    ],
  ];
  test.each(trees)('%s', async (_, tree, says) => {
    const text = JSON.stringify(tree);
    hub.rule({ at: 'hub', path: '/tree/', trouble: { kind: 'text', text } });
    await expect(readAll('an-org/open')).rejects.toThrow(says);
  });

  test('rejects a malformed commit id', async () => {
    const text = '{"_id":"","id":"an-org/open","sha":"../../x","lastModified":"2026-01-01"}';
    hub.rule({ at: 'hub', path: '/resolve/', trouble: { kind: 'commit', commit: '../../x' } });
    hub.rule({ at: 'hub', path: '/revision/', trouble: { kind: 'text', text } });
    await expect(readAll('an-org/open')).rejects.toThrow(/QD-2509/);
  });

  test.each(['ftp://hub', 'hub.example', 'https://me:secret@hub.example', 'https://h/?q'])(
    'rejects the hub URL %s',
    (url) => {
      expect(() => parseHubUrl(url, false)).toThrow(/QD-2517/);
    },
  );
});

describe('repository names', () => {
  test.each([
    ['org/name', 'org/name', undefined, undefined],
    ['hf:org/name@main', 'org/name', 'main', undefined],
    ['google/gemma-4-26B-A4B-it@refs/pr/3', 'google/gemma-4-26B-A4B-it', 'refs/pr/3', undefined],
    ['a/b/q4/c-00001-of-00002.gguf@v1.0', 'a/b', 'v1.0', 'q4/c-00001-of-00002.gguf'],
  ])('%s', (text, repository, revision, file) => {
    expect(parseHubName(text)).toEqual({ repository, revision, file });
  });

  test.each([
    'name',
    './a/b',
    '/a/b',
    'a/b/',
    'a//b',
    'a/../b',
    'a--b/c',
    'a/b/../c.gguf',
    'a/b@',
    '-a/b',
  ])('rejects %s', (text) => {
    expect(parseHubName(text)).toBe(undefined);
  });
});
