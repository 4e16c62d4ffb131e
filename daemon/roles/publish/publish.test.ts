/**
 * Goal: a repository gets the release, byte for byte, and no more; nothing is sent unasked, twice, or of a folder
 * that is not as it should be.
 * Method: the role with its adapters, against the loopback hub of the tests.
 */

import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { TOKEN } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import {
  big,
  CARD,
  commitByOthers,
  type EventOf,
  faultOf,
  files,
  folder,
  hub,
  only,
  put,
  REPOSITORY,
  received,
  releaseOf,
  run,
  setUpPublishing,
  sumsOf,
  writes,
} from '../../../cluster-tests/support/hub/publishing.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import { layoutGguf } from '../../core/gguf/layout.ts';
import { joinCard, splitCard } from '../../core/release/card/card-text.ts';

setUpPublishing();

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

describe('host names', () => {
  /** The lockfile of a release that these machines have made. */
  function lockOf(release: ReturnType<typeof releaseOf>, names: readonly string[]) {
    const lock = JSON.parse(String(release['quantd.lock.json']));
    const work = { tasks: 1, units: 1, sourceBytes: 1, resultBytes: 1 };
    lock.run.peers = names.map((name) => ({ name, ...work }));
    return lock;
  }

  test('keep a release out of a public repository, unless that has its lockfile already', async () => {
    const release = releaseOf(files);
    const named = (...names: string[]) => ({
      'quantd.lock.json': JSON.stringify(lockOf(release, names)),
    });
    put(named('local', 'machine 2'), release);
    expect(await faultOf({ public: true, confirmed: false, dryRun: true })).toBe('no fault');
    put(named('local', 'tower'), release);
    expect(await faultOf({ public: true })).toMatch(/QD-6319.*tower/);
    expect(writes()).toEqual([]);
    expect(await faultOf({ confirmed: false, dryRun: true })).toBe('no fault');
    commitByOthers(named('local', 'tower'), false);
    expect(await faultOf()).toBe('no fault');
  });

  test('are also found in the lockfile of an earlier version that an update has kept', async () => {
    const earlierFile = 'earlier/quantd-0.9.0.lock.json';
    const earlier = JSON.stringify(lockOf(releaseOf(files), ['local', 'tower']));
    const release = releaseOf({ ...files, [earlierFile]: Buffer.from(earlier) });
    const updated = lockOf(release, ['local']);
    updated.lock.earlier = [{ quantd: '0.9.0', outputs: ['tiny-Q8_0.gguf'] }];
    put({ 'quantd.lock.json': JSON.stringify(updated) }, release);
    expect(await faultOf({ public: true })).toMatch(/QD-6319.*earlier.*tower/);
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
