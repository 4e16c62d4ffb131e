/** Goal: what is read is what was listed, or a fault says what the disk did instead. */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { constants, linkSync, unlinkSync } from 'node:fs';
import {
  chmod,
  link,
  mkdir,
  mkdtemp,
  open,
  readFile,
  rename,
  rm,
  symlink,
  truncate,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import * as fc from 'fast-check';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { codeOfEnd } from '../../../../cluster-tests/support/fault-code.ts';
import { SourceModified, SourceTouched } from '../../../../proto/source-changed.ts';
import type { Source } from '../../../ports/index.ts';
import { changeLinks } from './own-links.ts';
import { openSource, openSourceDirectory, openSourceFile } from './source-directory.ts';

let top = '';
let dir = '';
let hashed: string[] = [];
const sources: Source[] = [];

beforeEach(async () => {
  top = await mkdtemp(join(tmpdir(), 'quantd-source-'));
  dir = join(top, 'source');
  await mkdir(dir);
  hashed = [];
});
afterEach(async () => {
  await Promise.all(sources.splice(0).map((source) => source.close()));
  await rm(top, { recursive: true });
});

async function hashFile(path: string): Promise<Uint8Array> {
  hashed.push(path);
  return createHash('sha256')
    .update(await readFile(path))
    .digest();
}

async function openDir(digestCache?: string): Promise<Source> {
  const cache = digestCache === undefined ? {} : { digestCache };
  const source = await openSourceDirectory(dir, { hashFile, ...cache });
  sources.push(source);
  return source;
}

test('refuses an unfinished download, and warns about a suspected one', async () => {
  const file = 'model-00001-of-00002.safetensors';
  const marks = ['README.md', 'README.md.aria2', file, `${file}.crdownload`];
  for (const name of marks) await writeFile(join(dir, name), 'x');
  const beside = expect.stringContaining(`${file}.crdownload is beside ${file}`);
  expect((await openDir()).notices).toEqual([beside]);
  await writeFile(join(dir, `${file}.aria2`), 'x');
  expect(await codeOfEnd(openDir())).toBe('QD-6212');
  const gguf = join(dir, 'model.gguf');
  await writeFile(gguf, 'x');
  const source = await openSource(gguf, { hashFile });
  sources.push(source);
  expect(source.notices).toEqual([]);
  await writeFile(`${gguf}.aria2`, 'x');
  expect(await codeOfEnd(openSource(gguf, { hashFile }))).toBe('QD-6212');
});

test('reads any byte range of a file correctly', async () => {
  const bytes = Uint8Array.from({ length: 5000 }, (_, place) => (place * 7) % 251);
  await writeFile(join(dir, 'a'), bytes);
  const source = await openDir();
  await fc.assert(
    fc.property(fc.nat({ max: 5100 }), fc.nat({ max: 5100 }), async (offset, length) => {
      const into = new Uint8Array(length);
      const code = await codeOfEnd(source.read('a', offset, into));
      if (offset + length > bytes.length) expect(code).toBe('QD-6207');
      else expect(into).toEqual(bytes.slice(offset, offset + length));
    }),
  );
});

// The Hugging Face cache: snapshots/<commit>/<file> is a link to ../../blobs/<digest>.
test('links to files are read, links to folders and hidden names are not listed', async () => {
  await mkdir(join(top, 'blobs'));
  await writeFile(join(top, 'blobs/0a'), 'blob');
  await symlink('../blobs/0a', join(dir, 'model.safetensors'));
  await symlink('../blobs', join(dir, 'blobs'));
  await symlink('.', join(dir, 'loop'));
  await mkdir(join(dir, '.cache/huggingface'), { recursive: true });
  await writeFile(join(dir, '.cache/huggingface/x'), '');
  await mkdir(join(dir, 'original'));
  await writeFile(join(dir, 'original/params.json'), '{}');
  await writeFile(join(dir, 'config.json'), '{}');

  const source = await openDir();
  expect(await source.list()).toEqual([
    { file: 'config.json', bytes: 2 },
    { file: 'model.safetensors', bytes: 4 },
    { file: 'original/params.json', bytes: 2 },
  ]);
  const into = new Uint8Array(4);
  await source.read('model.safetensors', 0, into);
  expect(Buffer.from(into).toString()).toBe('blob');
  await source.checkUnchanged();
});

test('only files that were listed are read', async () => {
  await writeFile(join(top, 'secret'), 'secret');
  await writeFile(join(dir, 'a'), 'a');
  const source = await openDir();
  await writeFile(join(dir, 'later'), 'later');
  for (const file of ['../secret', join(top, 'secret'), 'later', './a', '', '__proto__']) {
    expect(await codeOfEnd(source.read(file, 0, new Uint8Array(1)))).toBe('QD-6210');
    expect(await codeOfEnd(source.digest(file))).toBe('QD-6210');
  }
});

test.each<[string, string, (path: string) => Promise<unknown>]>([
  ['is missing', 'QD-6201', async () => undefined],
  ['is a file', 'QD-6202', (path) => writeFile(path, 'text')],
  ['is an empty file', 'QD-6202', (path) => writeFile(path, '')],
  ['is a pipe', 'QD-6202', async (path) => execFileSync('mkfifo', [path])],
  ['is a link to itself', 'QD-6201', (path) => symlink('given', path)],
  ['is below a file', 'QD-6201', (path) => writeFile(join(path, '..', 'x'), '')],
])('a source path that %s fails with %s', async (_, code, make) => {
  const path = join(top, 'given');
  await make(path);
  expect(await codeOfEnd(openSourceDirectory(path, { hashFile }))).toBe(code);
});

test('a GGUF is opened by its own path, a pipe or a folder is not', async () => {
  await writeFile(join(top, 'a.gguf'), 'GGUF');
  const file = await openSourceFile(join(top, 'a.gguf'));
  const into = new Uint8Array(2);
  await file.read(2, into);
  expect([file.bytes, Buffer.from(into).toString()]).toEqual([4, 'UF']);
  expect(await codeOfEnd(file.read(3, into))).toBe('QD-6207');
  await file.close();
  execFileSync('mkfifo', [join(top, 'pipe')]);
  expect(await codeOfEnd(openSourceFile(join(top, 'pipe')))).toBe('QD-6211');
  expect(await codeOfEnd(openSourceFile(top))).toBe('QD-6211');
  expect(await codeOfEnd(openSourceFile(join(top, 'none')))).toBe('QD-6201');
});

const changes: [string, (path: string) => Promise<unknown>][] = [
  ['is written again', (path) => writeFile(path, 'b')],
  ['grows', (path) => writeFile(path, 'aa')],
  ['shrinks', (path) => truncate(path, 0)],
  ['vanishes', (path) => rm(path)],
  ['becomes a folder', (path) => rm(path).then(() => mkdir(path))],
  ['becomes a pipe', (path) => rm(path).then(() => execFileSync('mkfifo', [path]))],
];
test.each(changes)('a file that %s is noticed', async (name, change) => {
  await writeFile(join(dir, 'a'), 'a');
  const source = await openDir();
  await source.digest('a');
  await source.checkUnchanged();
  await change(join(dir, 'a'));
  expect(await codeOfEnd(source.checkUnchanged())).toBe('QD-6208');
  expect(await codeOfEnd(source.digest('a'))).toBe('QD-6208');
  expect(await codeOfEnd(source.read('a', 0, new Uint8Array(1)))).toBe('QD-6208');
  expect(hashed).toHaveLength(name === 'is written again' ? 2 : 1);
});

test('ignores changes to files that are not read', async () => {
  for (const file of ['a', 'README.md', 'notes']) await writeFile(join(dir, file), 'a');
  const source = await openDir();
  await source.digest('a');
  await writeFile(join(dir, 'README.md'), 'longer');
  await rm(join(dir, 'notes'));
  await source.checkUnchanged();
  expect(await codeOfEnd(source.read('README.md', 0, new Uint8Array(1)))).toBe('QD-6208');
});

test('detects replacement by a file with the same size and mtime', async () => {
  const when = new Date(1_700_000_000_000);
  for (const file of [join(dir, 'a'), join(top, 'b')]) {
    await writeFile(file, basename(file));
    await utimes(file, when, when);
  }
  const source = await openDir();
  await source.digest('a');
  // The system's clock for changes of files moves in steps of some milliseconds.
  await delay(20);
  await rename(join(top, 'b'), join(dir, 'a'));
  expect(await codeOfEnd(source.checkUnchanged())).toBe('QD-6208');
});

test('a file truncated while open gives an error, not zeros', async () => {
  await writeFile(join(dir, 'a'), 'abcd');
  const source = await openDir();
  await source.read('a', 0, new Uint8Array(4));
  await truncate(join(dir, 'a'), 2);
  expect(await codeOfEnd(source.read('a', 0, new Uint8Array(4)))).toBe('QD-6208');
});

/** Overwrites the file in place and restores its mtime, as `rsync --inplace --times` does. */
async function writeWithFixedMtime(text: string): Promise<void> {
  // File times advance in steps of a few milliseconds.
  await delay(20);
  await writeFile(join(dir, 'a'), text);
  await utimes(join(dir, 'a'), 1_000_000, 1_000_000);
}

async function readText(source: Source): Promise<string> {
  const into = Buffer.alloc(3);
  await source.read('a', 0, into);
  return into.toString();
}

/** A source whose only file has been hashed, and is open. */
async function openInUse(hash = hashFile): Promise<Source> {
  await writeWithFixedMtime('old');
  const source = await openSourceDirectory(dir, { hashFile: hash });
  sources.push(source);
  await source.digest('a');
  expect(await readText(source)).toBe('old');
  return source;
}

test.each([
  ['a new mtime', () => writeFile(join(dir, 'a'), 'new')],
  ['its mtime restored', () => writeWithFixedMtime('new')],
])(
  'reading an open file that was overwritten with %s fails, even once it is restored',
  async (_, change) => {
    const source = await openInUse();
    await change();
    expect(await codeOfEnd(readText(source))).toBe('QD-6208');
    await writeWithFixedMtime('old');
    expect(await codeOfEnd(readText(source))).toBe('QD-6208');
    expect(await codeOfEnd(source.checkUnchanged('a'))).toBe('QD-6208');
  },
);

test('chmod and a new link cost one more hash, and fail no read', async () => {
  const source = await openInUse();
  await delay(20);
  await chmod(join(dir, 'a'), 0o400);
  await link(join(dir, 'a'), join(top, 'b'));
  expect(await Promise.all([readText(source), readText(source)])).toEqual(['old', 'old']);
  await source.checkUnchanged();
  expect(hashed).toHaveLength(2);
});

test.each([
  ['touch', () => utimes(join(dir, 'a'), 1, 1)],
  [
    'a copy in its place',
    () => writeFile(join(top, 'b'), 'old').then(() => rename(join(top, 'b'), join(dir, 'a'))),
  ],
])('%s costs a new hash, and fails no read', async (_, change) => {
  const source = await openInUse();
  await change();
  await source.checkUnchanged();
  expect([await readText(source), await readText(source)]).toEqual(['old', 'old']);
  const hashes = hashed.length;
  await readText(source);
  expect(hashed).toHaveLength(hashes);
});

test('a config may be touched but not edited, although nobody has asked for its digest', async () => {
  await writeWithFixedMtime('old');
  const source = await openDir();
  await readText(source);
  await utimes(join(dir, 'a'), 1, 1);
  await source.checkUnchanged();
  await writeFile(join(dir, 'a'), 'new');
  await expect(source.checkUnchanged()).rejects.toBeInstanceOf(SourceModified);
});

test.each([
  ['a new mtime', (text: string) => writeFile(join(dir, 'a'), text)],
  ['its mtime restored', writeWithFixedMtime],
])(
  'a mapped file that is overwritten and restored with %s discredits its results',
  async (_, write) => {
    const source = await openInUse();
    source.path?.('a');
    await write('new');
    await write('old');
    await expect(source.checkUnchanged('a')).rejects.toBeInstanceOf(SourceTouched);
  },
);

test("this process's own hard links neither cost a hash nor hide a write", async () => {
  const source = await openInUse();
  source.path?.('a');
  const [file, other] = [join(dir, 'a'), join(top, 'b')];
  const relink = async (): Promise<void> => {
    await delay(20);
    changeLinks(file, () => linkSync(file, other));
    await delay(20);
    changeLinks(file, () => unlinkSync(other));
  };
  await relink();
  await source.checkUnchanged('a');
  expect(hashed).toHaveLength(1);
  await writeWithFixedMtime('old');
  await relink();
  await expect(source.checkUnchanged('a')).rejects.toBeInstanceOf(SourceTouched);
});

test.each(['digest', 'checkUnchanged'] as const)(
  '%s discredits a header that was read before the file was overwritten with its mtime restored',
  async (call) => {
    await writeWithFixedMtime('old');
    const source = await openDir();
    await source.read('a', 0, new Uint8Array(1));
    await writeWithFixedMtime('new');
    await expect(source[call]('a')).rejects.toBeInstanceOf(SourceTouched);
  },
);

test('a read is repeated if the file is restored while it is hashed again', async () => {
  const source = await openInUse(async (path) => {
    if (hashed.length === 1) await writeWithFixedMtime('old');
    return await hashFile(path);
  });
  await writeWithFixedMtime('new');
  expect(await readText(source)).toBe('old');
});

test('a write during the first hash gives the new digest', async () => {
  await writeWithFixedMtime('old');
  const source = await openSourceDirectory(dir, {
    hashFile: async (path) => {
      const digest = await hashFile(path);
      if (hashed.length === 1) await writeWithFixedMtime('new');
      return digest;
    },
  });
  expect(await source.digest('a')).toBe(createHash('sha256').update('new').digest('hex'));
});

test('an abort stops a read', async () => {
  await writeFile(join(dir, 'a'), 'a');
  const source = await openDir();
  const read = source.read('a', 0, new Uint8Array(1), AbortSignal.abort(new Error('stop')));
  await expect(read).rejects.toThrow('stop');
});

test('a digest is cached across runs until the file changes', async () => {
  const cache = join(top, 'digests.json');
  await writeFile(join(dir, 'a'), 'a');
  await utimes(join(dir, 'a'), 1_000_000, 1_000_000);
  const digest = createHash('sha256').update('a').digest('hex');
  expect(await (await openDir(cache)).digest('a')).toBe(digest);
  expect(await (await openDir(cache)).digest('a')).toBe(digest);
  expect(hashed).toHaveLength(1);

  expect(await (await openDir(cache)).hasDigest?.('a')).toBe(true);
  await utimes(join(dir, 'a'), 1_000_000, 1_000_001);
  expect(await (await openDir(cache)).hasDigest?.('a')).toBe(false);
  expect(await (await openDir(cache)).digest('a')).toBe(digest);
  expect(hashed).toHaveLength(2);
});

test('a just-modified file is always rehashed, since its mtime cannot tell two writes apart', async () => {
  const cache = join(top, 'digests.json');
  await writeFile(join(dir, 'a'), 'a');
  await (await openDir(cache)).digest('a');
  await (await openDir(cache)).digest('a');
  expect(hashed).toHaveLength(2);
});

test('hashes a file again if it was rewritten with the same size and mtime', async () => {
  for (const text of ['a', 'b']) {
    // File times advance in steps of a few milliseconds.
    await delay(20);
    await writeFile(join(dir, 'a'), text);
    await utimes(join(dir, 'a'), 1_000_000, 1_000_000);
    const source = await openDir(join(top, 'digests.json'));
    expect(await source.digest('a')).toBe(createHash('sha256').update(text).digest('hex'));
  }
});

// A file of 3 GiB that takes no disk: offsets above 2^31 must reach the system call whole.
test('reads at offsets above 2^31', async () => {
  const path = join(dir, 'sparse');
  const handle = await open(path, constants.O_CREAT | constants.O_WRONLY);
  await handle.write(Buffer.from('end'), 0, 3, 3 * 2 ** 30);
  await handle.close();
  await link(path, join(dir, 'twin'));
  const into = new Uint8Array(3);
  await (await openDir()).read('twin', 3 * 2 ** 30, into);
  expect(Buffer.from(into).toString()).toBe('end');
});

test.each([
  ['model.safetensors', ['config.json', 'model.safetensors']],
  [
    'model-1-of-2.safetensors',
    ['config.json', 'model-1-of-2.safetensors', 'model-2-of-2.safetensors'],
  ],
])(
  'opening %s selects its checkpoint and ignores other models in the folder',
  async (named, files) => {
    const shards = [
      'model-1-of-2.safetensors',
      'model-2-of-2.safetensors',
      'model-1-of-3.safetensors',
    ];
    for (const name of ['config.json', 'model.safetensors', ...shards]) {
      await writeFile(join(dir, name), 'x');
    }
    const source = await openSource(join(dir, named), { hashFile });
    sources.push(source);
    expect(source.named).toBeUndefined();
    expect(source.place).toEqual({ folder: 'source', parent: basename(top) });
    expect((await source.list()).map(({ file }) => file)).toEqual(files);
  },
);

test('a folder with too many files is refused with the limit', async () => {
  const names = Array.from({ length: 10_001 }, (_, number) => join(dir, String(number)));
  await Promise.all(names.map((name) => writeFile(name, '')));
  await expect(openDir()).rejects.toMatchObject({
    kind: { code: 'QD-6209' },
    detail: { why: expect.stringContaining('10000') },
  });
});

test('a model card may be written while its model is in use, its config may not', async () => {
  for (const name of ['README.md', 'config.json']) await writeFile(join(dir, name), 'x');
  const source = await openDir();
  for (const name of ['README.md', 'config.json']) await source.read(name, 0, new Uint8Array(1));
  await writeFile(join(dir, 'README.md'), 'another');
  await source.checkUnchanged();
  await writeFile(join(dir, 'config.json'), 'another');
  expect(await codeOfEnd(source.checkUnchanged())).toBe('QD-6208');
});
