/** Goal: a run prints what its user needs, and no more. Method: recorded events, shown as text. */

import { expect, test } from 'vitest';
import type { EventOf } from '../../proto/events/events.ts';
import { showEvents } from './show-run.ts';

test.each([
  ['measure', true],
  ['search', false],
  ['score', false],
] as const)('shows the machine table only after measuring (stage %s: %s)', (stage, isShown) => {
  let text = '';
  const write = (more: string): void => {
    text += more;
  };
  const out = { write } as unknown as NodeJS.WriteStream;
  const progress = { type: 'progress', stage, bytesDone: 1, bytesTotal: 1 } as EventOf<'progress'>;
  const peers = [{ name: 'attic', leases: 1, steps: 48, sourceBytes: 0, sumsBytes: 0 }];
  const screen = { out, err: out, json: false, machine: 'desk' };
  showEvents([progress, { type: 'measured', peers, stateBytes: 0, sumsBytes: 0 }], screen);
  expect(text.includes('attic')).toBe(isShown);
});
