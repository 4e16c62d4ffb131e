/**
 * Goal: a file that is overwritten during a run leaves nothing wrong behind, even with its mtime restored.
 * Method: real commands on the slowest kernels. Their repetition must give the results of an undisturbed run.
 *
 * @module-tag long
 */

import { chmodSync, cpSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { root } from '../support/built.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const CALIBRATION = '--calibration default --chunks 40 --ctx 128'.split(' ');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const weights = (): string => at('model', 'model.safetensors');

beforeEach(async () => {
  scratch = await makeScratch('changed-source');
  cpSync(join(root, 'fixtures/published/llama3'), at('model'), { recursive: true });
  resetMtime(weights());
});
afterEach(() => scratch.remove());

function resetMtime(file: string): void {
  utimesSync(file, 1e9, 1e9);
}

/** Flips a low bit of the 16-bit numbers in the file's second half. A second call restores them. */
function flipBits(file: string): void {
  const bytes = readFileSync(file);
  for (let offset = bytes.length - 2; offset > bytes.length / 2; offset -= 2)
    bytes.writeUInt8(bytes.readUInt8(offset) ^ 32, offset);
  writeFileSync(file, bytes, { flag: 'r+' });
  resetMtime(file);
}

/** Calls `disturb` when the stage begins, while the daemon is stopped. Resolves with the last event. */
async function runDisturbed(args: readonly string[], stage: string, disturb: () => void) {
  const run = startRun([...args, '--solo', '--threads', '1', '--json'], at('data'), {
    QUANTD_ISA: 'scalar',
  });
  await run.until((event: RunEvent) => event.type === 'progress' && event.stage === stage);
  const pid = Number.parseInt(readFileSync(at('data', 'lock'), 'utf8'), 10);
  process.kill(pid, 'SIGSTOP');
  disturb();
  process.kill(pid, 'SIGCONT');
  return await run.done.catch(() => run.events.at(-1));
}

const quantize = (out: string, options: readonly string[]) => [
  'quantize',
  at('model'),
  ...options,
  '--out',
  at(out),
];

async function expectUndisturbedFiles(options: readonly string[]): Promise<void> {
  await mustRunQuantd([...quantize('out', options), '--solo'], { data: at('data') });
  await mustRunQuantd(quantize('undisturbed', options));
  expect(digestsOf(at('out')).size).toBeGreaterThan(0);
  expect(digestsOf(at('out'))).toEqual(digestsOf(at('undisturbed')));
}

test('no sums or Gram matrices survive weights that are changed and restored', async () => {
  const options = ['--type', 'Q4_K_M', '--refine', ...CALIBRATION];
  const end = await runDisturbed(quantize('out', options), 'measure', () => flipBits(weights()));
  expect(end).toMatchObject({ code: 'QD-6208', file: 'model.safetensors' });
  flipBits(weights());
  await expectUndisturbedFiles(options);
});

test('the same command succeeds if the new weights stay', async () => {
  const options = ['--type', 'IQ3_S,IQ4_XS,IQ4_NL,Q5_K_S'];
  const end = await runDisturbed(quantize('out', options), 'quantize', () => flipBits(weights()));
  expect(end).toMatchObject({ code: 'QD-6208' });
  await expectUndisturbedFiles(options);
});

test('chmod does not end a run', async () => {
  const args = quantize('out', ['--type', 'Q4_K_M', ...CALIBRATION, '--chunks', '8']);
  const end = await runDisturbed(args, 'measure', () => chmodSync(weights(), 0o600));
  expect(end).toMatchObject({ type: 'done' });
  await expectUndisturbedFiles(['--type', 'Q4_K_M', ...CALIBRATION, '--chunks', '8']);
});

test.each([
  ['generation_config.json', 'quantize', ['--type', 'IQ3_S,IQ4_XS,IQ4_NL,Q5_K_S']],
  ['model.safetensors', 'measure', ['--type', 'Q4_K_M', ...CALIBRATION, '--chunks', '8']],
])('touching %s does not end a run', async (file, stage, options) => {
  const touch = (): void => utimesSync(at('model', file), 2e9, 2e9);
  expect(await runDisturbed(quantize('out', options), stage, touch)).toMatchObject({
    type: 'done',
  });
  await expectUndisturbedFiles(options);
});

test('no score survives a GGUF that is changed and restored', async () => {
  const file = at('model.gguf');
  await mustRunQuantd(['convert', at('model'), '--type', 'F16', '--out', file]);
  resetMtime(file);
  const args = ['score', at('model'), file, '--chunks', '2'];
  expect(await runDisturbed(args, 'score', () => flipBits(file))).toMatchObject({
    code: 'QD-6208',
  });
  flipBits(file);
  const resumed = await mustRunQuantd([...args, '--solo', '--json'], { data: at('data') });
  const undisturbed = await mustRunQuantd([...args, '--json']);
  const [found, expected] = [resumed, undisturbed].map(
    (run) => parseEvents(run).find(({ type }) => type === 'score')?.['all'],
  );
  expect(expected).toBeDefined();
  expect(found).toEqual(expected);
});
