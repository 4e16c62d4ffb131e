/**
 * Goal: a release reaches the hub over a bad uplink, and little is sent twice.
 * Method: the loopback hub, whose clock advances with the bytes that are sent and with the client's waits.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { commit } from '@huggingface/hub';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../../cluster-tests/support/hub/loopback-hub.ts';
import type { SentFile } from '../../../ports/index.ts';
import { bundledFetch } from '../connection/bundled-fetch.ts';
import { HubTarget } from '../hub-publish.ts';
import { HubTransport } from '../hub-transport.ts';
import { Uplink } from './uplink.ts';

const REPOSITORY = 'my-org/tiny-GGUF';
// A byte here stands for a thousand: parts of 16 MB at 5 Mbit/s.
const PART_BYTES = 16_000;
const BYTES_PER_SECOND = 625;

let hub: LoopbackHub;
let directory: string;
let nowMs: number;
let sentBytes: number;
let shownBytes: number;
let notices: string[];
let bodies: Map<string, string>;
/** Called before each PUT; it may throw. */
let onPut: () => void;

beforeEach(async () => {
  hub = await startHub();
  directory = mkdtempSync(join(tmpdir(), 'quantd-uploads-'));
  [nowMs, sentBytes, notices, bodies, onPut] = [0, 0, [], new Map(), () => undefined];
  Object.assign(hub.habits, { partBytes: PART_BYTES, now: () => nowMs });
  await openTarget().create(false);
});
afterEach(async () => {
  await hub.close();
  rmSync(directory, { recursive: true });
});

const send: typeof fetch = async (url, init) => {
  if (typeof init?.body === 'string') bodies.set(String(url), init.body);
  if (init?.body instanceof Blob) {
    onPut();
    sentBytes += init.body.size;
  }
  const response = await bundledFetch(url, init);
  if (init?.body instanceof Blob) nowMs += (1000 * init.body.size) / BYTES_PER_SECOND;
  return response;
};

function openTransport(through = send): HubTransport {
  const wait = async (milliseconds: number): Promise<void> => {
    nowMs += milliseconds;
  };
  const url = new URL(hub.url);
  return new HubTransport({ url, token: TOKEN, repository: REPOSITORY, send: through, wait });
}

const openTarget = (through = send) =>
  new HubTarget(openTransport(through), directory, () => openTransport());
const findHead = async () => (await openTarget().list(new AbortController().signal))?.commit ?? '';

const contentOf = (file: string, bytes: number) => Buffer.alloc(bytes, `${file} `);

function fileOf(file: string, bytes: number): SentFile {
  const content = contentOf(file, bytes);
  const sha256 = createHash('sha256').update(content).digest('hex');
  const read: SentFile['read'] = async (at, into) => void content.copy(into, 0, at);
  return { file, bytes, sha256, read };
}

async function publish(
  files: readonly SentFile[],
  { signal = new AbortController().signal, deleted = [] as string[], through = send } = {},
): Promise<void> {
  shownBytes = 0;
  const count = (bytes: number): void => {
    shownBytes += bytes;
  };
  await openTarget(through).send(files, {
    title: 'Upload',
    parent: await findHead(),
    deleted,
    onBytes: count,
    onSkipped: count,
    notify: (text) => notices.push(text),
    signal,
  });
}

async function interruptAfter(files: readonly SentFile[], bytes: number): Promise<void> {
  const stop = new AbortController();
  const before = onPut;
  onPut = () => (sentBytes < bytes ? before() : stop.abort(new Error('interrupted')));
  await expect(publish(files, stop)).rejects.toThrow('interrupted');
  onPut = before;
}

function expectPublished(files: readonly SentFile[]): void {
  const received = hub.uploads.repositories.get(REPOSITORY)?.files;
  for (const { file, bytes } of files) {
    expect(contentOf(file, bytes).equals(received?.get(file) ?? Buffer.of()), file).toBe(true);
  }
  expect(shownBytes).toBe(files.reduce((sum, { bytes }) => sum + bytes, 0));
  expect(readdirSync(directory)).toEqual([]);
}

const large = fileOf('m-Q8_0.gguf', 20 * PART_BYTES);

test('a release survives an outage and an interruption, and sends at most 1.15 times its size', async () => {
  const types = ['Q2_K', 'Q3_K', 'Q4_K', 'Q5_K', 'Q6_K'];
  const imatrix = fileOf('m-imatrix.gguf', 5000);
  const files = [...types.map((type) => fileOf(`m-${type}.gguf`, 160_000)), imatrix];
  onPut = () => {
    if (nowMs > 300_000 && nowMs < 780_000) throw new TypeError('fetch failed');
  };
  await interruptAfter(files, 600_000);
  await publish(files);
  expectPublished(files);
  expect(sentBytes).toBeLessThanOrEqual(1.15 * 805_000);
  expect(nowMs).toBeGreaterThan(1000 * hub.habits.putSeconds);
  expect(hub.mostConnections).toBeLessThanOrEqual(6);
  expect(notices).toContain('the hub is back; the upload continues');
  const puts = hub.asked.filter(({ method }) => method === 'PUT');
  const order = puts.map(({ url }) => /[0-9a-f]{64}/.exec(url)?.[0]);
  expect(order[0]).toBe(imatrix.sha256);
  expect(order.filter((digest, at) => digest !== order[at - 1])).toHaveLength(files.length);
});

test('staged files are invisible until a commit, which does not read them again', async () => {
  const { signal } = new AbortController();
  const other = fileOf('m-Q4_0.gguf', 5000);
  const head = await findHead();
  const ignore = (): void => undefined;
  const options = { onBytes: ignore, onSkipped: ignore, notify: ignore, signal };
  await openTarget().stage([large], options);
  expect(await findHead()).toBe(head);
  expect(await openTarget().findStored([large, other], signal)).toEqual(new Set([large.sha256]));
  const read = () => Promise.reject(new Error('the file is deleted'));
  const deleted = (file: SentFile): SentFile => ({ ...file, machine: 'the hub', read });
  await expect(publish([deleted(large), deleted(other)])).rejects.toThrow('the file is deleted');
  await publish([deleted(large), other]);
  expectPublished([large, other]);
});

test('a commit that names a file which the storage has lost changes nothing', async () => {
  const through: typeof fetch = (url, init) => {
    if (String(url).includes('/commit/')) hub.uploads.objects.clear();
    return send(url, init);
  };
  await expect(publish([fileOf('README.md', 10), large], { through })).rejects.toThrow('400');
  expect(hub.uploads.repositories.get(REPOSITORY)?.files.size).toBe(0);
});

test('the address of a small file is renewed after an outage that outlasts it', async () => {
  const files = [fileOf('m-imatrix.gguf', 5000)];
  onPut = () => {
    if (nowMs < 3_600_000) throw new TypeError('fetch failed');
  };
  await publish(files);
  expectPublished(files);
});

test('a file starts again if its stored addresses have expired', async () => {
  await interruptAfter([large], 10 * PART_BYTES);
  nowMs += 1000 * hub.habits.partSeconds;
  await publish([large]);
  expectPublished([large]);
  expect(notices).toEqual([expect.stringMatching(/again from its start.*Request has expired/)]);
});

test('a brief refusal of valid addresses loses no parts', async () => {
  const trouble = { kind: 'status', status: 403 } as const;
  hub.rule({ at: 'storage', path: '/lfs/', after: 12, times: 4, trouble });
  await publish([large]);
  expectPublished([large]);
  expect(hub.uploads.puts).toHaveLength(20);
});

test('a file that takes longer than its addresses last is not sent forever', async () => {
  hub.habits.partSeconds = 100;
  await expect(publish([large])).rejects.toThrow(/QD-2536.*m-Q8_0.gguf/);
});

test('only the user can read stored addresses, and a damaged record is ignored', async () => {
  await interruptAfter([large], 10 * PART_BYTES);
  const [folder = ''] = readdirSync(directory).map((id) => join(directory, id));
  const modes = [folder, join(folder, 'addresses')].map((path) => statSync(path).mode & 0o777);
  expect(modes).toEqual([0o700, 0o600]);
  writeFileSync(join(folder, 'addresses'), '{"format":1');
  await publish([large]);
  expectPublished([large]);
});

test('a storage that refuses everything is named, without its signed address', async () => {
  hub.rule({ at: 'storage', path: '', times: 999, trouble: { kind: 'status', status: 403 } });
  const publishing = publish([large]);
  await expect(publishing).rejects.toThrow(/QD-2509.*storage at 127.0.0.1:\d+ returned status 403/);
  await expect(publishing).rejects.not.toThrow(/secret/);
  expect(notices).toEqual([]);
});

test('a full account is reported with the size of the upload', async () => {
  const headers = { 'x-error-message': 'Private repository storage limit reached' };
  hub.rule({ at: 'hub', path: '/batch', trouble: { kind: 'status', status: 403, headers } });
  await expect(publish([large])).rejects.toThrow(
    /QD-2535.*limit reached; this upload takes 313 KiB/,
  );
});

test.each([
  ['ECONNRESET', 1, /QD-2530/],
  ['ECONNREFUSED', 2, /^done$/],
])('after %s, a commit is sent %i times', async (code, times, ending) => {
  let commits = 0;
  const through: typeof fetch = async (url, init) => {
    if (!String(url).includes('/commit/') || ++commits > 1) return send(url, init);
    throw new TypeError('fetch failed', { cause: Object.assign(new Error(), { code }) });
  };
  const publishing = publish([fileOf('README.md', 10)], { through });
  expect(await publishing.then(() => 'done', String)).toMatch(ending);
  expect(commits).toBe(times);
});

test("the requests are those of the hub's own library", async () => {
  const files = [fileOf('.gitattributes', 30), fileOf('README.md', 700), fileOf('a.gguf', 900)];
  const takeRequests = () =>
    ['preupload', 'commit'].map((route) => {
      const body = bodies.get(`${hub.url}/api/models/${REPOSITORY}/${route}/main`) ?? '';
      bodies.delete(`${hub.url}/api/models/${REPOSITORY}/${route}/main`);
      return body.split('\n').map((line) => JSON.parse(line));
    });
  await publish([...files, fileOf('old', 1)]);
  await publish(files, { deleted: ['old'] });
  const ours = takeRequests();
  await publish([fileOf('old', 1)]);
  const added = files.map(({ file, bytes }) => ({
    operation: 'addOrUpdate' as const,
    path: file,
    content: new Blob([contentOf(file, bytes)]),
  }));
  await commit({
    repo: REPOSITORY,
    parentCommit: await findHead(),
    title: 'Upload',
    operations: [...added, { operation: 'delete', path: 'old' }],
    hubUrl: hub.url,
    accessToken: TOKEN,
    fetch: send,
    useXet: false,
  });
  expect(ours).toEqual(takeRequests());
});

test('a connection is abandoned only when all are silent, and later after its last byte', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const readers: ReadableStreamDefaultReader[] = [];
  const through: typeof fetch = (_, init) => {
    if (init?.body instanceof Blob) readers.push(init.body.stream().getReader());
    return new Promise(() => undefined);
  };
  const uplink = new Uplink(openTransport(through), () => undefined);
  const failures: string[] = [];
  const { signal } = new AbortController();
  for (const end of [1 << 20, 8 << 20]) {
    const put = uplink.put({ url: hub.url, start: 0, end }, async () => undefined, signal);
    put.catch((error: Error) => failures.push(error.message));
  }
  for (let chunk = 0; chunk < 3; chunk++) {
    await vi.advanceTimersByTimeAsync(50_000);
    await readers[0]?.read();
  }
  expect(failures).toEqual([]);
  await vi.advanceTimersByTimeAsync(200_000);
  expect(failures).toEqual([expect.stringContaining('no data for 60 s')]);
  await vi.advanceTimersByTimeAsync(101_000);
  expect(failures[1]).toContain('no data for 300 s');
});
