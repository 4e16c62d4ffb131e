/**
 * Goal: two containers that share a directory never write into it at the same time.
 * Method: whole processes in process namespaces of their own, where a process id says nothing.
 *
 * @module-tag long
 */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { daemonScript, launcher, root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { requireOrSkip, untilWeDie, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';

const container = [...untilWeDie, 'unshare', '--pid', '--kill-child', '--fork', '--mount-proc'];
// Slow enough on one thread and by the slowest kernels to be paused at work.
const TYPES = 'F32,BF16,Q4_0,Q5_1,Q8_0,Q2_K,Q3_K_M,Q4_K_M,Q5_K_M,Q6_K';

interface Contained {
  readonly process: ChildProcess;
  readonly events: AsyncIterable<RunEvent>;
}

function quantize(out: string, data: string): Contained {
  const argv = ['fixtures/tiny-gemma4', '--type', TYPES, '--out', out, '--name', 'tiny'];
  const [command = '', ...args] = [
    ...[...container, process.execPath, launcher, 'quantize', ...argv],
    ...['--threads', '1', '--json'],
  ];
  const run = spawn(command, args, {
    cwd: root,
    env: { ...process.env, QUANTD_DATA: data, QUANTD_ISA: 'scalar' },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const lines = createInterface({ input: run.stdout });
  const events = (async function* () {
    for await (const line of lines) yield JSON.parse(line) as RunEvent;
  })();
  return { process: run, events };
}

/** Stops a process and all below it where they are: they keep their locks. */
function pause(pid: number): void {
  process.kill(pid, 'SIGSTOP');
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ');
  for (const child of children.filter(Boolean)) pause(Number(child));
}

/** The last event, and the exit code. */
async function endOf({ process: run, events }: Contained): Promise<[RunEvent | undefined, number]> {
  const exited = once(run, 'exit');
  let last: RunEvent | undefined;
  for await (const event of events) last = event;
  const [code] = await exited;
  return [last, code];
}

const why = whyNoRoot() ?? whyFails('unshare', '--pid', '--fork', '--mount-proc', 'true');
describe.skipIf(requireOrSkip('two containers with one directory', why))(
  'with two containers',
  () => {
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    const at = (name: string): string => join(scratch.path, name);
    beforeAll(async () => {
      scratch = await makeScratch('owner');
    });
    afterAll(() => scratch.remove());

    test('one locks the output and data directories, and the other resumes once it is killed', async () => {
      const first = quantize(at('shared'), at('data'));
      for await (const event of first.events) {
        if (event.type === 'progress' && event.stage === 'quantize' && event.bytesDone > 0) break;
      }
      pause(first.process.pid ?? 0);
      const second = (): Contained => quantize(at('shared'), at('other-data'));
      const [refusal, code] = await endOf(second());
      const owner = expect.stringMatching(/^process \d+ of /);
      expect(refusal).toMatchObject({ type: 'fault', code: 'QD-6103', why: owner });
      expect(code).toBe(3);
      const [command = '', ...args] = [...container, process.execPath, daemonScript, '--data'];
      const daemon = spawnSync(command, [...args, at('data')], { cwd: root, encoding: 'utf8' });
      const hint = expect.stringContaining('--data');
      expect(JSON.parse(daemon.stdout)).toMatchObject({ fault: { code: 'QD-6103', hint } });

      const ended = once(first.process, 'exit');
      first.process.kill('SIGKILL');
      await ended;
      const [done] = await endOf(second());
      expect(done).toMatchObject({ type: 'done', outputs: TYPES.split(',').length });
      const [alone] = await endOf(quantize(at('alone'), at('data')));
      expect(alone).toMatchObject({ type: 'done' });
      expect([...digestsOf(at('shared'))]).toEqual([...digestsOf(at('alone'))]);
    });
  },
);
