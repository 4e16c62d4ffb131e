/**
 * Goal: what a plan says is what is then made, and it makes nothing itself.
 * Method: plans of embedded models beside the files of the same run, to the byte; what a
 * cluster lacks, without another machine and with one that offers too little.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import { encodeSpeeds, parseSpeeds, SPEEDS_FILE } from '../../proto/formats/speeds.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { startCoordinator, untilConnected } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, type Run, runQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('plan');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

const SOURCE = 'fixtures/tiny-gemma4';
const at = (...parts: string[]): string => join(scratch.path, ...parts);

interface PlannedOutput {
  readonly file: string;
  readonly bytes: number;
}

const eventOf = (run: Run, type: string): Record<string, unknown> => {
  const found = parseEvents(run).find((event) => event['type'] === type);
  if (found === undefined) throw new Error(`no event ${type}: ${run.stdout}`);
  return found;
};
const outputsOf = (run: Run): readonly PlannedOutput[] =>
  eventOf(run, 'plan')['outputs'] as PlannedOutput[];
const estimateOf = (run: Run): RunEstimate => eventOf(run, 'estimate') as never;

test('planned sizes match the actual file sizes', async () => {
  // The name of the text and the number of its chunks stand in the header.
  const measured = ['--calibration', 'default', '--chunks', '2', '--ctx', '64'];
  const args = [SOURCE, '--type', 'IQ2_XS,Q3_K_M,Q8_0', ...measured, '--out', at('made'), '--json'];
  const planned = await mustRunQuantd(['plan', ...args]);
  expect(existsSync(at('made'))).toBe(false);
  await mustRunQuantd(['quantize', ...args]);
  const made = outputsOf(planned).map(({ file }) => ({
    file,
    bytes: statSync(at('made', file)).size,
  }));
  expect(outputsOf(planned).map(({ file, bytes }) => ({ file, bytes }))).toEqual(made);
  const files = readdirSync(at('made')).filter((file) => /^[^.].*\.gguf$/.test(file));
  expect(files).toHaveLength(made.length + 1);
  const { outputBytes, faults, seconds, peers } = estimateOf(planned);
  expect(outputBytes).toBe(made.reduce((sum, { bytes }) => sum + bytes, 0));
  expect(faults).toEqual([]);
  expect(seconds).toBeGreaterThan(0);
  expect(peers).toMatchObject([{ isLocal: true, share: 1, fetchBytes: 0 }]);
});

test('the next daemon plans and runs with the remembered benchmarks', async () => {
  const data = at('remembering');
  // A run with this many tokens estimates its time left.
  const measured = ['--calibration', 'default', '--chunks', '16', '--solo'];
  const args = [SOURCE, '--type', 'Q4_K_M', ...measured, '--out', at('timed'), '--json'];
  const planQuantizing = async (): Promise<number> => {
    const { stages } = estimateOf(await mustRunQuantd(['plan', ...args], { data }));
    return stages.find(({ stage }) => stage === 'quantize')?.seconds ?? Number.NaN;
  };
  const first = await planQuantizing();
  // Now the processor seems to have been a million times as fast, while the benchmarks took the same time.
  const file = join(data, SPEEDS_FILE);
  const edited = encodeSpeeds(
    [...parseSpeeds(readFileSync(file))].map(([key, timing]) => {
      return [key, { ...timing, probeSeconds: (timing.probeSeconds ?? 1) / 1e6 }];
    }),
  );
  writeFileSync(file, edited);
  expect(await planQuantizing()).toBeGreaterThan(1000 * first);
  await mustRunQuantd(['quantize', ...args, '--yes'], { data });
  expect(readFileSync(file, 'utf8')).toBe(new TextDecoder().decode(edited));
});

test('plans a model that has an integer tensor', async () => {
  const args = ['fixtures/published/deepseek4', '--type', 'Q4_K_M', '--out', at('none'), '--json'];
  expect(estimateOf(await mustRunQuantd(['plan', ...args])).seconds).toBeGreaterThan(0);
});

test('plan reports how much disk space a cluster lacks, and exits with 3', async () => {
  const coordinator = await startCoordinator(scratch.path);
  const args = ['plan', SOURCE, '--type', 'Q8_0', '--out', at('none'), '--json'];
  const plan = (): Promise<Run> => runQuantd(args, { data: coordinator.data });
  const alone = await plan();
  expect(estimateOf(alone)).toMatchObject({ seconds: null, faults: [{ code: 'QD-6403' }] });
  expect(alone.code).toBe(3);
  // The model has 9.3 MiB.
  const offers = ['--name', 'pi', '--threads', '1', '--disk', '4MiB'];
  await startDaemon(['join', coordinator.token, ...offers], { data: at('data-pi') });
  await untilConnected(coordinator, ['pi']);
  const together = await plan();
  const { faults, peers, sourceBytes } = estimateOf(together);
  expect(faults).toMatchObject([{ code: 'QD-6402' }]);
  expect(faults[0]?.remedies).toContainEqual({ kind: 'disk', name: 'pi', bytes: 6 * 2 ** 20 });
  const pi = peers.find(({ name }) => name === 'pi');
  expect(pi?.diskBytes).toBeLessThanOrEqual(4 * 2 ** 20);
  expect(pi?.share).toBeCloseTo((pi?.diskBytes ?? 0) / sourceBytes, 2);
  expect(together.code).toBe(3);
});
