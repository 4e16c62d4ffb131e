/** Goal: the commands store `--gpu`, explain a card that is off, and tell a size from an index. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { stopIdleDaemon } from '../../cli/client/daemon.ts';
import type { LimitsFile } from '../../proto/formats/limits-file.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { typeOn } from './lab.ts';

const scratch = await makeScratch('gpu-limit');
afterAll(scratch.remove);

const quantize = ['quantize', 'fixtures/tiny-gemma4', '--out', join(scratch.path, 'out'), '--yes'];

test('a card that has computed wrongly stays off for a run, until quantd limits turns it on', async () => {
  const machine = { data: join(scratch.path, 'data') };
  onTestFinished(async () => void (await stopIdleDaemon(machine.data)));
  const gpuMismatch = { why: 'RTX 3060 has computed wrongly', atMs: Date.UTC(2027, 0, 5) };
  const stored: LimitsFile = { version: 2, options: { gpu: '1' }, pauses: [], gpuMismatch };
  expect(await typeOn(machine, 'limits', '--gpu', '1')).toBe('limits   --gpu 1\n');
  writeFileSync(join(machine.data, 'limits'), JSON.stringify(stored));

  const { stderr } = await mustRunQuantd([...quantize, '--type', 'Q8_0', '--gpu', 'on'], machine);
  expect(stderr).toContain('--gpu on does not apply, because the card is off');
  expect((await typeOn(machine, 'limits')).split('\n')).toEqual([
    'limits   --gpu 1',
    'gpu      off: on 2027-01-05, RTX 3060 has computed wrongly',
    '  hint: to try it again: quantd limits --gpu 1',
    '',
  ]);
  expect(await typeOn(machine, 'limits', '--gpu', '1')).toBe('limits   --gpu 1\n');
  expect(await typeOn(machine, 'limits', '--gpu', 'default')).toBe('limits   none\n');
});

test.each([
  ['12GB', '--vram 12GB'],
  ['8G', '--vram 8G'],
  ['24', '--vram 24GB'],
  ['cuda', 'nvidia-smi'],
])('--gpu %s is refused, with a hint at %s', async (value, hint) => {
  const { code, stderr } = await runQuantd([...quantize, '--best', '--gpu', value]);
  expect([code, stderr]).toEqual([2, expect.stringContaining(hint)]);
});
