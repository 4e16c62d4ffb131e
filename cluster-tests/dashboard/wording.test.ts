/** The page recognizes and rewords hints by their text, so a changed hint must not slip past it. */

import { expect, test } from 'vitest';
import { durationText } from '../../cli/format.ts';
import { importFaults } from '../../cli/import/faults.ts';
import { needsName, needsToken, rewordHint, savingText } from '../../cli/page/wording.ts';
import { hubFaults } from '../../daemon/adapters/hub/hub-faults.ts';
import { outputFaults } from '../../daemon/roles/shared/faults.ts';
import type { RunEstimate } from '../../proto/events/estimate.ts';

const { repositoryMissing, tokenWanted, tokenRefused, badToken, licenceNotAccepted } = hubFaults;
const TOKEN_FAULTS = [repositoryMissing, tokenWanted, tokenRefused, badToken];

test('offers the field that fixes a fault', () => {
  expect(TOKEN_FAULTS.filter((fault) => !needsToken(fault))).toEqual([]);
  expect(needsToken(licenceNotAccepted)).toBe(false);
  expect(needsName(importFaults.nameTaken)).toBe(true);
});

test.each([
  ...TOKEN_FAULTS,
  licenceNotAccepted,
  hubFaults.unreachable,
  hubFaults.forbidden,
  outputFaults.otherPlan,
  outputFaults.foreignFile,
  importFaults.nameTaken,
])('the hint of $code names no option or variable', ({ hint }) => {
  expect(rewordHint(hint)).not.toMatch(/--\w|HF_|command/);
});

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
