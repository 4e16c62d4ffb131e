/**
 * Goal: what this machine holds of an output continues under its new header, in the space that it had.
 * Method: real folders, in which an earlier plan has left a part, or a finished file.
 */

import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { outputWith } from '../../../cluster-tests/simulator/headed-output.ts';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { openHeldOutputs } from '../../adapters/disk/held-outputs.ts';
import { Assembler } from '../outputs/assembler.ts';
import { findHeld, moveHeld } from './previous-outputs.ts';
import { ReleaseFolders } from './release-folders.ts';

const [BEFORE, NOW] = ['a'.repeat(32), 'b'.repeat(32)];
// Only the digest of a finished file is asked for, and nobody reads it.
const noHasher = {
  sha256File: async () => new Uint8Array(32),
  sha256Pieces: () => Promise.reject(new Error('nothing is hashed here')),
  lockFile: () => 0,
};

let directory: string;
let folders: ReleaseFolders;
let reserved: number;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quantd-former-'));
  reserved = 0;
  folders = new ReleaseFolders(openHeldOutputs(directory, noHasher), {
    makeSpace: async () => true,
    reserve: (bytes) => {
      reserved += bytes;
    },
  });
});
afterEach(() => rm(directory, { recursive: true, force: true }));

const before = outputWith('gemma4-Q8_0.gguf', 'short');
const now = outputWith('Marlowe-9B-it-Q8_0.gguf', 'a template of many more words');
const places = ['other.gguf', before.output.file].map((file) => ({ release: BEFORE, file }));

test.each([
  ['a partial file', 5, false],
  ['a finished file', before.output.extents.length, true],
])(
  '%s under a previous name is moved, and its old folder is removed',
  async (_, count, isSealed) => {
    const { output, expected } = before;
    const { file } = output;
    await folders.requireSpace({ release: BEFORE, file, bytes: expected.length, run: BEFORE });
    const old = await folders.open(BEFORE);
    const assembler = await Assembler.open(output, false, { directory: old.directory, sha256 });
    for (const [extent, { offset, bytes }] of [...output.extents.entries()].slice(0, count)) {
      const content = expected.slice(offset, offset + bytes);
      await assembler.write(extent, content, sha256(content));
    }
    await assembler.commit();
    if (isSealed) await assembler.seal();
    await assembler.close();
    await old.close();

    const ports = { folders, sha256, drain: new AbortController().signal };
    const previous = await findHeld(now.output, places, ports);
    if (previous === undefined) throw new Error('it is not found');
    expect(previous).toEqual(places[1]);
    const own = { release: NOW, file: now.output.file };
    await folders.giveSpace(previous, own);
    await folders.requireSpace({ ...own, bytes: now.expected.length, run: NOW });
    const folder = await folders.open(NOW);
    await moveHeld(now.output, previous, folder.directory, ports);
    await folder.close();

    expect(existsSync(join(directory, BEFORE))).toBe(false);
    expect(reserved).toBe(now.expected.length);
    const part = await readFile(join(directory, NOW, `${own.file}.part`));
    const whole = now.expected.slice();
    for (const { offset, bytes } of [...now.output.extents].slice(count)) {
      whole.fill(0, offset, offset + bytes);
    }
    expect(part.equals(whole)).toBe(true);
  },
);

test('nothing is created if there is no previous output', async () => {
  expect(await findHeld(now.output, places, { folders, sha256 })).toBeUndefined();
  expect(existsSync(join(directory, BEFORE))).toBe(false);
});
