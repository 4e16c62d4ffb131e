/**
 * Goal: a repository has what the folder has, byte for byte, and no more; nothing is sent unasked,
 * twice, or of a folder that is not as it should be.
 * Method: the role with its adapters, against the loopback hub of the tests.
 */

import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../cluster-tests/support/hub/loopback-hub.ts';
import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { openReleaseFolder } from '../../adapters/disk/release-folder.ts';
import { openPublishTarget } from '../../adapters/hub/hub-publish.ts';
import { type Addon, loadKernels } from '../../adapters/native/kernels.ts';
import { parseYaml } from '../../adapters/text/yaml.ts';
import { layoutGguf } from '../../core/gguf/layout.ts';
import { publish } from './publish.ts';

const REPOSITORY = 'my-org/tiny-GGUF';
const CARD = `---
base_model: google/gemma-4-26B-A4B-it
license: apache-2.0
pipeline_tag: text-generation
tags: [gguf]
---
# tiny-GGUF
`;

let kernels: Addon;
let folder: string;
let hub: LoopbackHub;

beforeAll(() => {
  kernels = loadKernels({ addonPath, threads: 1 });
});
afterAll(() => kernels.close());
beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'quantd-publish-'));
  hub = await startHub();
});
afterEach(async () => {
  await hub.close();
  rmSync(folder, { recursive: true });
});

const big = Buffer.alloc(2_500_000, 'parts of a mebibyte ');
const files: Record<string, Buffer> = {
  '.gitattributes': Buffer.from('*.gguf filter=lfs diff=lfs merge=lfs -text\n'),
  'README.md': Buffer.from(CARD),
  'calibration/text.txt': Buffer.from('text'),
  empty: Buffer.alloc(0),
  'quantd.lock.json': Buffer.from('{}'),
  'tiny-Q4_K_M.gguf': Buffer.alloc(100_000, 'small'),
  'tiny-Q8_0.gguf': big,
};

function sumsOf(contents: Readonly<Record<string, Buffer>>): string {
  const lines = Object.entries(contents).map(([file, content]) => {
    return `${createHash('sha256').update(content).digest('hex')}  ${file}\n`;
  });
  return lines.sort().join('');
}

function put(extra: Readonly<Record<string, Buffer | string>> = {}): void {
  const all = { ...files, SHA256SUMS: sumsOf(files), '.quantd/journal': 'own', ...extra };
  for (const [file, content] of Object.entries(all)) {
    const path = join(folder, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
}

type ReleaseOptions = Partial<Omit<PublishRequest, 'kind' | 'folder'>>;

async function run(options: ReleaseOptions = {}): Promise<RunEvent[]> {
  const events: RunEvent[] = [];
  const ports = {
    openRelease: (path: string) => openReleaseFolder(path, kernels),
    openPublishTarget: (repository: string, access: HubAccess) =>
      openPublishTarget(repository, access, join(folder, '.uploads')),
    sha256,
    // As the daemon has it: the package is read when it is needed.
    parseYaml: async (text: string) => parseYaml(text),
    clock: { now: () => 0, after: () => () => undefined },
    network: () => undefined,
  };
  const request = {
    ...({
      kind: 'publish',
      folder,
      repository: REPOSITORY,
      confirmed: true,
      dryRun: false,
    } as const),
    ...{ private: false, hub: { url: hub.url, token: TOKEN }, shareCalibration: true },
    ...options,
  };
  const report = (event: RunEvent): void => void events.push(event);
  await publish(request, ports, report, new AbortController().signal);
  return events;
}

async function faultOf(options: ReleaseOptions = {}): Promise<string> {
  try {
    await run(options);
  } catch (error) {
    if (error instanceof FaultError) return error.message;
    throw error;
  }
  return 'no fault';
}

type EventOf<T extends RunEvent['type']> = Extract<RunEvent, { type: T }>;
function only<T extends RunEvent['type']>(events: RunEvent[], type: T): EventOf<T> {
  const found = events.filter((event): event is EventOf<T> => event.type === type);
  expect(found).toHaveLength(1);
  return found[0] as EventOf<T>;
}

const received = (): Record<string, Buffer> =>
  Object.fromEntries(
    [...(hub.uploads.repositories.get(REPOSITORY)?.files ?? [])].map(([file, content]) => [
      file,
      Buffer.from(content),
    ]),
  );
const writes = (): string[] =>
  hub.asked.filter(({ method }) => method !== 'GET').map(({ method, url }) => `${method} ${url}`);

test('publishes the files of the folder, and uploads nothing when repeated', async () => {
  put();
  const events = await run();
  const { SHA256SUMS, ...rest } = received();
  expect(SHA256SUMS?.toString()).toBe(sumsOf(files));
  // Bytes that have the same sums; comparing megabytes one by one would take a while.
  expect(sumsOf(rest)).toBe(sumsOf(files));
  expect(only(events, 'published')).toMatchObject({ files: 8, repository: REPOSITORY });
  // One object in one piece, the other in three.
  expect(hub.uploads.puts.toSorted()).toEqual([100_000, 1 << 20, 1 << 20, 2_500_000 - (1 << 21)]);
  expect(hub.asked.filter(({ at }) => at === 'storage')).not.toHaveLength(0);
  for (const { at, authorization } of hub.asked) {
    expect(authorization).toBe(at === 'hub' ? `Bearer ${TOKEN}` : undefined);
  }
  const before = writes();
  const again = await run();
  expect(only(again, 'published')).toMatchObject({ files: 0, bytes: 0 });
  expect(only(again, 'publish').files.every(({ state }) => state === 'same')).toBe(true);
  expect(writes()).toEqual(before);
});

test('only what has changed is sent', async () => {
  put();
  await run();
  put({ 'README.md': `${CARD}more`, SHA256SUMS: '' });
  rmSync(join(folder, 'SHA256SUMS'));
  const events = await run();
  const states = new Map(only(events, 'publish').files.map(({ file, state }) => [file, state]));
  expect([...states].filter(([, state]) => state !== 'same')).toEqual([['README.md', 'changed']]);
  expect(received()['README.md']?.toString()).toBe(`${CARD}more`);
  expect(hub.uploads.puts).toHaveLength(4);
});

test('a dry run lists the files and their destination, and uploads nothing', async () => {
  put();
  const plan = only(await run({ confirmed: false, dryRun: true, private: true }), 'publish');
  expect(plan).toMatchObject({ exists: false, private: true, card: [] });
  expect(plan.files.filter(({ isLarge }) => isLarge).map(({ file }) => file)).toEqual([
    'tiny-Q4_K_M.gguf',
    'tiny-Q8_0.gguf',
  ]);
  expect(plan.files.map(({ file }) => file)).not.toContain('.quantd/journal');
  expect(await faultOf({ confirmed: false })).toMatch(/QD-6301/);
  expect(writes()).toEqual([]);
  for (const away of [{ url: 'http://127.0.0.1:1' }, { url: hub.url, offline: true }]) {
    const listed = await run({ confirmed: false, dryRun: true, hub: away });
    expect(only(listed, 'publish').exists).toBe(undefined);
  }
}, 120_000);

test("a possibly private text is uploaded only with the user's consent", async () => {
  put();
  expect(await faultOf({ shareCalibration: undefined })).toMatch(/QD-6309.*calibration\/text.txt/);
  expect(writes()).toEqual([]);
  await run();
  expect(received()['calibration/text.txt']?.toString()).toBe('text');
  // Without a lockfile, by the header of a GGUF; the repository keeps what it has.
  for (const file of ['calibration/text.txt', 'quantd.lock.json', 'SHA256SUMS']) {
    rmSync(join(folder, file));
  }
  const events = await run({ shareCalibration: undefined });
  expect(only(events, 'publish').stale?.files).toContain('calibration/text.txt');
  const value = { type: 'string', value: 'chats.txt' } as const;
  const { header } = layoutGguf({
    metadata: [
      { key: 'general.architecture', value: { type: 'string', value: 'llama' } },
      { key: 'quantize.imatrix.dataset', value },
    ],
    tensors: [{ name: 'a', shape: [1], type: 'F32' }],
  });
  writeFileSync(join(folder, 'tiny-Q4_K_M.gguf'), Buffer.concat([header, Buffer.alloc(32)]));
  const named = await faultOf({ shareCalibration: undefined });
  expect(named).toMatch(/QD-6309.*tiny-Q4_K_M.gguf/);
});

test('files that the storage has already are not sent again', async () => {
  put();
  hub.rule({ at: 'hub', path: '/commit/', trouble: { kind: 'status', status: 400 } });
  expect(await faultOf()).toMatch(/QD-2509.*400/);
  expect(received()).toEqual({});
  const puts = hub.uploads.puts.length;
  await run();
  expect(Object.keys(received())).toHaveLength(8);
  expect(hub.uploads.puts).toHaveLength(puts);
});

test('publishes a private repository despite a briefly busy storage server', async () => {
  put();
  hub.rule({ at: 'storage', path: '/lfs/', times: 2, trouble: { kind: 'status', status: 503 } });
  const events = await run({ private: true });
  expect(received()['tiny-Q8_0.gguf']?.equals(big)).toBe(true);
  expect(hub.uploads.repositories.get(REPOSITORY)?.private).toBe(true);
  const sent = events.filter(
    (event): event is EventOf<'progress'> => event.type === 'progress' && event.stage === 'publish',
  );
  const { bytes } = only(events, 'published');
  // Each byte counts once, whatever was sent again.
  expect(Math.max(...sent.map(({ bytesDone }) => bytesDone))).toBeLessThanOrEqual(bytes);
  expect(sent).not.toHaveLength(0);
});

test("checks the repository's file list against the uploaded files", async () => {
  put();
  hub.rule({ at: 'hub', path: '/tree/', trouble: { kind: 'text', text: '[]' } });
  expect(await faultOf()).toMatch(/QD-6308.*it is missing/);
});

test('refuses invalid release folders before uploading anything', async () => {
  expect(await faultOf()).toMatch(/QD-6304/);
  put({ 'README.md': '# no head\n', SHA256SUMS: '' });
  rmSync(join(folder, 'SHA256SUMS'));
  expect(await faultOf()).toMatch(/QD-6303.*no front matter/);
  put({ 'README.md': '---\na: [\n---\n', SHA256SUMS: '' });
  rmSync(join(folder, 'SHA256SUMS'));
  expect(await faultOf()).toMatch(/QD-6303.*not valid YAML/);
  put({ 'README.md': CARD.replace('apache-2.0', 'Apache 2.0'), SHA256SUMS: '' });
  rmSync(join(folder, 'SHA256SUMS'));
  expect(await faultOf()).toMatch(/QD-6303.*license must be the name of a licence/);
  put({ 'calibration/text.txt': 'changed' });
  expect(await faultOf()).toMatch(/QD-6306.*calibration\/text.txt/);
  put({ SHA256SUMS: Buffer.alloc((16 << 20) + 1) });
  expect(await faultOf()).toMatch(/QD-6518.*16777217 bytes/);
  put({ 'x.gguf.part': 'half' });
  expect(await faultOf()).toMatch(/QD-6302.*x.gguf.part/);
  rmSync(join(folder, 'x.gguf.part'));
  symlinkSync('/etc/hostname', join(folder, 'hostname'));
  expect(await faultOf()).toMatch(/QD-6305.*points outside/);
  expect(writes()).toEqual([]);
});

test('publishes nothing without write permission or to an invalid repository name', async () => {
  put();
  expect(await faultOf({ hub: { url: hub.url } })).toMatch(/QD-6307/);
  expect(await faultOf({ hub: { url: hub.url, token: 'hf_other' } })).toMatch(/QD-2506/);
  expect(await faultOf({ repository: 'a/b@main' })).toMatch(/QD-2501/);
  expect(received()).toEqual({});
});
