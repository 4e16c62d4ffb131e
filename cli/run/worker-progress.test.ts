import { expect, test, vi } from 'vitest';
import type { HelpView } from '../../proto/reports/status.ts';
import type { Client } from '../client/client.ts';
import { printJson } from '../format.ts';
import { finishedText, workingText } from '../views/status-view.ts';
import { HelpLines } from './worker-progress.ts';

const nas: HelpView = { machine: 'nas', steps: 0, sourceBytes: 0, outputs: 0 };

vi.mock('../format.ts', { spy: true });

test('a daemon reports when it starts and stops working for another machine', async () => {
  const answers: HelpView[][] = [[], [nas], [{ ...nas, steps: 480 }], []];
  const client = { status: async () => ({ helps: answers.shift() }) } as unknown as Client;
  const output: object[] = [];
  vi.mocked(printJson).mockImplementation((value) => output.push(value));
  const lines = await HelpLines.open(client, true);
  for (const _ of [...answers]) await lines.look();
  expect(output).toEqual([
    { type: 'helps', helps: [nas] },
    { type: 'helps', helps: [] },
  ]);
});

test('summarizes the work done for another machine in one line', () => {
  expect(workingText(nas)).toBe('working for nas: preparing');
  expect(finishedText({ ...nas, steps: 112 })).toBe('finished 112 calibration steps for nas');
  expect(workingText({ ...nas, steps: 480, sourceBytes: 2 ** 30, outputs: 1 })).toBe(
    'working for nas: 480 calibration steps, 1.00 GiB of quantization, 1 output on this disk',
  );
});
