/**
 * Goal: what Hugging Face's own programs have fetched is not fetched again, and never changed.
 * Method: a cache as they leave it, beside the loopback hub; what the hub served tells what was fetched.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { cp, mkdir, readdir, readFile, rename, symlink, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { hashPieces } from '../../../cluster-tests/support/hub/hash-pieces.ts';
import { type LoopbackHub, startHub } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Source } from '../../ports/index.ts';
import { openHub } from './open-hub.ts';

const TENSORS = 'model.safetensors';
const contents = {
  'config.json': '{"model_type":"none"}',
  'additional_chat_templates/tool_use.jinja': '{{ tools }}',
  [TENSORS]: 'tensors'.repeat(1000),
};
const repository = memoryRepository(contents);

let directory: string;
let cache: string;
let hub: LoopbackHub;
const opened: Source[] = [];
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-hub-cache-'));
  cache = join(directory, 'cache');
  hub = await startHub(repository);
  await fill();
});
afterEach(async () => {
  for (const source of opened.splice(0)) await source.close();
  await hub.close();
  rmSync(directory, { recursive: true });
});

const at = (...names: string[]): string => join(cache, 'models--test-org--tiny', ...names);
const blobOf = (file: string): string => {
  const { oid = '', sha256 = oid } = repository.files.find(({ path }) => path === file) ?? {};
  return at('blobs', sha256);
};

/** As `hf download test-org/tiny` leaves it. */
async function fill(): Promise<void> {
  for (const [file, text] of Object.entries(contents)) {
    const link = at('snapshots', repository.commit, file);
    await mkdir(dirname(link), { recursive: true });
    await mkdir(at('blobs'), { recursive: true });
    await writeFile(blobOf(file), text);
    await symlink(relative(dirname(link), blobOf(file)), link);
  }
  await mkdir(at('refs'));
  await writeFile(at('refs', 'main'), repository.commit);
}

async function open(access: HubAccess = {}): Promise<Source> {
  const source = await openHub('hf:test-org/tiny', {
    directory: join(directory, 'data'),
    access: { cache, ...access, url: access.url ?? hub.url },
    hashPieces,
    keep: true,
    hashFile: async (path) =>
      createHash('sha256')
        .update(await readFile(path))
        .digest(),
  });
  opened.push(source);
  return source;
}

async function readAll(source: Source): Promise<Record<string, string>> {
  await source.remote?.fetch([TENSORS], () => undefined, new AbortController().signal);
  const texts: Record<string, string> = {};
  for (const { file, bytes } of await source.list()) {
    const into = Buffer.alloc(bytes);
    await source.read(file, 0, into);
    texts[file] = into.toString();
  }
  return texts;
}

/** Every file of the cache with its content. */
async function cached(): Promise<unknown> {
  const entries = await readdir(cache, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile() || entry.isSymbolicLink());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name)).sort();
  return Promise.all(paths.map(async (path) => [path, await readFile(path, 'utf8')]));
}

test('finds blobs shared between repositories while offline', async () => {
  // Newer programs keep a blob under another name of 64 digits, and link to it.
  for (const name of await readdir(at('blobs'))) {
    const other = createHash('sha256').update(`xet ${name}`).digest('hex');
    await mkdir(join(cache, 'blobs'), { recursive: true });
    await rename(at('blobs', name), join(cache, 'blobs', other));
    await symlink(join('../../blobs', other), at('blobs', name));
  }
  const source = await open({ offline: true });
  expect(await readAll(source)).toEqual(contents);
  expect(hub.asked).toEqual([]);
});

test('uses cached files in place', async () => {
  const before = await cached();
  const source = await open();
  expect(await source.remote?.missingBytes([TENSORS])).toBe(0);
  expect(await readAll(source)).toEqual(contents);
  await source.remote?.forget(false);
  expect(hub.served.size).toBe(0);
  expect(await cached()).toEqual(before);
});

test('a blob that is overwritten after it was verified fails the next check and read', async () => {
  const source = await open();
  await source.remote?.fetch([TENSORS], () => undefined, new AbortController().signal);
  await writeFile(blobOf(TENSORS), contents[TENSORS].toUpperCase());
  await utimes(blobOf(TENSORS), 1, 1);
  await expect(source.checkUnchanged()).rejects.toThrow('QD-6208');
  await expect(source.read(TENSORS, 0, new Uint8Array(1))).rejects.toThrow('QD-6208');
});

test('files that the cache lacks or has only in part are fetched', async () => {
  await rename(blobOf(TENSORS), `${blobOf(TENSORS)}.incomplete`);
  expect(await readAll(await open())).toEqual(contents);
  expect([...hub.served]).toEqual([[TENSORS, contents[TENSORS].length]]);
});

test('a corrupt cached blob is reported, downloaded again and left untouched', async () => {
  await writeFile(blobOf('config.json'), contents['config.json'].replace('none', 'gone'));
  const rotten = contents[TENSORS].replace('t', 'T');
  await writeFile(blobOf(TENSORS), rotten);
  await expect(open().then(readAll)).rejects.toThrow(/QD-2527.*model.safetensors/);
  await opened.pop()?.close();
  expect(await readAll(await open())).toEqual(contents);
  expect(hub.served.get(TENSORS)).toBe(rotten.length);
  expect(await readFile(blobOf(TENSORS), 'utf8')).toBe(rotten);
});

test('HF_HUB_OFFLINE prevents all requests to the hub', async () => {
  const source = await open({ offline: true });
  expect(await readAll(source)).toEqual(contents);
  expect(source.remote?.commit).toBe(repository.commit);
  expect(hub.asked).toEqual([]);
  rmSync(at('refs'), { recursive: true });
  await expect(open({ offline: true })).rejects.toThrow(/QD-2526.*test-org\/tiny/);
});

test('without a connection quantd uses the cache, and says so', async () => {
  // As the cache is where the file system knows no links.
  const snapshots = join(directory, 'snapshots');
  await cp(at('snapshots'), snapshots, { recursive: true, dereference: true });
  rmSync(at('snapshots'), { recursive: true });
  rmSync(at('blobs'), { recursive: true });
  await rename(snapshots, at('snapshots'));
  const { url } = hub;
  await hub.close();
  await writeTree();
  const source = await open({ url });
  expect(source.remote?.notices).toEqual([expect.stringContaining('last downloaded revision')]);
  expect(await readAll(source)).toEqual(contents);
  hub = await startHub();
});

/** Writes the repository's file list in the format of hf 2.9. */
async function writeTree(...more: string[]): Promise<void> {
  const listed = [...Object.keys(contents), ...more];
  const files = Object.fromEntries(
    listed.map((file) => [file, { size: 1, blob_id: '0'.repeat(40) }]),
  );
  await mkdir(at('trees'));
  await writeFile(
    at('trees', `${repository.commit}.json`),
    JSON.stringify({ format_version: 1, files }),
  );
}

test.each(['chat_template.jinja', 'tokenizer_config.json', '1_Pooling/config.json'])(
  'an offline cache without %s is refused',
  async (file) => {
    await writeTree(file);
    const hint = expect.stringContaining(`hf download test-org/tiny ${file}`);
    await expect(open({ offline: true })).rejects.toMatchObject({ detail: { file, hint } });
  },
);

test('an offline cache names the missing files that may matter, and no others', async () => {
  await writeTree('generation_config.json', 'onnx/model.onnx', 'banner.png');
  const { remote } = await open({ offline: true });
  expect(remote?.notices).toEqual([
    expect.stringContaining('also has generation_config.json, but'),
  ]);
});

test('an offline cache without a list warns that it has no chat template, unless the hub has none', async () => {
  const source = await open({ offline: true });
  expect(source.remote?.notices).toEqual([expect.stringContaining('chat_template.jinja')]);
  await source.close();
  await mkdir(at('.no_exist', repository.commit), { recursive: true });
  await writeFile(at('.no_exist', repository.commit, 'chat_template.jinja'), '');
  expect((await open({ offline: true })).remote?.notices).toEqual([]);
});

test('a damaged blob is named while offline', async () => {
  await writeFile(blobOf(TENSORS), contents[TENSORS].toUpperCase());
  const hint = expect.stringContaining(`${TENSORS} --force-download`);
  const reading = readAll(await open({ offline: true }));
  await expect(reading).rejects.toMatchObject({ detail: { file: TENSORS, hint } });
});
