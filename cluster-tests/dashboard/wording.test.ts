/** The figures and sentences that the page words itself. */

import { expect, test } from 'vitest';
import { durationText } from '../../cli/format.ts';
import { savingText } from '../../cli/page/wording.ts';
import type { RunEstimate } from '../../proto/events/estimate.ts';

test('rounds times as far as an estimate is good', () => {
  expect([1, 42, 58, 610, 3100, 9000, 100_000].map(durationText)).toEqual([
    '5 seconds',
    '40 seconds',
    '1 minute',
    '10 minutes',
    '50 minutes',
    '2.5 hours',
    '28 hours',
  ]);
});

test('counts only the stages that another machine could share', () => {
  const stages = [
    { stage: 'download', seconds: 7200 },
    { stage: 'measure', seconds: 1200 },
  ] as const;
  const estimate = { seconds: 8400, stages } as Partial<RunEstimate> as RunEstimate;
  expect(savingText(estimate)).toBe('a second one saves up to 10 minutes');
  expect(savingText({ ...estimate, aloneSeconds: 8700 })).toBe('save about 5 minutes');
  expect(savingText({ ...estimate, stages: [stages[0]] })).toBe('would save little time');
});
