/**
 * Goal: what a build with other kernels has begun in the same places is never gone on with.
 * Method: a copy of this build that says other self-tests of two kernels, killed while it measures and
 * while it quantizes; then this one, with the same words.
 *
 * @module-tag long
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { readSelfTests } from '../../kernels/self-tests.mjs';
import type { RunEvent } from '../../proto/events/events.ts';
import { root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { copyProgram } from '../support/copy-program.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const SOURCE = join(root, 'fixtures', 'tiny-gemma4');
const MEASURE = ['imatrix', SOURCE, '--chunks', '64', '--ctx', '64'];
const QUANTIZE = ['quantize', SOURCE, '--type', 'Q4_K_M,Q6_K,Q5_K_M,Q2_K', '--name', 'tiny'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('other-build');
  copyProgram(at('program'));
  const { types, operations } = readSelfTests();
  const { silu, 'product I8': product } = operations;
  const chunks = at('program', 'build', 'chunks');
  for (const name of readdirSync(chunks).filter((each) => each.endsWith('.mjs'))) {
    const text = readFileSync(join(chunks, name), 'utf8');
    if (!text.includes(silu ?? expect.unreachable())) continue;
    const changed = [types['Q4_K'], product].reduce<string>(
      (before, digest) => before.replaceAll(digest ?? expect.unreachable(), 'f'.repeat(64)),
      text,
    );
    writeFileSync(join(chunks, name), changed);
  }
});
afterAll(() => scratch.remove());

/** Runs the other build on one slow thread, and kills it when so much of the stage is done. */
async function killAt(stage: string, share: number, args: readonly string[]): Promise<void> {
  const program = at('program', 'cli', 'quantd');
  const run = spawn(process.execPath, [program, ...args, '--threads', '1', '--json'], {
    env: { ...process.env, QUANTD_DATA: at('data'), QUANTD_ISA: 'scalar' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(run, 'exit');
  for await (const line of createInterface({ input: run.stdout })) {
    const event = JSON.parse(line) as RunEvent;
    const isThere = event.type === 'progress' && event.stage === stage;
    if (isThere && event.bytesDone >= share * event.bytesTotal) break;
  }
  process.kill(Number(readFileSync(at('data', 'lock'), 'utf8').split(' ')[0]), 'SIGKILL');
  run.kill('SIGKILL');
  await exited;
}

const noticesOf = (events: readonly Record<string, unknown>[]): unknown[] =>
  events.filter(({ type }) => type === 'notice').map(({ text }) => text);

test("a calibration started by a different build restarts, and gives this build's imatrix", async () => {
  await mustRunQuantd([...MEASURE, '--out', at('alone', 'matrix.gguf')]);
  const args = [...MEASURE, '--out', at('matrices', 'matrix.gguf')];
  await killAt('measure', 0.7, args);
  const [begun = ''] = readdirSync(at('data', 'measurements'));
  expect(readdirSync(at('data', 'measurements', begun)).length).toBeGreaterThan(0);
  const run = await mustRunQuantd([...args, '--json'], { data: at('data') });
  expect(noticesOf(parseEvents(run))).toContainEqual(
    expect.stringContaining('restarting the measurement'),
  );
  expect(digestsOf(at('matrices'))).toEqual(digestsOf(at('alone')));
  expect(readdirSync(at('data', 'measurements'))).toEqual([]);
});

test('outputs from a different build restart, and a finished one is not reported as done', async () => {
  const args = [...QUANTIZE, '--out', at('out')];
  await mustRunQuantd([...QUANTIZE, '--out', at('reference')]);
  await killAt('quantize', 0.6, args);
  const run = await mustRunQuantd([...args, '--json'], { data: at('data') });
  expect(noticesOf(parseEvents(run))).toContainEqual(
    expect.stringContaining('computes different blocks'),
  );
  expect(digestsOf(at('out'))).toEqual(digestsOf(at('reference')));

  const program = at('program', 'cli', 'quantd');
  const other = spawn(process.execPath, [program, ...QUANTIZE, '--out', at('theirs')], {
    env: { ...process.env, QUANTD_DATA: at('data') },
    stdio: 'ignore',
  });
  expect(await once(other, 'exit')).toEqual([0, null]);
  const refused = await runQuantd([...QUANTIZE, '--out', at('theirs'), '--json']);
  expect(parseEvents(refused).at(-1)).toMatchObject({ code: 'QD-6001', exit: 2 });
});
