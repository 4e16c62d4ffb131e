/**
 * Goal: machines in two homes find each other through both routers, or are told why not, and stay
 * together when a provider changes an address or a link is thin.
 *
 * Method: real daemons behind routers of Linux, and a DHT of the test's own between them.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { pullFromPlaced } from '../support/network/dht-nodes.ts';
import { type Homes, makeHomes, type Router } from '../support/network/home-routers.ts';
import { whyNoNamespaces } from '../support/network/namespaces.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

const obstacle = whyNoNamespaces() ?? whyFails('nft', '--version') ?? whyFails('tc', '-V');

// A deadline, not a speed limit: a machine that misses its new address waits five minutes for the next announcement.
const RECONNECT_MS_MAX = 120_000;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let homes: Homes;
let count = 0;

describe.skipIf(requireOrSkip('routers of two homes', obstacle))(
  'two machines on different home networks',
  () => {
    beforeAll(async () => {
      scratch = await makeScratch('homes');
    });
    afterEach(async () => {
      await endDaemons();
      await homes.remove();
    });
    afterAll(() => scratch.remove());

    /** A coordinator in the first home, and the attempt of a machine in the other to join it. */
    async function meet(...routers: [Router, Router]): Promise<[Daemon, () => Promise<Daemon>]> {
      homes = await makeHomes(routers);
      const [desk, attic] = homes.machines;
      const data = (name: string): string => join(scratch.path, `${name}-${++count}`);
      const up = ['up', '--internet', '--dht', homes.directory, '--name', 'desk', '--threads', '0'];
      const coordinator = await startDaemon(up, { data: data('desk'), prefix: desk.prefix });
      const words = ['join', coordinator.token, '--name', 'attic', '--threads', '1'];
      return [coordinator, () => startDaemon(words, { data: data('attic'), prefix: attic.prefix })];
    }

    test("match a single machine's output through typical NATs and a slow link", async () => {
      const [desk, join_] = await meet('even', 'even');
      const attic = await join_();
      expect(attic.first).toMatchObject({ type: 'joined', coordinator: 'desk' });
      const words = ['quantize', 'fixtures/tiny-gemma4', '--type', 'Q4_K_M', '--yes'];
      const [alone, together] = [join(scratch.path, 'alone'), join(scratch.path, 'together')];
      await mustRunQuantd([...words, '--out', alone]);
      homes.machines[0].run('tc qdisc add dev e0 root tbf rate 8mbit burst 16kb latency 100ms');
      await mustRunQuantd([...words, '--out', together], { data: desk.data });
      expect(digestsOf(together)).toEqual(digestsOf(alone));
      const log = async (): Promise<string> =>
        (await mustRunQuantd(['logs'], { data: desk.data })).stdout;
      const links = async (): Promise<number> =>
        (await log()).split('attic is connected').length - 1;
      const linksBefore = await links();
      expect(linksBefore).toBeGreaterThan(0);
      expect(await log()).not.toContain('attic is disconnected');

      // The links break without a word, and are there again when the DHT knows the new address.
      homes.renumber();
      // The log, because the new link may replace the old one before the cluster view shows a loss.
      await expect
        .poll(links, { timeout: RECONNECT_MS_MAX, interval: 500 })
        .toBeGreaterThan(linksBefore);
      await untilCluster(desk, (view) => connectedNames(view).length === 1, 'found again');
      // The coordinator has no threads, so this needs the link.
      const again = join(scratch.path, 'again');
      await mustRunQuantd([...words, '--out', again], { data: desk.data });
      expect(digestsOf(again)).toEqual(digestsOf(alone));
    });

    soakTest('keep their connection alive while eight transfers saturate a slow link', async () => {
      homes = await makeHomes(['even', 'even']);
      const [desk, attic] = homes.machines;
      for (const { run } of [desk, attic]) {
        run('tc qdisc add dev e0 root tbf rate 8mbit burst 16kb latency 100ms');
      }
      const { directory } = homes;
      const spawns = [desk.spawn, attic.spawn] as const;
      const report = await pullFromPlaced({ directory, spawns, blobBytes: 1e6, pulls: 8 });
      // If the pulls starved the keep-alives, the link would count as lost.
      expect(report).toMatchObject({ isRight: true, losses: 0 });
    });

    test.each<[Router, Router]>([
      ['even', 'uneven'],
      ['uneven', 'even'],
    ])('connect when their NATs are %s and %s', async (...routers) => {
      const [, attempt] = await meet(...routers);
      const { first } = await attempt();
      expect(first).toMatchObject({ type: 'joined', coordinator: 'desk' });
    });

    test('are told to forward a port if neither NAT can be traversed', async () => {
      const [, attempt] = await meet('uneven', 'uneven');
      await expect(attempt()).rejects.toThrow(/forward a TCP port on one of them/);
    });
  },
);
