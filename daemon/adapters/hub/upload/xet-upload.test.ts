/**
 * Goal: a new header reaches the hub without its tensors, and if Xet fails, the file arrives all the same.
 * Method: the loopback hub, with files of seeded bytes behind a small GGUF header; waits pass at once.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { downloadFile } from '@huggingface/hub';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { MIB, pattern } from '../../../../cluster-tests/support/hub/downloading.ts';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../../cluster-tests/support/hub/loopback-hub.ts';
import type { SentFile } from '../../../ports/index.ts';
import { bundledFetch } from '../connection/bundled-fetch.ts';
import { HubTarget } from '../hub-publish.ts';
import { HubTransport } from '../hub-transport.ts';
import { XetService } from './xet-service.ts';

const REPOSITORY = 'my-org/tiny-GGUF';
const NAME = 'm-Q8_0.gguf';
// The chunk with a change, and two more until the cuts are the old ones.
const EDIT_BYTES_MAX = 3 * 128 * 1024;
const VOCABULARY = Buffer.from(pattern(450_000, 9)).toString('base64');
const TENSORS = pattern(3 * MIB, 1);
const { signal } = new AbortController();

let hub: LoopbackHub;
let directory: string;
let notices: string[];
/** What has counted against the limits on bandwidth. */
let paced: { upload: number; download: number };
let waitedMs: number;
/** Called before each request; it may throw. */
let onRequest: (url: string) => void;

beforeEach(async () => {
  hub = await startHub();
  hub.habits.offersXet = true;
  directory = mkdtempSync(join(tmpdir(), 'quantd-xet-'));
  [notices, waitedMs, onRequest] = [[], 0, () => undefined];
  paced = { upload: 0, download: 0 };
  await openTarget().create(false);
  await publish([fileOf(NAME, headerOf('old'), TENSORS)]);
});
afterEach(async () => {
  await hub.close();
  rmSync(directory, { recursive: true });
});

const send: typeof fetch = async (url, init) => {
  onRequest(String(url));
  return await bundledFetch(url, init);
};

function openTransport(through = send): HubTransport {
  const count = (direction: keyof typeof paced) => async (bytes: number) => {
    paced[direction] += bytes;
  };
  return new HubTransport({
    url: new URL(hub.url),
    token: TOKEN,
    repository: REPOSITORY,
    send: through,
    bandwidth: { upload: count('upload'), download: count('download') },
    wait: async (milliseconds) => {
      waitedMs += milliseconds;
    },
  });
}

const openTarget = () => new HubTarget(openTransport(), directory, () => openTransport());

/** As in a real file, what differs between types follows the vocabulary. */
function headerOf(template: string): Buffer {
  const count = (value: number) => Buffer.from(BigUint64Array.of(BigInt(value)).buffer);
  const text = (value: string) => [count(value.length), Buffer.from(value)];
  const keys = Object.entries({ vocabulary: VOCABULARY, template }).flatMap(([key, value]) => [
    ...text(key),
    Buffer.of(8, 0, 0, 0),
    ...text(value),
  ]);
  const header = Buffer.concat([Buffer.from('GGUF\x03\0\0\0'), count(0), count(2), ...keys]);
  return Buffer.concat([header], 32 * Math.ceil(header.length / 32));
}

const digestOf = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex');

function fileOf(file: string, header: Uint8Array, tensors: Uint8Array): SentFile {
  const content = Buffer.concat([header, tensors]);
  const read: SentFile['read'] = async (at, into) => void content.copy(into, 0, at);
  return { file, bytes: content.length, sha256: digestOf(content), read };
}

function edited(template: string, file = NAME, tensors = TENSORS): SentFile {
  return { ...fileOf(file, headerOf(template), tensors), hasEarlierForm: true };
}

const countUploaded = () =>
  hub.uploads.puts.reduce((sum, bytes) => sum + bytes, hub.xet.uploadedBytes);

/**
 * Checks that the hub has the files, and that the progress has been true.
 * @returns the bytes that the storage has received
 */
async function publish(files: readonly SentFile[]): Promise<number> {
  const before = countUploaded();
  const total = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const shown = { sent: 0, skipped: 0, most: 0 };
  const count = (kind: 'sent' | 'skipped') => (bytes: number) => {
    shown[kind] += bytes;
    shown.most = Math.max(shown.most, shown.sent + shown.skipped);
  };
  await openTarget().send(files, {
    title: 'Upload',
    parent: (await openTarget().list(signal))?.commit ?? '',
    deleted: [],
    onBytes: count('sent'),
    onSkipped: count('skipped'),
    notify: (text) => notices.push(text),
    signal,
  });
  const received = hub.uploads.repositories.get(REPOSITORY)?.files;
  for (const { file, sha256 } of files)
    expect(digestOf(received?.get(file) ?? Buffer.of())).toBe(sha256);
  expect([shown.sent + shown.skipped, shown.most]).toEqual([total, total]);
  const uploaded = countUploaded() - before;
  const hasFailed = notices.some((text) => text.startsWith('Xet has failed'));
  expect(shown.sent).toBe(hasFailed ? total : uploaded);
  return uploaded;
}

test('local files that begin with the same chunk neither upload nor download tensors, edit after edit', async () => {
  const [other, otherTensors] = ['m-Q4_0.gguf', pattern(2 * MIB, 2)];
  await publish([fileOf(other, headerOf('old'), otherTensors)]);
  for (const template of ['a much longer template '.repeat(9), 'short', 'third']) {
    const files = [edited(template), edited(template, other, otherTensors)];
    expect(await publish(files)).toBeLessThan(2 * EDIT_BYTES_MAX);
  }
  expect(hub.served.get(NAME)).toBeLessThan(3 * (VOCABULARY.length + 1000));
  expect(hub.asked.filter(({ url }) => url.startsWith('/xorb/'))).toEqual([]);
  expect(notices).toEqual([]);
});

test("the hub's own reader gets an edited file back, although it uses chunks twice", async () => {
  const tensors = Buffer.concat([pattern(MIB / 2, 3), pattern(MIB / 2, 3), TENSORS]);
  await publish([fileOf(NAME, headerOf('old'), tensors)]);
  const file = edited('new', NAME, tensors);
  await publish([file]);
  const blob = await downloadFile({ repo: REPOSITORY, path: NAME, hubUrl: hub.url });
  expect(digestOf(Buffer.from((await blob?.arrayBuffer()) ?? new ArrayBuffer()))).toBe(file.sha256);
});

test('the limits on bandwidth count what crosses the network, and not what is read from the disk', async () => {
  expect(paced.upload).toBeGreaterThan(countUploaded());
  paced = { upload: 0, download: 0 };
  const uploaded = await publish([edited('new')]);
  for (const beyond of [paced.upload - uploaded, paced.download - (hub.served.get(NAME) ?? 0)]) {
    expect(beyond).toBeGreaterThan(0);
    expect(beyond).toBeLessThan(20_000);
  }
});

describe('a file that is only on the hub', () => {
  async function onHub(template: string): Promise<SentFile> {
    const earlier = (await openTarget().list(signal))?.open(NAME);
    const [file, newHeader] = [edited(template), headerOf(template)];
    const read: SentFile['read'] = async (at, into) => {
      const start = newHeader.subarray(at, at + into.length);
      into.set(start);
      const offset = at + start.length + (earlier?.bytes ?? 0) - file.bytes;
      await earlier?.read(offset, into.subarray(start.length));
    };
    return { ...file, machine: 'the hub', newHeader, read };
  }

  test('uploads no tensors, and downloads them within the limit', async () => {
    expect(await publish([await onHub('new')])).toBeLessThan(EDIT_BYTES_MAX);
    expect(hub.served.get(NAME)).toBeGreaterThan(TENSORS.length);
    expect(paced.download).toBeGreaterThan(hub.served.get(NAME) ?? 0);
  });

  test("is not sent if it lacks the lockfile's digest", async () => {
    const before = countUploaded();
    const file = { ...(await onHub('new')), sha256: '1'.repeat(64) };
    await expect(publish([file])).rejects.toThrow('QD-2523');
    expect([countUploaded(), notices]).toEqual([before, []]);
  });
});

test('a token that expires during the upload is renewed', async () => {
  onRequest = (url) => {
    if (url.includes('/xorbs/')) hub.xet.token = 'second';
    if (url.endsWith('/shards')) hub.xet.token = 'third';
  };
  expect(await publish([edited('new')])).toBeLessThan(EDIT_BYTES_MAX);
  expect(hub.asked.filter(({ status }) => status === 401)).toHaveLength(2);
  expect(notices).toEqual([]);
});

test('an outage of the whole line is waited out, and does not count against Xet', async () => {
  let hasBegun = false;
  onRequest = (url) => {
    hasBegun ||= url.includes('/xorbs/');
    if (hasBegun && waitedMs < 1_800_000) throw new TypeError('fetch failed');
  };
  expect(await publish([edited('new')])).toBeLessThan(EDIT_BYTES_MAX);
  expect(notices.at(-1)).toBe('the hub is back; the upload continues');
});

describe('LFS takes over', () => {
  async function expectWhole(file: SentFile, why: string): Promise<void> {
    await publish([file]);
    expect(notices.filter((text) => text.includes('LFS'))).toEqual([
      expect.stringMatching(`^Xet has failed for ${NAME} \\(.*${why}.*so all its 3.58 MiB go`),
    ]);
    expect(waitedMs).toBeLessThan(120_000);
  }

  test.each([
    ['hub', '/xet-token', 404],
    ['storage', '/file-chunk-hashes/', 501],
    ['storage', '/xorbs/', 503],
    ['storage', '/shards', 400],
  ] as const)('if the %s answers %s with %i', async (at, path, status) => {
    hub.rule({ at, path, times: 999, trouble: { kind: 'status', status } });
    await expectWhole(edited('new'), `status ${status}`);
  });

  test('if a firewall blocks the Xet service', async () => {
    onRequest = (url) => {
      if (/\/v[12]\//.test(url)) throw new TypeError('fetch failed');
    };
    await expectWhole(edited('new'), 'fetch failed');
  });

  test('if the hub has other tensors under that name, to which no header may be joined', async () => {
    const last = TENSORS.length - 1;
    await expectWhole(
      edited('new', NAME, TENSORS.with(last, (TENSORS[last] ?? 0) ^ 1)),
      'other tensors',
    );
    expect(hub.xet.uploadedBytes).toBe(0);
  });

  test('but not if the file cannot be read', async () => {
    const file = edited('new');
    const read: SentFile['read'] = (at, into) =>
      at > 3 * MIB ? Promise.reject(new Error('a bad sector')) : file.read(at, into);
    await expect(publish([{ ...file, read }])).rejects.toThrow('a bad sector');
    expect(notices).toEqual([]);
  });
});

test('the storage may check a shard in silence for half an hour, and the user is told', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const through = vi.fn<typeof fetch>(
    () => new Promise((resolve) => setTimeout(resolve, 1_800_000, new Response('{}'))),
  );
  const notify = (text: string) => notices.push(text);
  const service = new XetService('', { transport: openTransport(through), notify, signal });
  const request = { method: 'POST', body: new Uint8Array(1000), file: NAME };
  const asking = service.ask(`${hub.url}/v1/shards`, request, 'Bearer any');
  await vi.advanceTimersByTimeAsync(1_800_001);
  expect(through).toHaveBeenCalledOnce();
  expect((await asking).ok).toBe(true);
  expect(notices).toEqual([expect.stringContaining(`still checking ${NAME}`)]);
});
