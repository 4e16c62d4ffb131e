import { describe, expect, test } from 'vitest';
import {
  CARD,
  commitByOthers,
  faultOf,
  files,
  hub,
  only,
  put,
  REPOSITORY,
  received,
  releaseOf,
  run,
  setUpPublishing,
  writes,
} from '../../../cluster-tests/support/hub/publishing.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';

setUpPublishing();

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
      expect(only(await run({ public: !isPrivate }), 'published').private).toBe(isPrivate);
    },
  );

  test('a public repository takes a private model only with --public, and then its later releases', async () => {
    const source = serve('org/m', 'private');
    put({}, releaseOf(files, { source }));
    commitByOthers({}, false);
    expect(await faultOf()).toMatch(/QD-6318/);
    expect(writes()).toEqual([]);
    await run({ public: true });
    const changed = { ...files, 'tiny-Q8_0.gguf': Buffer.from('new') };
    put({}, releaseOf(changed, { source }));
    expect(await faultOf()).toBe('no fault');
    put({}, releaseOf(files, { source: serve('org/other', 'private') }));
    expect(await faultOf({ overwrite: true })).toMatch(/QD-6318/);
  });

  test('a repository that was deleted comes back in private', async () => {
    put({}, releaseOf(files, { source: open() }));
    await run({ private: true });
    hub.uploads.repositories.delete(REPOSITORY);
    hub.rule({
      at: 'hub',
      path: `${REPOSITORY}/revision/`,
      trouble: { kind: 'status', status: 404 },
    });
    await run();
    expect(hub.uploads.repositories.get(REPOSITORY)?.private).toBe(true);
  });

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

  test('a release that the folder does not continue is replaced only with --overwrite', async () => {
    commitByOthers({ ...releaseOf(files), 'stray.txt': 'x' });
    const changed = { ...fewer, 'tiny-Q8_0.gguf': Buffer.from('new'), empty: Buffer.from('full') };
    put({ 'README.md': `${CARD}\nmore\n` }, releaseOf(changed));
    expect(await faultOf({ prune: true })).toMatch(/QD-6906/);
    const plan = only(await run({ prune: true, overwrite: true }), 'publish');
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
