/**
 * Goal: what can be refused is refused before anything is measured or fetched.
 * Method: folders and disks that a run cannot write to, for runs that would measure first.
 *
 * @module-tag long
 */

import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Connection } from '../../cli/client/daemon.ts';
import { takeLock } from '../../daemon/adapters/disk/lock-file.ts';
import { loadFileLock } from '../../daemon/adapters/native/kernels.ts';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import { firstFragmentBytes, headerBytes, servedBytes } from '../download/streamed.ts';
import { addonPath } from '../support/built.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';

const SOURCE = 'fixtures/tiny-gemma4';
const CHUNKS = 17;
const calibration = ['--calibration', 'default', '--ctx', '32', '--chunks', String(CHUNKS)];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let data: string;
let daemon: Connection;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('refused');
  data = at('data');
  // For all of them: starting one takes longer than to refuse.
  daemon = await connectQuantd(data);
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});

/** The fault of a run that must not have begun with anything long. */
async function refusal(command: string, ...args: string[]): Promise<Record<string, unknown>> {
  const run = await runQuantd([command, SOURCE, ...calibration, ...args, '--json'], { data });
  const events = parseEvents(run);
  const stages = new Set(events.flatMap(({ stage }) => (stage === undefined ? [] : [stage])));
  // Its digests tell what has been measured before: they are remembered.
  stages.delete('fingerprint');
  expect([...stages]).toEqual([]);
  return events.at(-1) ?? {};
}

const quantized = (out: string): string[] => ['--type', 'Q4_K_M', '--out', at(out)];

test("refuses up front to overwrite an unrelated file or another model's output", async () => {
  mkdirSync(at('foreign'));
  writeFileSync(at('foreign/tiny-gemma4-Q4_K_M.gguf'), 'mine');
  expect(await refusal('quantize', ...quantized('foreign'))).toMatchObject({ code: 'QD-6002' });
  const other = ['fixtures/tiny-gemma4-k', '--name', 'tiny-gemma4', ...quantized('other')];
  await mustRunQuantd(['quantize', ...other], { data });
  expect(await refusal('quantize', ...quantized('other'))).toMatchObject({ code: 'QD-6001' });
});

test('refuses up front to overwrite an imatrix from a different calibration', async () => {
  const fewer = ['--calibration', 'default', '--ctx', '32', '--chunks', '2'];
  mkdirSync(at('measured'));
  const matrix = at('measured/tiny-gemma4-imatrix.gguf');
  await mustRunQuantd(['imatrix', SOURCE, ...fewer, '--out', matrix], { data });
  const fault = { code: 'QD-6001', file: 'tiny-gemma4-imatrix.gguf' };
  expect(await refusal('imatrix', '--out', matrix)).toMatchObject(fault);
  // One that was copied there, of which no journal tells.
  mkdirSync(at('copied/tiny-gemma4-GGUF'), { recursive: true });
  cpSync(matrix, at('copied/tiny-gemma4-GGUF/tiny-gemma4-imatrix.gguf'));
  expect(await refusal('release', ...quantized('copied'))).toMatchObject(fault);
});

test('a different calibration cannot overwrite an output, and gets its own imatrix file', async () => {
  const make = (type: string, chunks: string) => {
    const options = ['--type', type, ...calibration.with(-1, chunks), '--out', at('twice')];
    return mustRunQuantd(['quantize', SOURCE, ...options], { data });
  };
  await make('Q4_K_M', '2');
  const fault = { code: 'QD-6001', file: 'tiny-gemma4-Q4_K_M.gguf' };
  expect(await refusal('quantize', ...quantized('twice'))).toMatchObject(fault);
  const first = readFileSync(at('twice/tiny-gemma4-imatrix.gguf'));
  await make('Q4_0', '3');
  await make('Q4_0', '3');
  expect(readdirSync(at('twice')).filter((file) => file.includes('imatrix'))).toEqual([
    expect.stringMatching(/^tiny-gemma4-imatrix-[0-9a-f]{8}\.gguf$/),
    'tiny-gemma4-imatrix.gguf',
  ]);
  expect(readFileSync(at('twice/tiny-gemma4-imatrix.gguf')).equals(first)).toBe(true);
});

test('refuses an unreadable or invalid --add-rebuilt file up front', async () => {
  const release = ['--type', 'Q8_0', '--out', at('signed'), '--add-rebuilt'];
  expect(await refusal('release', ...release, at('nothing'))).toMatchObject({ code: 'QD-6563' });
  writeFileSync(at('words'), 'I made it again\n');
  expect(await refusal('release', ...release, at('words'))).toMatchObject({ code: 'QD-6561' });
});

test('refuses up front a folder that another run is using', async () => {
  mkdirSync(at('busy/.quantd'), { recursive: true });
  const lock = await takeLock(at('busy/.quantd/lock'), loadFileLock(addonPath));
  expect(await refusal('quantize', ...quantized('busy'))).toMatchObject({ code: 'QD-6103' });
  expect(await refusal('imatrix', '--out', at('busy/m.gguf'))).toMatchObject({ code: 'QD-6103' });
  await lock.release();
});

describe.skipIf(requireOrSkip('small disks', whyNoRoot()))('small disks', () => {
  test('refuses a read-only or too small disk up front', async () => {
    await withSmallDisk(at('disk'), '2m', async (disk) => {
      const out = ['--type', 'Q4_K_M', '--out', join(disk.path, 'out')];
      expect(await refusal('quantize', ...out)).toMatchObject({ code: 'QD-6003', exit: 3 });
      disk.closeForWriting();
      expect(await refusal('imatrix', '--out', join(disk.path, 'm.gguf'))).toMatchObject({
        exit: 3,
      });
    });
  });

  test('cached downloads are deleted only if their own disk is too small', async () => {
    const hub = await startHub(await directoryRepository(SOURCE, { name: 'test-org/tiny' }));
    await withSmallDisk(at('cache'), '200m', async (disk) => {
      const options = { data: join(disk.path, 'data') };
      const download = ['test-org/tiny', '--hub-url', hub.url, ...quantized('downloaded')];
      await mustRunQuantd(['quantize', ...download], options);
      const quantizeTo = (out: string) =>
        runQuantd(['quantize', SOURCE, '--type', 'Q4_K_M', '--out', out, '--json'], options);
      await withSmallDisk(at('full'), '2m', async (other) => {
        const refused = await quantizeTo(other.path);
        expect(parseEvents(refused).at(-1)).toMatchObject({ code: 'QD-6003' });
        expect(refused.stdout).not.toContain('deleted cached sources');
      });
      disk.fill(RESERVE_BYTES);
      const made = await quantizeTo(join(disk.path, 'out'));
      expect(made.stdout).toContain('deleted cached sources');
      expect(parseEvents(made).at(-1)).toMatchObject({ type: 'done' });
    }).finally(() => hub.close());
  });

  test('a stream budgets for the activations of all chunks, even without --chunks', async () => {
    const hub = await startHub(await directoryRepository(SOURCE, { name: 'test-org/tiny' }));
    writeFileSync(at('long.txt'), 'The quick brown fox jumps over the lazy dog.\n'.repeat(10_000));
    // Enough for 128 chunks.
    await withSmallDisk(at('activations'), '100m', async (disk) => {
      const text = ['--calibration', at('long.txt'), '--ctx', '32', '--hub-url', hub.url];
      const args = ['quantize', 'test-org/tiny', '--stream', '--yes', '--json', ...text];
      const data = join(disk.path, 'data');
      // On another drive, the outputs would take the sums with them.
      const beside = ['--type', 'Q4_K_M', '--out', join(disk.path, 'all-chunks')];
      const events = parseEvents(await runQuantd([...args, ...beside], { data }));
      expect(events.filter(({ stage }) => stage === 'stream')).toEqual([]);
      expect(events.at(-1)).toMatchObject({
        code: 'QD-6003',
        why: expect.stringContaining('of sums'),
      });
      await mustRunQuantd([...args, ...quantized('128-chunks'), '--chunks', '128'], { data });
    }).finally(() => hub.close());
  });

  test('if source and outputs do not fit on one disk together, streams or refuses --keep-source', async () => {
    const repository = await directoryRepository(SOURCE, { name: 'test-org/tiny' });
    const hub = await startHub(repository);
    // 64 MiB stay free; the source has 9.3 MiB and the output 3.4.
    await withSmallDisk(at('shared'), '75m', async (disk) => {
      const out = ['--type', 'Q4_K_M', '--out', join(disk.path, 'out')];
      const args = ['quantize', 'test-org/tiny', ...out, '--hub-url', hub.url, '--json'];
      const run = await runQuantd([...args, '--keep-source'], { data: join(disk.path, 'data') });
      const fault = parseEvents(run).at(-1);
      expect(fault).toMatchObject({ code: 'QD-6003', why: expect.stringContaining('of download') });
      expect(servedBytes(hub)).toBe(
        firstFragmentBytes(repository) + (await headerBytes(repository)),
      );
      await mustRunQuantd([...args, '--keep-source'], { data: at('data-elsewhere') });
      // There is space for one shard at a time.
      for (const folder of ['out', 'data/hub'])
        rmSync(join(disk.path, folder), { recursive: true });
      const streamed = await mustRunQuantd(args, { data: join(disk.path, 'data') });
      expect(streamed.stdout).toContain('the source is streamed');
    });
    await hub.close();
  });
});
