/**
 * Goal: `release --best` and `tune` have the bytes of an undisturbed run, whichever machines are killed and whenever.
 * That holds for one machine and for three, and for a streamed run, an adapter and a spread queue.
 * Method: real daemons, of which a random one gets SIGKILL at random times and starts again. Only in the soak.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, expect, test } from 'vitest';
import { copyAdapter, published } from '../adapters/fixtures.ts';
import { root } from '../support/built.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { type Daemon, endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { untilConnected } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const KILLS = 30;
const GAP_MS_MAX = 5000;
const GEMMA = join(root, 'fixtures/tiny-gemma4-k');

const scratch = await makeScratch('random-kills');
const at = (...names: string[]): string => join(scratch.path, ...names);
const adapter = copyAdapter('qwen35-lora', at('adapter'), {
  config: { base_model_name_or_path: 'org/base' },
});
const hub = await startHub(
  reshardedRepository(GEMMA, { name: 'org/gemma', shards: 6 }),
  reshardedRepository(join(published, 'qwen35-moe'), { name: 'org/base', shards: 5 }),
  await directoryRepository(adapter, { name: 'org/tuned' }),
);
await mustRunQuantd(['quantize', GEMMA, '--type', 'Q2_K', '--out', at('Q2_K.gguf')]);
afterEach(endDaemons);
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

interface Case {
  readonly name: string;
  /** The command that writes into the folder `out`. */
  readonly command: (out: string) => string[];
  /** What must not change, with one entry for each result. */
  readonly read: (out: string) => unknown[];
  readonly results: number;
  /** Options that only the run with kills has. */
  readonly options?: readonly string[];
  readonly workers: readonly string[];
  /** The coordinator's threads, round by round. With none it gives all work away. */
  readonly threads: readonly number[];
}

const releaseOf = (...sources: string[]) => ({
  command: (out: string) => [
    ...['release', ...sources, '--best', '--type', 'Q4_K_M,IQ2_M', '--hub-url', hub.url],
    ...['--chunks', '40', '--ctx', '64', '--score-chunks', '4', '--out', out, '--yes', '--json'],
  ],
  read: readReleases,
  results: sources.length,
});

const tuning = {
  command: (out: string) => [
    ...['tune', GEMMA, at('Q2_K.gguf'), '--ctx', '128', '--score-chunks', '4'],
    ...['--out', join(out, 'tuned.gguf'), '--yes', '--json'],
  ],
  read: (out: string) => [...digestsOf(out)],
  results: 1,
};

const ALONE = { workers: [], threads: [1] };
const THREE = { workers: ['a', 'b'], threads: [0, 1] };

const cases: Case[] = [
  { name: 'one machine', ...releaseOf(GEMMA), ...ALONE },
  { name: 'three machines', ...releaseOf(GEMMA), ...THREE },
  { name: 'streamed', ...releaseOf('org/gemma'), options: ['--stream'], ...THREE, threads: [1] },
  { name: 'adapter', ...releaseOf('org/tuned'), ...THREE },
  { name: 'spread', ...releaseOf('org/gemma', 'org/tuned'), options: ['--spread'], ...THREE },
  { name: 'tune on one machine', ...tuning, ...ALONE },
  { name: 'tune on three machines', ...tuning, ...THREE },
];

/** A lock has the digests of all reproducible files, and the scores. */
function readReleases(out: string): unknown[] {
  const names = readdirSync(out).filter((name) => name.endsWith('-GGUF'));
  return names.sort().map((name) => {
    const { lock } = JSON.parse(readFileSync(join(out, name, 'quantd.lock.json'), 'utf8'));
    return { lock, digests: digestsOf(join(out, name)) };
  });
}

const random = seededRandom(Number(process.env['QUANTD_TEST_SEED'] ?? 1));

/** Runs `command` on a new cluster in `folder`, and adds to `kills` what it kills meanwhile. */
async function runWithKills(
  command: string[],
  folder: string,
  { threads, names }: { readonly threads: number; readonly names: readonly string[] },
  kills: string[],
): Promise<void> {
  const start = (name: string, args: string[]): Promise<Daemon> =>
    startDaemon([...args, '--name', name], {
      data: join(folder, name),
      environment: { HF_ENDPOINT: hub.url },
    });
  const up = ['up', '--threads', String(threads), '--listen', '127.0.0.1:0'];
  let coordinator = await start('nas', up);
  const workers = new Map<string, Daemon>();
  for (const name of names) {
    workers.set(name, await start(name, ['join', coordinator.token, '--threads', '1']));
  }
  await untilConnected(coordinator, names);

  let run = startRun(command, coordinator.data);
  const isDone = (): Promise<unknown> =>
    Promise.race([run.done, delay(random.below(GAP_MS_MAX) + 100 * kills.length)]);
  while (!(await isDone())) {
    const stage = run.events.findLast((event) => event.type === 'progress')?.stage ?? 'start';
    const worker = names[random.below(1 + names.length)];
    kills.push(`${worker ? 'worker' : 'coordinator'} in ${stage}`);
    if (worker === undefined) {
      await coordinator.kill();
      coordinator = await start('nas', up);
      run = startRun(command, coordinator.data);
    } else {
      await workers.get(worker)?.kill();
      workers.set(worker, await start(worker, ['join', '--threads', '1']));
    }
  }
  await endDaemons();
}

test.each(cases)(
  `$name: outputs are identical after at least ${KILLS} kills`,
  { timeout: 3600_000 },
  async ({ name, command, read, results, options = [], workers, threads }) => {
    await mustRunQuantd([...command(at(name, 'alone')), '--solo']);
    const expected = read(at(name, 'alone'));
    expect(expected).toHaveLength(results);
    const kills: string[] = [];
    for (let round = 0; kills.length < KILLS; round++) {
      const folder = at(name, `round-${round}`);
      const cluster = { threads: threads[round % threads.length] ?? 0, names: workers };
      await runWithKills([...command(join(folder, 'out')), ...options], folder, cluster, kills);
      expect(read(join(folder, 'out')), kills.join('\n')).toEqual(expected);
    }
    console.log(`${name}: ${kills.length} kills: ${kills.join(', ')}`);
  },
);
