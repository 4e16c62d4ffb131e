/**
 * Goal: a large file that a Xet V2 repository lists without a SHA-256 is checked against its Xet hash.
 * Method: the loopback hub, with hashes that the hub's library computes from the whole content.
 */

import { createHash } from 'node:crypto';
import { fileHash, getChunks, hashToHex } from '@huggingface/xetchunk-wasm';
import { beforeEach, expect, test } from 'vitest';
import {
  BIG,
  BIG_BYTES,
  contents,
  faultOf,
  fetchAll,
  hub,
  named,
  open,
  repository,
  SMALL,
  setUpDownloading,
  TOTAL,
  transportFor,
} from '../../../cluster-tests/support/hub/downloading.ts';
import { listByNames } from './hub-listing.ts';

setUpDownloading();

const hashOf = (file: string): string =>
  hashToHex(fileHash(getChunks(contents[file === BIG ? BIG : SMALL])));

beforeEach(() => {
  const files = repository.files.map(({ sha256, ...file }) =>
    sha256 === undefined ? file : { ...file, oid: '1'.repeat(40), xetHash: hashOf(file.path) },
  );
  hub.serve({ ...repository, files });
});

test('the files are downloaded once, and get their SHA-256 here', async () => {
  const source = await open();
  expect(await fetchAll(source)).toBe(TOTAL);
  expect(await source.digest(BIG)).toBe(createHash('sha256').update(contents[BIG]).digest('hex'));
  await source.close();
  expect(await fetchAll(await open())).toBe(0);
});

test('a hub without a list names the hash in its answer about the file', async () => {
  const found = await listByNames(
    transportFor(repository.name),
    repository.commit,
    { file: BIG },
    undefined,
  );
  expect(found.get(BIG)).toEqual({ file: BIG, bytes: BIG_BYTES, xetHash: hashOf(BIG) });
});

test('a flipped bit is found, and the file is deleted', async () => {
  hub.rule({ at: 'storage', path: BIG, trouble: { kind: 'flip' } });
  expect(await faultOf(fetchAll(await open()))).toMatch(
    new RegExp(`QD-2514.*Xet hash \\w{64}, but the repository says ${hashOf(BIG)}`),
  );
  expect(named()).not.toContain(BIG);
});
