/**
 * Goal: a repository is found by its name behind mirrors and proxies, too: where the API knows an
 * older copy than the files are, or is not passed on at all.
 * Method: the loopback hub of the tests, with rules that make such a mirror of it.
 */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type LoopbackHub, startHub } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import type { HubRepository } from './hub-repository.ts';
import { HubTransport, parseHubUrl } from './hub-transport.ts';
import { openHubRepository } from './open-repository.ts';

const SHARDS = ['model-00001-of-00002.safetensors', 'model-00002-of-00002.safetensors'];
const map = Object.fromEntries(SHARDS.map((shard, index) => [`layers.${index}`, shard]));
const checkpoint = {
  'config.json': '{}',
  'tokenizer.json': '{"model":{}}',
  'chat_template.jinja': '{{ messages }}',
  'additional_chat_templates/tool_use.jinja': '{{ tools }}',
  'model.safetensors.index.json': JSON.stringify({ weight_map: map }, undefined, 2),
  ...Object.fromEntries(SHARDS.map((shard) => [shard, `tensors of ${shard}`])),
};
const repository = memoryRepository(checkpoint, { revisions: ['main', 'v1.0', 'refs/pr/7'] });
const OLDER = 'a'.repeat(40);
const NAME = 'test-org/tiny';

let hub: LoopbackHub;
beforeEach(async () => {
  hub = await startHub(repository);
});
afterEach(() => hub.close());

function open(source: string): Promise<HubRepository> {
  const name = parseHubName(source);
  if (name === undefined) throw new Error('no name');
  const wait = async (): Promise<void> => undefined;
  const url = parseHubUrl(hub.url, false);
  return openHubRepository(new HubTransport({ url, repository: name.repository, wait }), name);
}

const asked = (): string[] => hub.asked.map(({ method, url }) => `${method} ${url}`);

/** The hub's API as a mirror has it that has not been brought up to date. */
function answerOlder(): void {
  const text = JSON.stringify({ _id: '', id: NAME, sha: OLDER, lastModified: '2026-01-01' });
  hub.rule({ at: 'hub', path: '/revision/', trouble: { kind: 'text', text }, times: 99 });
}

describe('an API that reports an older commit than the file server', () => {
  test.each([
    ['the default branch', NAME],
    ['a tag', `${NAME}@v1.0`],
    ['a reference', `${NAME}@refs/pr/7`],
    ['a commit', `${NAME}@${repository.commit}`],
  ])('%s resolves to the commit of the files', async (_, source) => {
    answerOlder();
    const found = await open(source);
    expect(found.commit).toBe(repository.commit);
    expect([...found.files.keys()].sort()).toEqual(Object.keys(checkpoint).sort());
    expect(found.notices).toEqual([]);
  });
});

test("falls back to the API's commit if no file reports one", async () => {
  const trouble = { kind: 'commit', commit: undefined } as const;
  hub.rule({ at: 'hub', path: '/resolve/', trouble, times: 99 });
  expect((await open(`${NAME}@v1.0`)).commit).toBe(repository.commit);
  expect(asked().some((one) => one.includes('/revision/v1.0'))).toBe(true);
});

describe('redirects', () => {
  test('a renamed repository is found under its old name', async () => {
    const location = `/${NAME}/resolve/main/config.json`;
    hub.rule({ at: 'hub', path: '/old/name/resolve/', trouble: { kind: 'redirect', location } });
    const tree = `/api/models/${NAME}/tree/${repository.commit}`;
    hub.rule({ at: 'hub', path: '/old/name/tree/', trouble: { kind: 'redirect', location: tree } });
    const found = await open('old/name');
    expect(found.commit).toBe(repository.commit);
    expect(found.files.has('config.json')).toBe(true);
  });

  test('commit lookup does not follow redirects to the storage server', async () => {
    expect((await open(`${NAME}/${SHARDS[0]}`)).commit).toBe(repository.commit);
    expect(asked()[0]).toBe(`HEAD /${NAME}/resolve/main/${SHARDS[0]}`);
    expect(hub.asked.filter(({ at }) => at === 'storage')).toEqual([]);
  });
});

describe('a proxy that serves files but not the API', () => {
  beforeEach(() => {
    hub.rule({ at: 'hub', path: '/api/', trouble: { kind: 'status', status: 404 }, times: 999 });
  });

  test.each([NAME, `${NAME}@${repository.commit}`])(
    'lists %s by probing each file',
    async (source) => {
      const found = await open(source);
      expect(found.notices).toEqual([expect.stringContaining('does not list files')]);
      hub.calm();
      // With the same sizes and digests as in the list.
      const { files } = await open(source);
      expect(Object.fromEntries(found.files)).toEqual(Object.fromEntries(files));
    },
  );

  test('an adapter is found, although it has no config.json', async () => {
    const files = { 'adapter_config.json': '{}', 'adapter_model.safetensors': 'factors' };
    hub.serve(memoryRepository(files, { name: 'a/tuned' }));
    expect([...(await open('a/tuned')).files.keys()]).toEqual(Object.keys(files));
  });

  test('the parts of a GGUF are found by their names', async () => {
    const parts = { 'q8/m-00001-of-00002.gguf': 'one', 'q8/m-00002-of-00002.gguf': 'two' };
    const many = 'q8/n-00001-of-99999.gguf';
    hub.serve(memoryRepository({ ...parts, [many]: 'three' }, { name: 'a/b' }));
    const found = await open('a/b/q8/m-00002-of-00002.gguf');
    expect([...found.files.keys()]).toEqual(Object.keys(parts));
    await expect(open(`a/b/${many}`)).rejects.toThrow(/QD-2516.*1000 files/);
  });

  test('a missing file is reported as missing', async () => {
    await expect(open('test-org/none')).rejects.toThrow(/QD-2502/);
    await expect(open(`${NAME}@${OLDER}`)).rejects.toThrow(/QD-250[23]/);
  });
});
