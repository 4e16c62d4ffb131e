/**
 * Goal: a local source of three times the memory is read only once for each sweep.
 * Method: source-disk.ts, with default options. README.md says how to try a smaller model.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { whyNoMemoryGroups } from '../support/cgroups.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { generateModel } from './models.ts';
import { createSourceDisk, formatReads, measureReads, type SourceDisk } from './source-disk.ts';

const { QUANTD_TEST_SIZE = '2700MB', QUANTD_TEST_OPTIONS } = process.env;
const TITLE = 'a local source that does not fit in memory';
const PLAIN = ['--type', 'Q4_K_M', '--calibration', 'default'];
const isSkipped =
  isLeftToSoak(TITLE) ||
  requireOrSkip(TITLE, whyNoMemoryGroups() ?? whyFails('which', 'mkfs.ext4'));

describe.skipIf(isSkipped)(TITLE, { tags: ['soak'], timeout: 4 * 3600_000 }, () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let disk: SourceDisk;
  const at = (name: string): string => join(scratch.path, name);

  beforeAll(async () => {
    vi.stubEnv('QUANTD_SCORE_CHUNKS', undefined);
    scratch = await makeScratch('reads');
    const model = await generateModel(QUANTD_TEST_SIZE);
    disk = await createSourceDisk(at('disk'), model, LAYOUTS['two-shards']);
  });
  afterAll(async () => {
    vi.unstubAllEnvs();
    await scratch.remove();
  });

  async function countReads(...args: string[]): Promise<number> {
    const reads = await measureReads(disk, [...args, ...(QUANTD_TEST_OPTIONS?.split(' ') ?? [])]);
    console.log(`${args.join(' ')}: ${formatReads(reads)}`);
    // Every command hashes the source, so a lower count would be a wrong measurement.
    expect(reads.total).toBeGreaterThanOrEqual(1);
    return reads.total;
  }

  test('is read at most 5 times for --best', async () => {
    const reads = await countReads('quantize', '--type', 'Q4_K_M', '--best', '--out', at('best'));
    expect(reads).toBeLessThanOrEqual(5);
  });

  test('is read at most 3 times for a plain type, which can then be scored', async () => {
    const reads = await countReads('quantize', ...PLAIN, '--out', at('plain'));
    await countReads('score', at('plain/generated-Q4_K_M.gguf'));
    expect(reads).toBeLessThanOrEqual(3);
  });

  test('can be released', async () => {
    await countReads('release', ...PLAIN, '--out', at('release'));
  });
});
