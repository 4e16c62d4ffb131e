/**
 * Goal: a repository gets the release, byte for byte, and no more; nothing is sent unasked, twice, or of a folder
 * that is not as it should be; nothing becomes public by accident, and nobody else's file is lost.
 * Method: the role with its adapters, against the loopback hub of the tests.
 */

import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import {
  type LoopbackHub,
  startHub,
  TOKEN,
} from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { makeSmallRelease } from '../../../cluster-tests/support/small-release.ts';
import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { openFolderFiles } from '../../adapters/disk/folder-files.ts';
import { openReleaseFolder } from '../../adapters/disk/release-folder.ts';
import { openPublishTarget } from '../../adapters/hub/hub-publish.ts';
import { type Addon, loadKernels } from '../../adapters/native/kernels.ts';
import { findPictures } from '../../adapters/text/card-pictures.ts';
import { parseYaml } from '../../adapters/text/yaml.ts';
import { layoutGguf } from '../../core/gguf/layout.ts';
import { joinCard, sectionDigest, splitCard } from '../../core/release/card/card-text.ts';
import { encodeLock } from '../../core/release/lock.ts';
import { publish } from './publish.ts';

const REPOSITORY = 'my-org/tiny-GGUF';
const SECTION = 'The table of files.';
const CARD = joinCard({
  ...splitCard(`---
base_model: google/gemma-4-26B-A4B-it
license: apache-2.0
pipeline_tag: text-generation
tags: [gguf]
---
# tiny-GGUF
`),
  section: SECTION,
});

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
  'calibration/text.txt': Buffer.from('text'),
  empty: Buffer.alloc(0),
  'tiny-Q4_K_M.gguf': Buffer.alloc(100_000, 'small'),
  'tiny-Q8_0.gguf': big,
};

function sumsOf(contents: Readonly<Record<string, Buffer>>): string {
  const lines = Object.entries(contents).map(([file, content]) => {
    return `${createHash('sha256').update(content).digest('hex')}  ${file}\n`;
  });
  return lines.sort().join('');
}

/** The files, with a card and the documents of a release. */
function releaseOf(
  contents: Readonly<Record<string, Buffer>>,
  inputs: Partial<PureLock> = {},
): Record<string, Buffer> {
  const {
    lock: { imatrix, ...lock },
    run,
  } = makeSmallRelease().lock;
  const listed = Object.entries(contents).map(([file, content]) => {
    return {
      file,
      bytes: content.length,
      sha256: createHash('sha256').update(content).digest('hex'),
    };
  });
  const outputs = listed
    .filter(({ file }) => file.endsWith('.gguf'))
    .map((each) => ({
      ...each,
      ftype: 'Q8_0',
      bitsPerWeight: 8.5,
      header: each.sha256,
      tensors: [],
    }));
  const others = listed.filter(({ file }) => !file.endsWith('.gguf'));
  const card = sectionDigest(SECTION, sha256);
  const text = encodeLock({
    lock: { ...lock, ...inputs, outputs, files: others, card },
    run: { ...run, files: [] },
  });
  return {
    ...contents,
    'README.md': Buffer.from(CARD),
    SHA256SUMS: Buffer.from(sumsOf(contents)),
    'quantd.lock.json': Buffer.from(text),
    'quantd.lock.json.sig': Buffer.from('{}'),
  };
}

function put(
  extra: Readonly<Record<string, Buffer | string>> = {},
  release = releaseOf(files),
): void {
  for (const [file, content] of Object.entries({
    ...release,
    '.quantd/journal': 'own',
    ...extra,
  })) {
    const path = join(folder, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
}

/** A commit that somebody else makes. It creates the repository if necessary. */
function commitByOthers(
  contents: Readonly<Record<string, Buffer | string>>,
  isPrivate = true,
): void {
  const made = hub.uploads.repositories.get(REPOSITORY) ?? { private: isPrivate, files: new Map() };
  for (const [file, content] of Object.entries(contents))
    made.files.set(file, Buffer.from(content));
  hub.uploads.repositories.set(REPOSITORY, made);
  const access = made.private ? 'private' : 'open';
  hub.serve(memoryRepository(Object.fromEntries(made.files), { name: REPOSITORY, access }));
}

type ReleaseOptions = Partial<Omit<PublishRequest, 'kind' | 'folder'>>;

async function run(
  options: ReleaseOptions = {},
  onEvent = (_: RunEvent): void => undefined,
): Promise<RunEvent[]> {
  const events: RunEvent[] = [];
  const ports = {
    openRelease: (path: string) => openReleaseFolder(path, kernels),
    openPublishTarget: (repository: string, access: HubAccess) =>
      openPublishTarget(repository, access, join(folder, '.quantd/uploads')),
    sha256,
    openFolder: openFolderFiles,
    openOutputs: () => expect.unreachable(),
    findPictures: async (card: string, repository: string) => findPictures(card, repository),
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
    private: false,
    hub: { url: hub.url, token: TOKEN },
    shareCalibration: true,
    ...options,
  };
  const report = (event: RunEvent): void => {
    events.push(event);
    onEvent(event);
  };
  await publish(request, ports, report, new AbortController().signal);
  return events;
}

async function faultOf(...asked: Parameters<typeof run>): Promise<string> {
  try {
    await run(...asked);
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
  hub.asked
    .filter(({ method }) => /^(POST|PUT)$/.test(method))
    .filter(({ url }) => !url.includes('validate-yaml'))
    .map(({ method, url }) => `${method} ${url}`);

test('publishes the files of the folder, and uploads nothing when repeated', async () => {
  put();
  const events = await run();
  const { [PUBLISHED_FILE]: record, ...rest } = received();
  // Bytes that have the same sums; comparing megabytes one by one would take a while.
  expect(sumsOf(rest)).toBe(sumsOf(releaseOf(files)));
  expect(only(events, 'published')).toMatchObject({ files: 10, repository: REPOSITORY });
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
  put({ 'README.md': `${CARD}\nmore\n` });
  const events = await run();
  const states = new Map(only(events, 'publish').files.map(({ file, state }) => [file, state]));
  expect([...states].filter(([, state]) => state !== 'same')).toEqual([
    [PUBLISHED_FILE, 'changed'],
    ['README.md', 'changed'],
  ]);
  expect(received()['README.md']?.toString()).toBe(`${CARD}\nmore\n`);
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
  const add = ['tiny-Q4_K_M.gguf'];
  const events = await run({ shareCalibration: undefined, add });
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
  const named = await faultOf({ shareCalibration: undefined, add });
  expect(named).toMatch(/QD-6309.*tiny-Q4_K_M.gguf/);
});

test('files that the storage has already are not sent again', async () => {
  put();
  hub.rule({ at: 'hub', path: '/commit/', trouble: { kind: 'status', status: 400 } });
  expect(await faultOf()).toMatch(/QD-2509.*400/);
  expect(received()).toEqual({});
  const puts = hub.uploads.puts.length;
  await run();
  expect(Object.keys(received())).toHaveLength(10);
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
  hub.rule({ at: 'hub', path: '/tree/', after: 1, trouble: { kind: 'text', text: '[]' } });
  expect(await faultOf()).toMatch(/QD-6308.*it is missing/);
});

test('refuses invalid release folders before uploading anything', async () => {
  expect(await faultOf()).toMatch(/QD-6304/);
  const withHead = (head: string) => ({ 'README.md': joinCard({ ...splitCard(CARD), head }) });
  put(withHead(''));
  expect(await faultOf()).toMatch(/QD-6303.*no front matter/);
  put(withHead('a: ['));
  expect(await faultOf()).toMatch(/QD-6303.*not valid YAML/);
  put(withHead('license: Apache 2.0'));
  expect(await faultOf()).toMatch(/QD-6303.*license must be the name of a licence/);
  put({ SHA256SUMS: sumsOf({ ...files, 'chats.jsonl': Buffer.of() }) });
  expect(await faultOf()).toMatch(/QD-6306.*chats.jsonl/);
  rmSync(join(folder, 'quantd.lock.json.sig'));
  expect(await faultOf()).toMatch(/QD-6306.*json.sig.*missing/);
  put({ 'calibration/text.txt': 'changed' });
  expect(await faultOf()).toMatch(/QD-6306.*calibration\/text.txt/);
  put({ SHA256SUMS: Buffer.alloc((16 << 20) + 1) });
  expect(await faultOf()).toMatch(/QD-6518.*16777217 bytes/);
  put({ 'x.gguf.part': 'half' });
  expect(await faultOf()).toMatch(/QD-6302.*x.gguf.part/);
  rmSync(join(folder, 'x.gguf.part'));
  rmSync(join(folder, 'empty'));
  symlinkSync(process.execPath, join(folder, 'empty'));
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

describe('other files of the folder', () => {
  const others = {
    'chats.jsonl': 'x',
    '.env': 'x',
    'calibration/raw.txt': 'x',
    'private.gguf': 'x',
    'photo.png': 'x',
  };

  test('are listed, and stay here', async () => {
    put(others);
    symlinkSync(process.execPath, join(folder, 'link'));
    const plan = only(await run(), 'publish');
    expect(plan.leftOut).toEqual([...Object.keys(others), 'link'].sort());
    expect(Object.keys(received()).sort()).toEqual(
      [PUBLISHED_FILE, ...Object.keys(releaseOf(files))].sort(),
    );
  });

  test('are sent if the card shows them, or the user adds them', async () => {
    const card = `${CARD}\n![a](a/b/c.png) ![b](none.png) [d](photo.png)\n`;
    put({ ...others, 'README.md': card, 'a/b/c.png': 'picture' });
    const events = await run({ add: ['chats.jsonl'] });
    expect(received()).toMatchObject({
      'a/b/c.png': Buffer.from('picture'),
      'chats.jsonl': Buffer.from('x'),
    });
    expect(only(events, 'publish').leftOut).toEqual([
      '.env',
      'calibration/raw.txt',
      'photo.png',
      'private.gguf',
    ]);
    expect(only(events, 'notice').text).toContain('none.png');
    for (const file of ['none.txt', 'calibration', '.quantd/journal']) {
      expect(await faultOf({ add: [file] })).toMatch(/QD-6313/);
    }
  });
});

test.each([
  [['local', 'machine 2'], []],
  [['local', 'tower'], [expect.stringContaining('name the machines tower;')]],
])('says if the machines %j of a stored release are host names', async (names, notices) => {
  const release = releaseOf(files);
  const lock = JSON.parse(String(release['quantd.lock.json']));
  lock.run.peers = names.map((name) => ({
    name,
    tasks: 1,
    units: 1,
    sourceBytes: 1,
    resultBytes: 1,
  }));
  put({ 'quantd.lock.json': JSON.stringify(lock) }, release);
  const events = await run({ confirmed: false, dryRun: true });
  expect(events.flatMap((event) => (event.type === 'notice' ? [event.text] : []))).toEqual(notices);
});

describe('visibility', () => {
  function serve(name: string, access: 'open' | 'gated' | 'private'): PureLock['source'] {
    const repository = memoryRepository({ 'config.json': name }, { name, access });
    hub.serve(repository);
    return { repository: name, commit: repository.commit, files: [] };
  }
  const open = () => serve('org/open', 'open');

  test.each<[string, () => Partial<PureLock>, boolean]>([
    ['a public model', () => ({ source: open() }), false],
    ['a public adapter of one', () => ({ source: open(), base: serve('org/base', 'open') }), false],
    ['a local model', () => ({}), true],
    ['a private model', () => ({ source: serve('org/m', 'private') }), true],
    ['a gated model', () => ({ source: serve('org/m', 'gated') }), true],
    [
      'an adapter of a gated model',
      () => ({ source: open(), base: serve('org/m', 'gated') }),
      true,
    ],
    ['a model with a local draft head', () => ({ source: open(), mtp: { files: [] } }), true],
    ['a namesake on another hub', () => ({ source: { ...open(), commit: 'f'.repeat(40) } }), true],
  ])('of a new repository for %s', async (_, inputs, isPrivate) => {
    put({}, releaseOf(files, inputs()));
    expect(only(await run({ confirmed: false, dryRun: true }), 'publish').private).toBe(isPrivate);
    expect(only(await run(), 'published').private).toBe(isPrivate);
    expect(hub.uploads.repositories.get(REPOSITORY)?.private).toBe(isPrivate);
  });

  test.each([true, false])(
    'of a new repository follows the option (private: %s)',
    async (isPrivate) => {
      put({}, releaseOf(files, isPrivate ? { source: open() } : {}));
      await run({ private: isPrivate, public: !isPrivate });
      expect(hub.uploads.repositories.get(REPOSITORY)?.private).toBe(isPrivate);
    },
  );

  test.each([true, false])(
    'of an existing repository is reported, and never changed (private: %s)',
    async (isPrivate) => {
      put();
      commitByOthers({}, isPrivate);
      const other = { private: !isPrivate, public: isPrivate };
      expect(await faultOf(other)).toMatch(/QD-6310/);
      expect(await faultOf({ ...other, confirmed: false, dryRun: true })).toMatch(/QD-6310/);
      expect(writes()).toEqual([]);
      expect(only(await run(), 'published').private).toBe(isPrivate);
    },
  );

  test('is checked after the hub has created the repository', async () => {
    put();
    hub.rule({ at: 'hub', path: '/revision/', trouble: { kind: 'status', status: 404 } });
    hub.rule({ at: 'hub', path: '/repos/create', trouble: { kind: 'text', text: '{}' } });
    commitByOthers({}, false);
    expect(await faultOf()).toMatch(/QD-6310.*it is public/);
    expect(received()).toEqual({});
  });
});

describe("the repository's files", () => {
  const { 'tiny-Q4_K_M.gguf': dropped, ...fewer } = files;

  test.each(['README.md', 'tiny-Q8_0.gguf', 'SHA256SUMS', 'quantd.lock.json', PUBLISHED_FILE])(
    "somebody else's %s is replaced only with --overwrite",
    async (file) => {
      put();
      commitByOthers({ [file]: 'theirs' });
      expect(await faultOf()).toMatch(new RegExp(`QD-6311.*${file}`));
      expect(await faultOf({ confirmed: false, dryRun: true })).toMatch(/QD-6311/);
      expect(writes()).toEqual([]);
      await run({ overwrite: true });
      expect(String(received()[file])).not.toBe('theirs');
    },
  );

  test('a card that was edited on the hub is not replaced', async () => {
    put();
    await run();
    commitByOthers({ 'README.md': `${CARD}\nA fix.\n` });
    expect(await faultOf()).toMatch(/QD-6311.*README.md/);
    put({ 'README.md': `${CARD}\nA fix.\n` });
    await run();
    put();
    await run();
    expect(String(received()['README.md'])).toBe(CARD);
  });

  test('--prune deletes only what quantd has uploaded, also several commits ago', async () => {
    const theirs = {
      '.gitattributes': '*.bin filter=lfs',
      'model.bin': 'w',
      'other.gguf': 'g',
      empty: '',
    };
    commitByOthers(theirs);
    put({ 'notes.txt': 'a', 'edited.txt': 'a' });
    await run({ add: ['notes.txt', 'edited.txt'] });
    commitByOthers({ 'edited.txt': 'b' });
    const { empty, ...fewest } = fewer;
    put({}, releaseOf(fewest));
    expect(await faultOf()).toMatch(/^QD-6314 /);
    await run({ overwrite: true });
    const plan = only(await run({ prune: true, overwrite: true }), 'publish');
    expect(plan.stale?.files).toEqual(['notes.txt', 'tiny-Q4_K_M.gguf']);
    expect(plan.foreign).toEqual([
      '.gitattributes',
      'edited.txt',
      'empty',
      'model.bin',
      'other.gguf',
    ]);
    for (const [file, text] of Object.entries(theirs)) expect(String(received()[file])).toBe(text);
    expect(received()).not.toHaveProperty(['tiny-Q4_K_M.gguf']);
  });

  test("the hub's default .gitattributes is replaced", async () => {
    put();
    commitByOthers({ '.gitattributes': '*.bin filter=lfs' });
    await run();
    expect(received()['.gitattributes']).toEqual(files['.gitattributes']);
  });

  test('a release that was uploaded without a record can be updated', async () => {
    commitByOthers({ ...releaseOf(files), 'stray.txt': 'x' });
    const changed = { ...fewer, 'tiny-Q8_0.gguf': Buffer.from('new'), empty: Buffer.from('full') };
    put({ 'README.md': `${CARD}\nmore\n` }, releaseOf(changed));
    const plan = only(await run({ prune: true }), 'publish');
    expect([plan.stale?.files, plan.foreign]).toEqual([['tiny-Q4_K_M.gguf'], ['stray.txt']]);
    expect(String(received()['tiny-Q8_0.gguf'])).toBe('new');
  });

  test('a commit that arrives during the upload is not overwritten', async () => {
    put();
    commitByOthers({});
    const fault = await faultOf({}, ({ type }) => {
      if (type === 'publish') commitByOthers({ 'README.md': 'theirs' });
    });
    expect(fault).toMatch(/QD-2537/);
    expect(Object.keys(received())).toEqual(['README.md']);
  });
});

test.each(['tiny-Q8_0.gguf', 'tiny-Q4_K_M.gguf', 'calibration/text.txt'])(
  '%s is not sent if it changes after it was hashed',
  async (file) => {
    put();
    const content = Buffer.from(files[file] ?? '');
    content.write('X', content.length - 2);
    const fault = await faultOf({}, ({ type }) => {
      if (type === 'publish') writeFileSync(join(folder, file), content);
    });
    expect(fault).toMatch(new RegExp(`QD-6312.*${file}`));
    expect(received()).toEqual({});
    expect([...hub.uploads.parts.values()].filter((part) => part.includes(0x58))).toEqual([]);
    put();
    await run();
    expect(received()[file]?.equals(files[file] ?? content)).toBe(true);
  },
);

describe("the hub's check of the card", () => {
  const answer = (status: number, body: object): void =>
    hub.rule({
      at: 'hub',
      path: '/validate-yaml',
      times: 9,
      trouble: { kind: 'status', status, text: JSON.stringify(body) },
    });
  const unusual = { 'README.md': CARD.replace('apache-2.0', 'New_Licence') };

  test('refuses before the upload, and in a dry run', async () => {
    put();
    answer(400, { errors: [{ message: `"license" is unknown to ${TOKEN}` }] });
    expect(await faultOf()).toMatch(/QD-6303.*"license" is unknown to \[token\]/);
    expect(await faultOf({ confirmed: false, dryRun: true })).toMatch(/QD-6303/);
    expect(writes()).toEqual([]);
  });

  test('overrules ours', async () => {
    put(unusual);
    answer(200, { errors: [], warnings: [{ message: 'odd' }] });
    expect(only(await run(), 'publish').card).toMatchObject([
      { severity: 'warning', text: 'the hub says: odd' },
      { severity: 'warning', key: 'license' },
    ]);
  });

  test.each([200, 400, 403, 404, 405, 501])(
    'is left to ours if it answers %i without a verdict',
    async (status) => {
      answer(status, {});
      put(unusual);
      expect(await faultOf()).toMatch(/QD-6303.*license must be/);
      put();
      expect(await faultOf()).toBe('no fault');
    },
  );
});
