/**
 * Goal: `release --best` on a cluster has the bytes of one machine, whichever machines are killed and whenever.
 * Method: real daemons, of which a random one gets SIGKILL at random times and starts again. Only in the soak.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from 'vitest';
import { seededRandom } from '../support/checkpoints/random.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const KILLS = 30;
const GAP_MS_MAX = 5000;
const scratch = await makeScratch('random-kills');
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

const release = (out: string): string[] => [
  ...['release', 'fixtures/tiny-gemma4-k', '--best', '--type', 'Q4_K_M,IQ2_M', '--name', 'm'],
  ...['--chunks', '40', '--ctx', '64', '--score-chunks', '4'],
  ...['--out', join(scratch.path, out), '--json'],
];

/** The lock has the digests of all reproducible files, and the scores. */
function resultOf(out: string): unknown {
  const folder = join(scratch.path, out, 'm-GGUF');
  const { lock } = JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8'));
  return { lock, digests: digestsOf(folder) };
}

test(`at least ${KILLS} kills change no byte`, { timeout: 3600_000 }, async () => {
  await mustRunQuantd([...release('alone'), '--solo']);
  const random = seededRandom(Number(process.env['QUANTD_TEST_SEED'] ?? 1));
  const kills: string[] = [];
  for (let round = 0; kills.length < KILLS; round++) {
    // Without threads the coordinator gives all work away.
    const threads = round % 2;
    let nas = await startCoordinator(scratch.path, threads);
    const workers = await startWorkers(scratch.path, nas, [{ name: 'a' }, { name: 'b' }]);
    let run = startRun(release(`round-${round}`), nas.data);
    const isDone = (): Promise<unknown> =>
      Promise.race([run.done, delay(random.below(GAP_MS_MAX) + 100 * kills.length)]);
    while (!(await isDone())) {
      const stage = run.events.findLast((event) => event.type === 'progress')?.stage ?? 'start';
      const victim = random.below(1 + workers.length);
      const worker = workers[victim];
      kills.push(`${worker ? 'worker' : 'coordinator'} in ${stage}`);
      await (worker ?? nas).kill();
      if (worker === undefined) {
        nas = await startCoordinator(scratch.path, threads, nas.data);
        run = startRun(release(`round-${round}`), nas.data);
      } else workers[victim] = await startDaemon(['join', '--threads', '1'], { data: worker.data });
    }
    expect(resultOf(`round-${round}`), kills.join('\n')).toEqual(resultOf('alone'));
    await endDaemons();
  }
  console.log(`${kills.length} kills: ${kills.join(', ')}`);
});
