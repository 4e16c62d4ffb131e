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

/** Hashing that takes so many seconds, up to its end. */
function hash(timeLeft: TimeLeft, whole: number): number | undefined {
  for (let now = 0; now < whole; now++) timeLeft.after(at(now - whole, 'fingerprint', now / whole));
  return timeLeft.after(at(0, 'fingerprint', 1));
}

test('the time left starts at the planned time, and is longer on a busy machine', () => {
  expect(new TimeLeft(plan).after(at(0, 'fingerprint', 0))).toBe(310);
  const timeLeft = new TimeLeft(plan, 3);
  expect(timeLeft.after(at(0, 'fingerprint', 0))).toBe(930);
  expect(measure(timeLeft, 200, 100)).toBeCloseTo(200, -1);
});

test('an observed slowdown also applies to later stages', () => {
  expect(measure(new TimeLeft(plan), 600, 200)).toBeCloseTo(400 + 300, -1);
});

test('slow hashing raises the estimate for quantizing, but not for measuring', () => {
  expect(hash(new TimeLeft(plan), 15)).toBe(300);
  expect(hash(new TimeLeft(plan), 400)).toBeCloseTo(200 + 400, -1);
});

test('output that is not yet read back adds verification time at the end', () => {
  const leftWith = (shareRead: number): number | undefined => {
    const timeLeft = new TimeLeft([...plan, { stage: 'verify', seconds: 40 }]);
    return timeLeft.after(at(0, 'quantize', 0.5, { shareRead }));
  };
  expect([1, 0.25].map(leftWith)).toEqual([50, 80]);
});

test("a pause to reassign a lost machine's work affects the speed only if it lasts", () => {
  const paused = (seconds: number): number | undefined => {
    const timeLeft = new TimeLeft(plan);
    measure(timeLeft, 200, 100);
    timeLeft.after(at(100, 'measure', 0.5, { power: 0.5 }));
    return timeLeft.after(at(100 + seconds, 'measure', 0.505, { power: 0.5 }));
  };
  expect(paused(120)).toBeCloseTo(398, -1);
  expect(paused(1200)).toBeGreaterThan(2000);
});

test('the time left updates as soon as a machine leaves, and is unknown with no machines', () => {
  const timeLeft = new TimeLeft(plan);
  expect(measure(timeLeft, 200, 100)).toBe(200);
  expect(timeLeft.after(at(100, 'measure', 0.5, { power: 0.5 }))).toBe(400);
  expect(timeLeft.after(at(100, 'measure', 0.5, { power: 0 }))).toBeUndefined();
  // The hour without machines says nothing about their speed.
  expect(timeLeft.after(at(3700, 'measure', 0.5))).toBe(200);
});

test('the time left grows while there is no progress', () => {
  const timeLeft = new TimeLeft(plan);
  measure(timeLeft, 200, 100);
  expect(timeLeft.after(at(200, 'measure', 0.5))).toBeGreaterThan(380);
});

test('work from an earlier run does not count towards the speed', () => {
  const timeLeft = new TimeLeft(plan);
  timeLeft.after(at(0, 'measure', 0));
  timeLeft.after(at(1, 'measure', 0.8, { stageSecondsLeft: undefined }));
  expect(timeLeft.after(at(21, 'measure', 0.9))).toBe(120);
});

test('precomputed blocks do not count towards the speed', () => {
  const timeLeft = new TimeLeft(plan);
  timeLeft.after(at(0, 'quantize', 0));
  timeLeft.after(at(0.2, 'quantize', 0.3));
  const left = [10, 20, 50].map((seconds) =>
    timeLeft.after(at(seconds, 'quantize', 0.3 + seconds / 100)),
  );
  expect(left[2]).toBeCloseTo(20, 0);
});

test('an unplanned stage uses its own time estimate', () => {
  const timeLeft = new TimeLeft(plan);
  measure(timeLeft, 200, 200);
  expect(timeLeft.after(at(210, 'other', 0.5, { stageSecondsLeft: 7 }))).toBe(107);
});

test('a later stage of unknown time leaves the whole unknown', () => {
  const timeLeft = new TimeLeft([...plan, { stage: 'score', seconds: null }]);
  expect(measure(timeLeft, 200, 100)).toBeUndefined();
  expect(timeLeft.after(at(400, 'score', 0.5, { stageSecondsLeft: 7 }))).toBe(7);
});
