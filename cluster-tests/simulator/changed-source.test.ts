/**
 * Goal: nothing that was computed from a changed source survives, also if the run is killed before it notices.
 * Method: the simulator overwrites the weights at several points of a run, and restores them. The command then has to
 * give the files, imatrix, Gram matrices and scores of an undisturbed run.
 */

import { expect, test } from 'vitest';
import { sampleCases } from '../support/soak.ts';
import { expectEvents, findEventMs } from './expect-events.ts';
import { calmCalibration, calmScenario, type PlannedFailure, type Scenario } from './scenario.ts';
import {
  type Outcome,
  simulate,
  simulateBest,
  simulateMeasure,
  simulateStreamedMeasure,
} from './simulate.ts';

type Simulate = (trouble: Partial<Scenario>) => Promise<Outcome>;

const TENTHS = [1, 2, 3, 4, 5, 6, 7, 8, 9];
const TROUBLED = { kind: 'troubled', calmFromMs: 600_000 } as const;

/** Changes the source after each of these tenths of the run. At even ones, the coordinator is killed right afterwards. */
async function changeSourceDuring(run: Simulate, tenths: readonly number[]): Promise<void> {
  const endMs = findEventMs(await run(TROUBLED), /has done all/);
  const faults: string[] = [];
  for (const tenth of tenths) {
    const atMs = (tenth * endMs) / 10;
    const change: PlannedFailure = {
      atMs,
      machine: 0,
      what: { kind: 'changed source', forMs: endMs },
    };
    const kill: PlannedFailure = {
      atMs: atMs + endMs / 50,
      machine: 0,
      what: { kind: 'kill', awayMs: 10 },
    };
    const outcome = await run({
      ...TROUBLED,
      misfortunes: tenth % 2 === 0 ? [change, kill] : [change],
    });
    expectEvents(outcome, [/source is overwritten/, /has done all/]);
    faults.push(...outcome.faults);
  }
  expect(new Set(faults)).toEqual(new Set(['QD-6208']));
}

test.each([
  ['one machine', calmScenario(0)],
  ['workers alone', { ...calmScenario(2), coordinatorWorks: false }],
  ['outputs on workers', { ...calmScenario(2), outputs: 'collected' } as const],
])('no block of a changed source survives: %s', (_, machines) =>
  changeSourceDuring(
    (trouble) => simulate(1, { scenario: { ...machines, ...trouble }, traced: true }),
    TENTHS,
  ),
);

test.each([
  ['one machine', simulateMeasure, calmCalibration(0)],
  ['a cluster', simulateMeasure, calmCalibration(2)],
  ['workers alone', simulateMeasure, { ...calmCalibration(2), coordinatorWorks: false }],
  ['a stream', simulateStreamedMeasure, calmCalibration(0)],
])(
  'no sums or Gram matrices of a changed source survive: %s',
  { tags: 'long' },
  (_, run, machines) =>
    changeSourceDuring(
      (trouble) => run(2, { scenario: { ...machines, ...trouble }, traced: true }),
      sampleCases(TENTHS, [1, 4]),
    ),
);

test.each([0, 2])(
  'no probes or scores of a changed source survive --best with %i workers',
  { tags: 'long' },
  (workers) =>
    changeSourceDuring(
      (trouble) =>
        simulateBest(1, {
          scenario: { ...calmCalibration(workers), best: 'MIXR', ...trouble },
          traced: true,
        }),
      sampleCases(TENTHS, [2, 7]),
    ),
);
