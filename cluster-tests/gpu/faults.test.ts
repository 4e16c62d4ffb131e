/**
 * Goal: whatever goes wrong with a graphics card, a run says so and ends with the bytes of the CPU.
 * Method: faults in the emulated driver, behind the real adapter. gpu-faults/ tests what is discarded after a mismatch.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { listNotices, MODEL, readFiles, TEXT } from '../gpu-faults/commands.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { makeScratch, mustRunQuantd, type Run } from '../support/quantd.ts';
import { isWithoutEmulator, readGpuWork, withEmulatedCard } from './emulated-card.ts';

// The first launches after those of the self-test.
const IN_CALIBRATION = 'SumEachColumn:49';
const IN_REFINING = 'Descend:37';
const REFINED = ['--type', 'Q4_0', '--pure', '--refine', ...TEXT];

describe.skipIf(isWithoutEmulator("a card's faults"))("a card's faults", async () => {
  const scratch = await makeScratch('gpu');
  const at = (name: string): string => join(scratch.path, name);
  let runs = 0;

  async function refine(environment: Record<string, string>, ...options: string[]) {
    const out = at(`out-${runs++}`);
    const args = ['quantize', MODEL, ...REFINED, ...options, '--out', out, '--json'];
    const run = await mustRunQuantd(args, { environment });
    return { run, files: readFiles(out) };
  }

  let right: Awaited<ReturnType<typeof refine>>;
  beforeAll(async () => {
    right = await refine(withEmulatedCard({ crash: 'MatmulI8:1' }), '--gpu', 'off');
  });
  afterAll(async () => {
    await endDaemons();
    await scratch.remove();
  });

  const noticesOfCard = (run: Run): unknown[] =>
    listNotices(run).filter((text) => /card/.test(String(text)));

  test('--gpu off leaves the card alone', () => {
    expect(readGpuWork(right.run)).toBeUndefined();
    expect(noticesOfCard(right.run)).toEqual([]);
  });

  test.each([
    ['wrong sums', { wrong: IN_CALIBRATION }, /computed wrong (activations|sums).*discarded/],
    ['wrong blocks', { wrong: IN_REFINING }, /computed wrong blocks.*discarded/],
    ['a wrong self-test of a format', { wrong: 'Descend:1' }, /"jobs Q4_0".*discarded/],
    ['a crash', { crash: IN_REFINING }, /its driver has crashed/],
    ['an error', { error: IN_CALIBRATION }, /illegal address/],
    ['a hang', { hang: IN_CALIBRATION }, /stopped answering/],
    ['a lack of memory', { full: IN_CALIBRATION }, /memory/],
  ])('after %s in the middle of a run, the CPU goes on', async (_, fault, why) => {
    const options = 'hang' in fault ? { patienceMs: 3000 } : {};
    const { run, files } = await refine(withEmulatedCard(fault, options));
    expect(files).toEqual(right.files);
    expect(noticesOfCard(run)).toEqual([expect.stringMatching(why)]);
  });

  const calibrate = (environment: Record<string, string>, data?: string): Promise<Run> =>
    mustRunQuantd(['imatrix', MODEL, ...TEXT, '--out', at(`${runs++}.gguf`), '--json'], {
      environment,
      data,
    });

  test.each([
    ['fails its self-test', { wrong: 'MatmulI8:1' }, /failed the self-test "layer I8"/],
    ['is too old', { major: 7 }, /older than the RTX 30/],
    ['is nearly full', { memory: 100_000 }, /too little free memory/],
  ])('a card that %s gets no work', async (_, fault, why) => {
    const run = await calibrate(withEmulatedCard(fault));
    expect(noticesOfCard(run)).toEqual([expect.stringMatching(why)]);
    expect(readGpuWork(run)).toBeUndefined();
  });

  test('a card that is slower than the CPU gets no work', async () => {
    const run = await calibrate(withEmulatedCard({}, { skipsBenchmark: false }));
    expect(readGpuWork(run)).toBeUndefined();
  });

  test("an idle daemon ends the card's process, and starts it again for the next run", async () => {
    const environment = withEmulatedCard({}, { idleMs: 500 });
    const { data, pid } = await startDaemon(['up', '--listen', '127.0.0.1:0'], {
      data: at('data'),
      environment,
    });
    const children = (): string => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8');
    for (let round = 0; round < 2; round++) {
      await mustRunQuantd(['clean', '--all', '--yes'], { data });
      expect(readGpuWork(await calibrate(environment, data))?.layers).toMatchObject({ cpu: 0 });
      await expect.poll(children, { timeout: 30_000 }).toBe('');
    }
  });
});
