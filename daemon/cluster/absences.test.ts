import { expect, test } from 'vitest';
import type { Links, NetworkListener } from '../ports/index.ts';
import { Absences } from './absences.ts';

test("the reason for a member's absence is reported once, until it reconnects", () => {
  let listener: NetworkListener = {};
  const network: Pick<Links, 'listen'> = {
    listen: (given) => {
      listener = given;
      return () => undefined;
    },
  };
  const absences = new Absences(network, () => 5000);
  const refuse = (): boolean => absences.refused('a', 'it runs quantd 0.1.0', '0.1.0');
  expect([refuse(), refuse()]).toEqual([true, false]);
  // What it said itself stays, although calls come to nothing too.
  absences.unreachable('a', 'no answer');
  expect(absences.of('a')).toEqual({ why: 'it runs quantd 0.1.0', version: '0.1.0' });

  listener.disconnected?.('a');
  expect(absences.of('a')).toEqual({ lastSeenMs: 5000 });
  absences.unreachable('a', 'no answer');
  expect(absences.of('a')).toEqual({ lastSeenMs: 5000, why: 'no answer' });
  expect(refuse()).toBe(true);
});
