/**
 * Goal: a command that is repeated adds no companion unasked, and signs no MTP head that is not the release's.
 * Method: one daemon, and copies of one release of the tiny published checkpoints.
 *
 * @module-tag long
 */

import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Connection } from '../../cli/client/daemon.ts';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import { readLock } from '../../daemon/core/release/read-lock.ts';
import { releaseCommand } from '../../daemon/core/release/release-command.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { LOCK_FILE, type LockFile } from '../../proto/formats/lockfile.ts';
import { runRequest } from '../../proto/requests/requests.ts';
import { published } from '../published/families.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { connectQuantd, makeScratch } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';

const MODEL = join(published, 'gemma4-moe-vision');
const HEAD = join(published, 'gemma4-assistant');
const HEAD_FILE = 'mtp-Tiny.gguf';
const MMPROJ_FILE = 'mmproj-Tiny-F16.gguf';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Connection;
const at = (...names: string[]): string => join(scratch.path, ...names);
const within = (out: string, file: string): string => at(out, 'Tiny-GGUF', file);
const lockOf = (out: string) =>
  JSON.parse(readFileSync(within(out, LOCK_FILE), 'utf8')) as LockFile;
const copy = (out: string): void => cpSync(at('first'), at(out), { recursive: true });

/** @param ending `done`, or the code of a fault */
async function release(out: string, options: object = {}, ending = 'done'): Promise<RunEvent[]> {
  const usual = { kind: 'release', source: MODEL, name: 'Tiny', types: ['Q8_0'], out: at(out) };
  const events: RunEvent[] = [];
  for await (const event of daemon.client.run(runRequest.parse({ ...usual, ...options }))) {
    events.push(event);
  }
  const last = events.at(-1);
  expect(last?.type === 'fault' ? last.code : last?.type, JSON.stringify(last)).toBe(ending);
  return events;
}

async function refusedFirst(out: string, options: object, code: string): Promise<void> {
  const events = await release(out, options, code);
  expect(events.filter(({ type }) => type === 'plan')).toEqual([]);
}

function flipLastBit(path: string): void {
  const bytes = readFileSync(path);
  bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

beforeAll(async () => {
  scratch = await makeScratch('companions');
  daemon = await connectQuantd(at('data'));
  await release('first', { mtp: HEAD });
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});

test('a notice lists existing encoders that are kept although --mmproj omits them', async () => {
  copy('told');
  const text = expect.stringContaining(`keeps ${MMPROJ_FILE}`);
  const notice = expect.objectContaining({ text });
  expect(await release('told', { mmproj: [] })).toContainEqual(notice);
  expect(await release('told', { mmproj: ['F16'] })).not.toContainEqual(notice);
});

test('a release of the first format gets encoders only on request', async () => {
  await release('older', { mmproj: [] });
  const older = lockOf('older');
  older.lock.schema = 1;
  older.lock.options.mmproj = undefined;
  const stored = JSON.stringify(older).replace('"options":', '"wishes":');
  writeFileSync(within('older', LOCK_FILE), stored);
  const { lock } = readLock(readFileSync(within('older', LOCK_FILE)));
  const command = releaseCommand(lock, { at: String, out: '.', isNamed: false });
  expect(command).toContain('--mmproj none');
  await release('older');
  expect(existsSync(within('older', MMPROJ_FILE))).toBe(false);
  await release('older', { mmproj: ['F16'] });
  expect(existsSync(within('older', MMPROJ_FILE))).toBe(true);
});

test('an MTP head is kept only if it matches the lockfile and the model', async () => {
  copy('kept');
  const head = within('kept', HEAD_FILE);
  const other = { source: join(published, 'gemma4-e-vision-audio'), overwrite: true };
  await refusedFirst('kept', other, 'QD-6610');
  await release('kept');
  expect(lockOf('kept').lock).toEqual(lockOf('first').lock);
  flipLastBit(head);
  await refusedFirst('kept', {}, 'QD-6610');
  renameSync(head, `${head}.part`);
  await refusedFirst('kept', {}, 'QD-6610');
  rmSync(`${head}.part`);
  await release('kept');
  expect(lockOf('kept').lock.mtp).toBeUndefined();
});

test('--overwrite still applies to the MTP head when the run resumes', async () => {
  copy('resumed');
  cpSync(HEAD, at('other-head'), { recursive: true });
  flipLastBit(at('other-head', 'model.safetensors'));
  cpSync(MODEL, at('licensed'), { recursive: true });
  writeFileSync(at('licensed', 'LICENSE'), 'free');
  const options = { source: at('licensed'), mtp: at('other-head') };
  // Neither a dry run nor a refused one takes the old head.
  await release('resumed', { ...options, overwrite: true, dryRun: true });
  const refused = { ...options, overwrite: true, tensorTypes: ['ffn_dwon=Q8_0'] };
  await release('resumed', refused, 'QD-4113');
  expect(existsSync(within('resumed', HEAD_FILE))).toBe(true);
  // Ends the run between the model and the head.
  mkdirSync(within('resumed', 'LICENSE'));
  await release('resumed', { ...options, overwrite: true }, 'QD-6101');
  rmSync(within('resumed', 'LICENSE'), { recursive: true });
  // As the queue continues it.
  await release('resumed', options);
  expect(lockOf('resumed').lock.mtp).not.toEqual(lockOf('first').lock.mtp);
});

const allBytes = (): number =>
  lockOf('first').lock.outputs.reduce((sum, { bytes }) => sum + bytes, 0);

test('the estimate includes the MTP head, and a conflicting file is refused up front', async () => {
  const events = await release('foreign', { mtp: HEAD, dryRun: true });
  expect(events.find(({ type }) => type === 'estimate')).toMatchObject({ outputBytes: allBytes() });
  mkdirSync(at('foreign', 'Tiny-GGUF'), { recursive: true });
  writeFileSync(within('foreign', HEAD_FILE), 'mine');
  await release('foreign', { mtp: HEAD, dryRun: true }, 'QD-6002');
  await refusedFirst('foreign', { mtp: HEAD }, 'QD-6002');
});

const hasNoDisk = requireOrSkip('small disks', whyNoRoot());

test.skipIf(hasNoDisk)(
  'a disk too small for both the model and its MTP head is refused up front',
  async () => {
    await withSmallDisk(at('small'), '72m', async (disk) => {
      disk.fill(RESERVE_BYTES + allBytes() - 100_000);
      const events = await release('small', { mtp: HEAD, dryRun: true });
      const estimate = events.find(({ type }) => type === 'estimate');
      expect(estimate).toMatchObject({ faults: [{ code: 'QD-6401' }] });
      await refusedFirst('small', { mtp: HEAD }, 'QD-6003');
      await release('small');
    });
  },
);
