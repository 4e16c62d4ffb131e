/**
 * Goal: a machine with an Arm processor measures and quantizes whole models to the same bytes, alone
 * and in a cluster with machines of the other kind.
 * Method: the whole program, Node included, runs in an emulator of that processor; every file is
 * compared with what this machine makes by itself. Read first: emulated-arm.mjs.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { PINNED_TUNING } from '../tune/pinned-tuning.ts';

const { QUANTD_ARM_PROGRAM: reported = '[]' } = process.env;
const program = JSON.parse(reported) as string[];

// A type of each family of fits, those that need an importance among them.
const TYPES = 'Q4_K_M,Q2_K,Q6_K,Q5_0,IQ4_XS,IQ3_XXS,IQ2_XS,IQ1_M,TQ2_0';
// Layers that share keys and values have no importance of their own for them.
const TYPES_WITHOUT = 'Q4_K_M,Q2_K,Q6_K,Q5_0,IQ4_XS,TQ2_0';
const WHOLE = ['--chunks', '3', '--ctx', '512'];
// Three groups: a machine that joins in gets one of them.
const GROUPS = ['--chunks', '40', '--ctx', '64'];
// An emulator takes some thirty times as long.
const RUN_MS_MAX = 600_000;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  expect(program).toHaveLength(2);
  scratch = await makeScratch('arm');
});
afterEach(() => endDaemons());
afterAll(() => scratch.remove());

interface TypeChoice {
  readonly source: string;
  readonly types: string;
  readonly calibration: readonly string[];
}

const args = ({ source, types, calibration }: TypeChoice, out: string): string[] => [
  ...['quantize', `fixtures/${source}`, '--type', types, '--name', 'm', '--json'],
  ...['--calibration', 'default', ...calibration, '--out', join(scratch.path, out)],
];

/** What this machine makes by itself. */
async function alone(choice: TypeChoice, out: string): Promise<Map<string, string>> {
  await mustRunQuantd([...args(choice, out), '--solo']);
  const digests = digestsOf(join(scratch.path, out));
  expect(digests.size).toBe(1 + choice.types.split(',').length);
  return digests;
}

test.each([
  ['tiny-gemma4', TYPES],
  ['tiny-gemma4-k', TYPES],
  ['tiny-gemma4-e', TYPES_WITHOUT],
])(
  'an Arm machine produces the same imatrix and outputs for %s',
  async (source, types) => {
    const choice = { source, types, calibration: WHOLE };
    const reference = await alone(choice, `${source}-alone`);
    const up = ['up', '--name', 'arm', '--listen', '127.0.0.1:0'];
    const arm = await startDaemon(up, { data: join(scratch.path, `${source}-data`), program });
    const run = startRun(args(choice, source), arm.data);
    expect(await run.until(({ type }) => type === 'plan')).toMatchObject({ isa: 'neon' });
    await run.done;
    expect(digestsOf(join(scratch.path, source))).toEqual(reference);
  },
  RUN_MS_MAX,
);

test(
  'a mixed Arm and x86 cluster shares the work, and produces identical files',
  async () => {
    const choice = { source: 'tiny-gemma4', types: TYPES, calibration: GROUPS };
    const reference = await alone(choice, 'both-alone');
    const coordinator = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'arm', program }]);
    const run = startRun([...args(choice, 'both'), '--replicas', '2'], coordinator.data);
    const { peers } = await run.done;
    expect(digestsOf(join(scratch.path, 'both'))).toEqual(reference);
    const measured = run.events.find((event) => event.type === 'measured');
    const steps = measured?.peers.find(({ name }) => name === 'arm')?.steps ?? 0;
    const units = peers.find(({ name }) => name === 'arm')?.units ?? 0;
    console.log(`the Arm machine measured ${steps} steps and made ${units} units`);
    expect(steps).toBeGreaterThan(0);
    expect(units).toBeGreaterThan(0);
  },
  RUN_MS_MAX,
);

test(
  'an Arm machine tunes a file to the pinned digest',
  async () => {
    const { source, quantizeOptions, input, tuneOptions, sha256 } = PINNED_TUNING;
    const folder = join(scratch.path, 'tune');
    await mustRunQuantd(['quantize', source, ...quantizeOptions, '--out', folder]);
    const up = ['up', '--name', 'arm', '--listen', '127.0.0.1:0'];
    const arm = await startDaemon(up, { data: join(scratch.path, 'tune-data'), program });
    const files = [source, join(folder, input), '--out', join(folder, 'tuned.gguf')];
    await startRun(['tune', ...files, ...tuneOptions, '--score-chunks=0', '--json'], arm.data).done;
    expect(digestsOf(folder).get('tuned.gguf')).toBe(sha256);
  },
  RUN_MS_MAX,
);
