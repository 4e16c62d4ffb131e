import { expect, test } from 'vitest';
import { type Moment, TimeLeft } from './time-left.ts';

const plan = [
  { stage: 'fingerprint', seconds: 10 },
  { stage: 'measure', seconds: 200 },
  { stage: 'quantize', seconds: 100 },
];

function at(seconds: number, stage: string, share: number, more: Partial<Moment> = {}): Moment {
  return { seconds, stage, share, stageSecondsLeft: share > 0 ? 1 : undefined, power: 1, ...more };
}

/** Measuring up to `until`, on machines that need `whole` seconds for it. */
function measure(timeLeft: TimeLeft, whole: number, until: number): number | undefined {
  for (let now = 0; now < until; now++) timeLeft.after(at(now, 'measure', now / whole));
  return timeLeft.after(at(until, 'measure', until / whole));
}

test('it begins with the time of the plan, and counts down while a file is hashed', () => {
  const timeLeft = new TimeLeft(plan);
  expect(timeLeft.after(at(0, 'fingerprint', 0))).toBe(310);
  expect(timeLeft.after(at(4, 'fingerprint', 0))).toBe(306);
  expect(timeLeft.after(at(400, 'fingerprint', 0))).toBe(301);
});

test('machines that are three times as slow are so in later stages too', () => {
  expect(measure(new TimeLeft(plan), 600, 200)).toBeCloseTo(400 + 300, -1);
});

test('slow hashing counts until a long stage has shown its speed', () => {
  const timeLeft = new TimeLeft(plan);
  timeLeft.after(at(-100, 'fingerprint', 0));
  const hashed = timeLeft.after(at(0, 'fingerprint', 1, { stageSecondsLeft: undefined }));
  expect(hashed).toBeGreaterThan(2900);
  expect(measure(timeLeft, 200, 100)).toBeCloseTo(200, -1);
});

test('a machine that leaves counts at once, and without any there is no time', () => {
  const timeLeft = new TimeLeft(plan);
  expect(measure(timeLeft, 200, 100)).toBe(200);
  expect(timeLeft.after(at(100, 'measure', 0.5, { power: 0.5 }))).toBe(400);
  expect(timeLeft.after(at(100, 'measure', 0.5, { power: 0 }))).toBeUndefined();
  // The hour without machines says nothing about their speed.
  expect(timeLeft.after(at(3700, 'measure', 0.5))).toBe(200);
});

test('it grows while nothing gets done', () => {
  const timeLeft = new TimeLeft(plan);
  measure(timeLeft, 200, 100);
  expect(timeLeft.after(at(200, 'measure', 0.5))).toBeGreaterThan(380);
});

test('what an earlier run has done is no speed', () => {
  const timeLeft = new TimeLeft(plan);
  timeLeft.after(at(0, 'measure', 0));
  timeLeft.after(at(1, 'measure', 0.8, { stageSecondsLeft: undefined }));
  expect(timeLeft.after(at(21, 'measure', 0.9))).toBe(120);
});

test('nor are blocks that were made ahead', () => {
  const timeLeft = new TimeLeft(plan);
  timeLeft.after(at(0, 'quantize', 0));
  timeLeft.after(at(0.2, 'quantize', 0.3));
  const left = [10, 20, 50].map((seconds) =>
    timeLeft.after(at(seconds, 'quantize', 0.3 + seconds / 100)),
  );
  expect(left[2]).toBeCloseTo(20, 0);
});

test('a stage that the plan does not know counts with its own time', () => {
  const timeLeft = new TimeLeft(plan);
  measure(timeLeft, 200, 200);
  expect(timeLeft.after(at(210, 'other', 0.5, { stageSecondsLeft: 7 }))).toBe(107);
});

test('a later stage of unknown time leaves the whole unknown', () => {
  const timeLeft = new TimeLeft([...plan, { stage: 'score', seconds: null }]);
  expect(measure(timeLeft, 200, 100)).toBeUndefined();
  expect(timeLeft.after(at(400, 'score', 0.5, { stageSecondsLeft: 7 }))).toBe(7);
});
