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

export const WAIT = { timeout: 120_000, interval: 100 };

export async function openQueue(models: readonly string[], options: readonly string[]) {
  const scratch = await makeScratch('spread');
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const repositories = models.map((name) =>
    directoryRepository(join(root, 'fixtures/tiny-gemma4'), { name: `org/${name}` }),
  );
  const hub = await startHub(...(await Promise.all(repositories)));
  const release = (out: string, names = models): string[] => [
    ...['release', ...names.map((name) => `org/${name}`), '--hub-url', hub.url, ...options],
    ...['--out', at(out), '--yes', '--json'],
  ];
  const text = (out: string, name: string, file: string): string =>
    readFileSync(at(out, `${name}-GGUF`, file), 'utf8');
  return {
    ...{ at, hub, release, text },
    /** @param kernels as in lying-guest.cjs */
    start: (name: string, args: readonly string[], kernels?: string): Promise<Daemon> => {
      const preload = JSON.stringify(join(root, 'cluster-tests/support/lying-guest.cjs'));
      const changed = { NODE_OPTIONS: `--require=${preload}`, KERNELS: kernels ?? '' };
      const files = { ARMED: at(`${name}-armed`), HELD: at(`${name}-held`) };
      const environment = { HF_ENDPOINT: hub.url, ...(kernels && { ...changed, ...files }) };
      return startDaemon([...args, '--name', name], { data: at(name), environment });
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
