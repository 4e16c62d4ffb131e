/**
 * Goal: resuming, streaming and releasing work under the file rules of Windows, some of which Wine does not enforce.
 * Method: every process loads windows-rules.cjs. If outputs change on purpose, copy the new digests to digests.json.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { launcher, root } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';
import type { Machine } from './machine.ts';
import { BEST, BEST_FILE, linuxDigests, prepareMachine, scenarios } from './scenarios.ts';

const RULES = join(root, 'cluster-tests/platforms/windows-rules.cjs');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let machine: Machine;
beforeAll(async () => {
  scratch = await makeScratch('strict');
  machine = prepareMachine(scratch.path, {
    command: [process.execPath, launcher],
    environment: { NODE_OPTIONS: `--require "${RULES}"`, HOME: scratch.path },
    separator: '/',
  });
});
afterAll(() => scratch.remove());

test('strict mode rejects the file operations that Windows rejects', () => {
  const script = `
    import { mkdir, open, rename, symlink } from 'node:fs/promises';
    import { setTimeout } from 'node:timers/promises';
    const report = (work) => work.then(() => console.log('allowed'), (error) => console.log(error.message));
    await mkdir('out', { recursive: true });
    await report(mkdir('out'));
    const handle = await open('a', 'a');
    await report(handle.truncate(0));
    await report(symlink('a', 'b'));
    await report(rename('a', 'b'));
    await setTimeout(50);
    await report(rename('a', 'b'));
    await handle.close();
    await report(rename('a', 'b'));`;
  const args = ['--require', RULES, '--input-type=module', '--eval', script];
  const output = execFileSync(process.execPath, args, { cwd: scratch.path, encoding: 'utf8' });
  expect(output).toMatch(
    /root of a drive\n.*only appends\n.*privilege\n.*scanner.*\n.*is open\nallowed\n$/,
  );
});

test('a coarse CPU clock does not make calibration seem instant', async () => {
  const output = await machine.run(
    'plan ./inputs/qwen3 --type Q4_K_M --calibration default --threads 1 --json',
  );
  // It takes about a second, and a busy machine only raises the estimate.
  expect(Number(/"measure","seconds":([^}]+)/.exec(output)?.[1])).toBeGreaterThan(0.05);
});

test.each(Object.entries(scenarios))('%s', async (name, scenario) => {
  expect(machine.digest(await scenario(machine))).toBe(linuxDigests[name]);
});

test('a worker replaces no file that it has mapped', async () => {
  const up = machine.start('up --threads 0 --listen 127.0.0.1:0 --data ./coordinator');
  onTestFinished(up.kill);
  const invite = await up.waitFor(/qd1[\w-]{40,}/);
  const worker = machine.start(`join ${invite} --name spare --threads 1 --data ./worker`);
  onTestFinished(worker.kill);
  await up.waitFor(/spare .* is connected/);
  const run = machine.start(`quantize ./inputs/qwen3 ${BEST} --out ./cluster --data ./coordinator`);
  onTestFinished(run.kill);
  // The rules end the worker, for which the run would wait.
  expect(await Promise.race([run.exitCode, worker.exitCode]), worker.output()).toBe(0);
  expect(machine.digest(`cluster/${BEST_FILE}`)).toBe(linuxDigests['resumed']);
});
