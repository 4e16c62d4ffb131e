/** A queue of tiny models on a loopback hub, the machines that take its runs, and its releases by one machine. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import { root } from '../support/built.ts';
import { type Daemon, endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

/** Every model of a queue is a copy of it. */
export const SOURCE = join(root, 'fixtures/tiny-gemma4');
export const WAIT = { timeout: 120_000, interval: 100 };

interface Joining {
  readonly role?: 'worker' | 'guest';
  readonly args?: readonly string[];
  /** As in lying-guest.cjs. */
  readonly kernels?: string;
  readonly environment?: Readonly<Record<string, string>>;
}

export async function openQueue(models: readonly string[], options: readonly string[]) {
  const scratch = await makeScratch('spread');
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const repositories = models.map((name) => directoryRepository(SOURCE, { name: `org/${name}` }));
  const hub = await startHub(...(await Promise.all(repositories)));
  const release = (out: string, names = models): string[] => [
    ...['release', ...names.map((name) => `org/${name}`), '--hub-url', hub.url, ...options],
    ...['--out', at(out), '--yes', '--json'],
  ];
  const text = (out: string, name: string, file: string): string =>
    readFileSync(at(out, `${name}-GGUF`, file), 'utf8');
  const start = (name: string, args: readonly string[], joining: Joining = {}): Promise<Daemon> => {
    const { kernels } = joining;
    const preload = JSON.stringify(join(root, 'cluster-tests/support/lying-guest.cjs'));
    const changed = { NODE_OPTIONS: `--require=${preload}`, KERNELS: kernels ?? '' };
    const files = { ARMED: at(`${name}-armed`), HELD: at(`${name}-held`) };
    const environment = {
      HF_ENDPOINT: hub.url,
      ...joining.environment,
      ...(kernels && { ...changed, ...files }),
    };
    return startDaemon([...args, '--name', name], { data: at(name), environment });
  };
  return {
    ...{ at, hub, release, text, start },
    /** Without threads, so it takes no run itself. */
    startCoordinator: (name = 'nas'): Promise<Daemon> =>
      start(name, ['up', '--threads', '0', '--listen', '127.0.0.1:0']),
    /** Joins with an invite of its own. */
    join: async (
      coordinator: Daemon,
      name: string,
      { role = 'worker', args = [], ...joining }: Joining = {},
    ): Promise<Daemon> => {
      const { token } = await coordinator.cluster.invite({ role, uses: 1, ttlSeconds: 600 });
      return await start(name, ['join', token, '--threads', '1', ...args], joining);
    },
    /** The release has the GGUFs and the pure lockfile of the one in `alone`, and verifies. */
    expectSame: async (out: string, name: string): Promise<void> => {
      expect(digestsOf(at(out, `${name}-GGUF`))).toEqual(digestsOf(at('alone', `${name}-GGUF`)));
      const lockOf = (where: string) => JSON.parse(text(where, name, 'quantd.lock.json')).lock;
      expect(lockOf(out)).toEqual(lockOf('alone'));
      await mustRunQuantd(['verify', at(out, `${name}-GGUF`)]);
    },
    close: async (): Promise<void> => {
      await endDaemons();
      await hub.close();
      await scratch.remove();
    },
  };
}

/** The runs that are running or waiting, as `quantd status` has them. */
export async function liveRuns({ data }: Daemon) {
  return (await new Client(join(data, 'api.sock')).status()).runs;
}

/** Such as `tower measure`, for each of these runs. */
export async function runPlaces(coordinator: Daemon): Promise<string[]> {
  const runs = await liveRuns(coordinator);
  return runs.map(({ machines, stage }) => `${machines?.toSorted()} ${stage}`).sort();
}
