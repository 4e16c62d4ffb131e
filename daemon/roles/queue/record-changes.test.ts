/** Goal: the time of every attempt counts once. Method: a record that ends and continues at given dates. */

import { expect, test } from 'vitest';
import { RECORD_VERSION, type RunRecord } from '../../../proto/formats/run-record.ts';
import { runRequest } from '../../../proto/requests/requests.ts';
import { continued, endedRecord } from './record-changes.ts';

const began = new Date(0).toISOString();
const running: RunRecord = {
  v: RECORD_VERSION,
  run: 1,
  state: 'runs',
  request: runRequest.parse({ kind: 'quantize', source: '/m', out: '/out', types: ['Q8_0'] }),
  isBeside: false,
  asked: began,
  began,
  secondsBefore: 20,
  crashes: 0,
};

test.each(['failed', 'stopped', 'paused'] as const)('a %s run keeps its time', (state) => {
  const waiting = continued(endedRecord(running, state, undefined, new Date(480_000)));
  expect(waiting.secondsBefore).toBe(500);
  const failedInQueue = endedRecord(waiting, 'failed', undefined, new Date(900_000));
  expect(continued(failedInQueue).secondsBefore).toBe(500);
});
