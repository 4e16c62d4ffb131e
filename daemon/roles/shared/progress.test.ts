import { expect, test } from 'vitest';
import type { EventOf } from '../../../proto/events/events.ts';
import type { Clock } from '../../ports/index.ts';
import { Progress } from './progress.ts';

test('neither earlier work nor the preparation counts for the time that is left', () => {
  let nowMs = 0;
  const reported: EventOf<'progress'>[] = [];
  const clock = { now: () => nowMs } as Clock;
  const progress = new Progress(clock, (event) => reported.push(event as EventOf<'progress'>));
  progress.begin('measure', 1000);
  for (let group = 0; group < 9; group++) progress.addEarlier(100);
  expect(reported.at(-1)).toMatchObject({ bytesDone: 900, bytesPerSecond: 0 });
  expect(reported.at(-1)).not.toHaveProperty('secondsLeft');
  // A worker reports while it repeats steps that are counted already.
  progress.add(0);
  nowMs += 60_000;
  for (let step = 0; step < 11; step++) {
    progress.add(1);
    nowMs += 1000;
  }
  expect(reported.at(-1)).toMatchObject({ bytesDone: 911, bytesPerSecond: 1, secondsLeft: 89 });
});
