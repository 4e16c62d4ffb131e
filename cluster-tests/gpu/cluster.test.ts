/**
 * Goal: all cards of a machine and of a cluster take work, users see them, and the files match a run on one CPU.
 * Method: real daemons with emulated cards, which log their launches.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Overview } from '../../proto/reports/overview.ts';
import { BEST, listNotices, listScores, MODEL, readFiles } from '../gpu-faults/commands.ts';
import { type Daemon, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { makeScratch, mustRunQuantd, type Run } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import {
  expectAllOnCard,
  isWithoutEmulator,
  readGpuWork,
  withEmulatedCard,
} from './emulated-card.ts';

const TITLE = 'several cards';
const PATIENT = { timeout: 120_000, interval: 20 };
// The first launch after the self-test.
const IN_REFINING = 37;

describe.skipIf(isWithoutEmulator(TITLE))(TITLE, async () => {
  const scratch = await makeScratch('gpu-cluster');
  const at = (name: string): string => join(scratch.path, name);
  const best = (out: string): string[] => ['quantize', MODEL, ...BEST, '--out', at(out), '--json'];
  const resultsOf = (run: Run, out: string) => [readFiles(at(out)), listScores(run)];
  const countLaunches = (machine: string, card: number, kernel: string): number =>
    readFileSync(at(`${machine}.log`), 'utf8').split(`${card} ${kernel}\n`).length - 1;

  let right: ReturnType<typeof resultsOf>;
  beforeAll(async () => {
    right = resultsOf(await mustRunQuantd(best('right')), 'right');
  });
  afterAll(async () => {
    await endDaemons();
    await scratch.remove();
  });

  /** Resolves when the cards are timed, with their logs empty. */
  async function start(name: string, args: string[], cards: number): Promise<Daemon> {
    const log = at(`${name}.log`);
    const environment = cards > 0 ? withEmulatedCard({ cards, log }) : {};
    const options = { data: at(name), environment };
    const daemon = await startDaemon([...args, '--name', name, '--threads', '1'], options);
    if (cards > 0) await untilTimed(daemon, name, cards);
    writeFileSync(log, '');
    return daemon;
  }

  async function untilTimed(daemon: Daemon, name: string, count: number): Promise<void> {
    await untilCluster(
      daemon,
      ({ members }) => {
        const { cards = [] } = members.find((member) => member.name === name) ?? {};
        return cards.filter((card) => card.refinedBytesPerSecond > 0).length === count;
      },
      `the speeds of ${name}`,
    );
  }

  describe('beside a coordinator with two', () => {
    let tower: Daemon;
    const type = async (...args: string[]) => (await mustRunQuantd(args, tower)).stdout;
    beforeAll(async () => {
      tower = await start('tower', ['up', '--listen', '127.0.0.1:0'], 2);
    });

    test('both run layers and refine', async () => {
      const running = mustRunQuantd(best('two'), tower);
      const working = /gpu 1: Emulated card \(.* GiB\) is running layers/;
      await expect.poll(() => type('status'), { ...PATIENT, interval: 500 }).toMatch(working);
      const run = await running;
      expect(resultsOf(run, 'two')).toEqual(right);
      expectAllOnCard(run);
      expect(readGpuWork(run)?.name).toBe('Emulated card and Emulated card');
      for (const card of [0, 1]) {
        expect(countLaunches('tower', card, 'MatmulI8')).toBeGreaterThan(0);
        expect(countLaunches('tower', card, 'Descend')).toBeGreaterThanOrEqual(IN_REFINING);
      }
    });

    test('a plan counts the cards that are on', async () => {
      const plan = () => type('plan', MODEL, '--best', '--type', 'Q4_0', '--json');
      expect(await plan()).toContain('"on Emulated card and Emulated card"');
      await type('limits', '--gpu', 'off');
      expect(await plan()).not.toContain('Emulated card');

      await type('limits', '--gpu', '1');
      await untilTimed(tower, 'tower', 1);
      const { overview } = JSON.parse(await type('status', '--json')) as { overview: Overview };
      expect(overview.machines[0]?.cards).toMatchObject([
        { index: 0, isOff: true, why: 'this machine has the limit --gpu 1' },
        { index: 1, isOff: false },
      ]);
    });

    test('a cluster gives the bytes of one CPU, although a machine with a card is killed', async () => {
      const { token } = await tower.cluster.invite({ role: 'worker', uses: 2, ttlSeconds: 600 });
      const [desk] = await Promise.all([
        start('desk', ['join', token], 1),
        start('laptop', ['join', token], 0),
      ]);
      await untilTimed(tower, 'desk', 1);
      expect(await type('peers')).toMatch(/gpu 0 of desk: Emulated card \(.* GiB\) is idle/);
      await type('clean', '--all', '--yes');
      const running = mustRunQuantd(best('cluster'), tower);
      await expect.poll(() => countLaunches('desk', 0, 'MatmulI8'), PATIENT).toBeGreaterThan(0);
      await desk.kill();
      const run = await running;
      expect(resultsOf(run, 'cluster')).toEqual(right);
      expect(listNotices(run)).toContainEqual(expect.stringMatching(/^laptop gets no layers/));
    });
  });

  soakTest('if one card crashes, the other goes on', async () => {
    const environment = withEmulatedCard({ cards: 2, faulty: 1, crash: `Descend:${IN_REFINING}` });
    const run = await mustRunQuantd(best('crash'), { environment });
    expect(resultsOf(run, 'crash')).toEqual(right);
    const notice = /\(card 1\) cannot be used: .* goes on on another card/;
    expect(listNotices(run)).toContainEqual(expect.stringMatching(notice));
  });

  soakTest('if one card miscomputes, the CPU makes everything again', async () => {
    const environment = withEmulatedCard({ cards: 2, faulty: 1, wrong: `Descend:${IN_REFINING}` });
    const run = await mustRunQuantd(best('wrong'), { environment });
    expect(resultsOf(run, 'wrong')).toEqual(right);
    const notice = /\(card 1\) cannot be used: .* starts again on the CPU/;
    expect(listNotices(run)).toContainEqual(expect.stringMatching(notice));
  });
});
