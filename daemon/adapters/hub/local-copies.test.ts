/**
 * Goal: what is on this machine is not downloaded again, at whatever commit, and serves when the hub does not.
 * Method: one data directory beside the loopback hub; what the hub has served tells what was downloaded.
 */

import { createHash } from 'node:crypto';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { hashPieces } from '../../../cluster-tests/support/hub/hash-pieces.ts';
import { type LoopbackHub, startHub } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import type { Notice } from '../../../proto/events/notices.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Source } from '../../ports/index.ts';
import { openHub } from './open-hub.ts';

const MIB = 1 << 20;
const [FIRST, SECOND] = ['model-00001-of-00002.safetensors', 'model-00002-of-00002.safetensors'];
const contents = {
  'config.json': Buffer.from('{}'),
  'README.md': Buffer.from('A card.'),
  [FIRST]: Buffer.alloc(MIB + 9, 'first'),
  [SECOND]: Buffer.alloc(1000, 'second'),
};
const repository = memoryRepository(contents);
const { signal } = new AbortController();

let directory: string;
let hub: LoopbackHub;
let current: Record<string, Buffer>;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-copies-'));
  hub = await startHub(repository);
  current = contents;
});
afterEach(async () => {
  await hub.close();
  rmSync(directory, { recursive: true });
});

const stores = (...names: string[]): string => join(directory, 'hub/test-org--tiny', ...names);

function push(changes: Record<string, Buffer>): void {
  current = { ...contents, ...changes };
  hub.serve(memoryRepository(current));
}

interface Options extends HubAccess {
  readonly name?: string;
  readonly keep?: boolean;
  readonly dryRun?: boolean;
}

async function withSource<Result>(
  { name = repository.name, keep = false, dryRun, ...access }: Options,
  work: (source: Source) => Promise<Result>,
): Promise<Result> {
  const source = await openHub(`hf:${name}`, {
    directory: join(directory, 'hub'),
    access: { url: hub.url, cache: join(directory, 'cache'), ...access },
    hashPieces,
    hashFile: async (path) => createHash('sha256').update(readFileSync(path)).digest(),
    keep,
    dryRun,
  });
  return await work(source).finally(() => source.close());
}

/** Downloads all files, and compares them with the repository's. @returns the notices */
function download(options: Options = {}, prefix = ''): Promise<readonly Notice[] | undefined> {
  return withSource(options, async (source) => {
    await source.remote?.fetch([FIRST, SECOND], () => undefined, signal);
    for (const { file, bytes } of await source.list()) {
      const into = Buffer.alloc(bytes);
      await source.read(file, 0, into);
      expect(into.equals(current[prefix + file] ?? Buffer.of()), file).toBe(true);
    }
    return source.remote?.notices;
  });
}

const missingBytes = (options: Options = {}) =>
  withSource(options, async ({ remote }) => remote?.missingBytes([FIRST]));

describe('a new commit', () => {
  test.each([
    ['kept', true, 2],
    ['cached', false, 1],
  ])('uses the weights of a %s source if only the card has changed', async (_, keep, count) => {
    await download({ keep });
    push({ 'README.md': Buffer.from('B card.') });
    expect(await missingBytes({ dryRun: true })).toBe(0);
    expect(await download()).toEqual([]);
    expect(hub.served.get(FIRST)).toBe(MIB + 9);
    expect(readdirSync(stores())).toHaveLength(count);
  });

  test('downloads only the shard that has changed, and says why', async () => {
    await download();
    push({ [SECOND]: Buffer.alloc(1000, 'other') });
    expect(await download()).toEqual([expect.stringContaining(`${SECOND} has changed since`)]);
    expect([hub.served.get(FIRST), hub.served.get(SECOND)]).toEqual([MIB + 9, 2000]);
  });

  test.each([true, false])('continues an interrupted download (kept: %s)', async (keep) => {
    await withSource({ keep }, (source) => source.read(FIRST, 0, new Uint8Array(8)));
    push({ 'README.md': Buffer.from('B card.') });
    expect(await missingBytes()).toBe(9);
    await download();
  });

  test('continues a stream, with its record', async () => {
    const segment = { file: FIRST, offset: 100, bytes: 5000 };
    await withSource({}, async ({ partial }) => {
      await partial?.fetchSegments([segment], signal);
      await partial?.writeRecord(Buffer.from('record'));
    });
    push({ 'README.md': Buffer.from('B card.') });
    await withSource({}, async ({ partial }) => {
      expect(await partial?.listSegments()).toMatchObject([segment]);
      expect(String(await partial?.readRecord())).toBe('record');
    });
  });

  test('refuses a damaged earlier file once, and then downloads it', async () => {
    await download({ keep: true });
    writeFileSync(stores(repository.commit, 'files', SECOND), Buffer.alloc(1000));
    writeFileSync(stores(repository.commit, 'files/config.json'), '[]');
    push({ 'README.md': Buffer.from('B card.') });
    await expect(download()).rejects.toThrow(/QD-2514.*00002-of/);
    await download();
  });
});

describe('a hub that is of no use', () => {
  function answerAll(status: number, headers: Record<string, string>): void {
    hub.rule({ at: 'hub', path: '', times: 999, trouble: { kind: 'status', status, headers } });
  }

  function writeSnapshot(commit: string, files: readonly string[]): void {
    const top = join(directory, 'cache/models--test-org--tiny');
    const texts = files.map(
      (file) => [`snapshots/${commit}/${file}`, current[file] ?? ''] as const,
    );
    for (const [path, text] of [...texts, ['refs/main', commit] as const]) {
      mkdirSync(dirname(join(top, path)), { recursive: true });
      writeFileSync(join(top, path), text);
    }
  }

  test("offline or busy, quantd's own copy is used, and its commit is named", async () => {
    await download({ keep: true });
    const notices = [expect.stringContaining(repository.commit)];
    expect(await download({ offline: true })).toEqual(notices);
    answerAll(429, { 'retry-after': '0' });
    expect(await download()).toEqual(notices);
    expect(await download({ name: `${repository.name}@${repository.commit}` })).toEqual(notices);
    await expect(download({ name: `${repository.name}@v2` })).rejects.toThrow('QD-2508');
  });

  describe('after main has moved', () => {
    const older = `${repository.name}@${repository.commit}`;
    const commitOffline = (name = repository.name) =>
      withSource({ name, offline: true }, async ({ remote }) => remote?.commit);
    function moveMain(): string {
      push({ [SECOND]: Buffer.alloc(1000, 'other') });
      return memoryRepository(current).commit;
    }

    test('the newer commit is used, even if the older one was used last', async () => {
      await download({ keep: true });
      const newer = moveMain();
      await download();
      hub.serve(repository);
      await missingBytes({ name: older, dryRun: true });
      expect([await commitOffline(), await commitOffline(older)]).toEqual([
        newer,
        repository.commit,
      ]);
    });

    test('the older commit is only suggested if the newer one is not here', async () => {
      await download({ keep: true });
      const newer = moveMain();
      await missingBytes({ dryRun: true });
      rmSync(stores(newer), { recursive: true, force: true });
      const hint = expect.stringContaining(older);
      await expect(commitOffline()).rejects.toMatchObject({ detail: { hint } });
    });

    test('the cache of hf download counts only if it has asked later than quantd', async () => {
      const ref = join(directory, 'cache/models--test-org--tiny/refs/main');
      writeSnapshot(repository.commit, Object.keys(contents));
      const newer = moveMain();
      await download();
      expect(await commitOffline()).toBe(newer);
      utimesSync(ref, new Date(), new Date(Date.now() + 1000));
      expect(await commitOffline()).toBe(repository.commit);
    });

    test('of two listings in format 1 that claim main, the later download wins', async () => {
      await download({ keep: true });
      const newer = moveMain();
      await download();
      for (const commit of [newer, repository.commit]) {
        const path = stores(commit, 'listing.json');
        const { files } = JSON.parse(readFileSync(path, 'utf8'));
        writeFileSync(path, JSON.stringify({ format: 1, revisions: ['main'], files }));
      }
      expect(await commitOffline()).toBe(newer);
    });
  });

  test("an incomplete copy is not used, nor is any for another machine's run", async () => {
    await withSource({}, async ({ remote }) => remote?.fetch([FIRST], () => undefined, signal));
    await expect(missingBytes({ offline: true })).rejects.toThrow('QD-2526');
    await download();
    answerAll(503, { 'retry-after': '0' });
    await expect(missingBytes({ cache: undefined })).rejects.toThrow('QD-2508');
  });

  test('offline, a file that the copy lacks is named', async () => {
    await withSource({ keep: true }, async ({ remote }) =>
      remote?.fetch([FIRST, SECOND], () => undefined, signal),
    );
    await expect(download({ offline: true })).rejects.toThrow(
      /QD-2526.*(README.md|config.json) has not been downloaded/,
    );
  });

  test('busy, the cache of hf download is used', async () => {
    writeSnapshot(repository.commit, Object.keys(contents));
    answerAll(503, { 'retry-after': '0' });
    expect((await download())?.[0]).toContain(repository.commit);
  });

  test.each([
    [403, {}, 'QD-2524'],
    [401, { 'x-error-code': 'GatedRepo' }, 'QD-2504'],
    [404, { 'x-error-code': 'RepoNotFound' }, 'QD-2502'],
  ])(
    'status %i stays a refusal, whose hint names a copy that works',
    async (status, headers, code) => {
      writeSnapshot(repository.commit, Object.keys(contents));
      answerAll(status, headers);
      const name = `${repository.name}@${repository.commit}`;
      const hint = expect.stringContaining(`HF_HUB_OFFLINE=1, and give ${name}`);
      await expect(download()).rejects.toMatchObject({ kind: { code }, detail: { hint } });
      await download({ name, offline: true });
    },
  );

  test('if main has only a config, the complete snapshot is named', async () => {
    writeSnapshot(repository.commit, Object.keys(contents));
    writeSnapshot('f'.repeat(40), ['config.json']);
    const hint = expect.stringContaining(`${repository.name}@${repository.commit}`);
    await expect(download({ offline: true })).rejects.toMatchObject({ detail: { hint } });
  });
});

describe('a checkpoint in a folder', () => {
  const name = `${repository.name}/step-5`;
  beforeEach(() => {
    const inner = Object.entries(contents).map(([file, bytes]) => [
      `step-5/${file}`,
      bytes.toReversed(),
    ]);
    push(Object.fromEntries(inner));
  });

  test('is kept apart from the one at the top, also offline', async () => {
    for (const offline of [false, true]) {
      await download({ offline });
      await download({ name, offline }, 'step-5/');
    }
    await expect(download({ name: `${name}0` })).rejects.toThrow(/QD-2515.*step-50/);
  });

  test('is found on a mirror that lists no files', async () => {
    hub.rule({ at: 'hub', path: '/api/', times: 99, trouble: { kind: 'status', status: 400 } });
    const files = await withSource({ name }, (source) => source.list());
    expect(files.map(({ file }) => file)).toEqual(['README.md', 'config.json']);
  });
});
