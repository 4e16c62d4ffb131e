/** Goal: `--json` prints what scripts rely on, also of a run that ends while `attach` starts. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { ReportedFault } from '../client/client.ts';
import { eventsOfRun } from '../client/run-files.ts';
import { JsonEvents } from './json-events.ts';

test('once work is done, progress events carry the time left of the run, or else of the stage', () => {
  const events = new JsonEvents();
  const at = (seconds: number, bytesDone: number, more: Partial<EventOf<'progress'>> = {}) => {
    const counts = { bytesDone, bytesTotal: 100, bytesPerSecond: 0 };
    const event = { type: 'progress', stage: 'measure', ...counts, ...more } as const;
    return events.complete(event, 1000 * seconds);
  };
  expect(at(10, 0)).not.toHaveProperty('secondsLeft');
  expect(at(12, 20)).toMatchObject({ secondsLeft: 8, stageSecondsLeft: 8 });
  expect(at(13, 30, { stageSecondsLeft: 5 })).toMatchObject({ secondsLeft: 5 });
  const known = at(14, 40, { secondsLeft: 60 });
  expect(known).toMatchObject({ secondsLeft: 60 });
  expect(known).not.toHaveProperty('stageSecondsLeft');
  expect(at(15, 100, { stage: 'verify' })).toMatchObject({ secondsLeft: 0 });
});

test('a run that the daemon no longer has is read from the disk, if it has ended', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quantd-attach-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, 'runs'));
  const record = { v: 1, run: 1, state: 'done', request: { kind: 'quantize' } };
  writeFileSync(join(directory, 'runs', '1.json'), JSON.stringify(record));
  writeFileSync(join(directory, 'runs', '1.ndjson'), '{"type":"done"}\n');
  const follow = (): never => {
    throw new ReportedFault({ code: 'QD-7101', exit: 2, what: 'no such run', hint: '' });
  };
  const events: RunEvent[] = [];
  for await (const event of eventsOfRun({ follow }, directory, 1)) events.push(event);
  expect(events).toEqual([{ type: 'done' }]);
  await expect(eventsOfRun({ follow }, directory, 2).next()).rejects.toThrow('no such run');
});
