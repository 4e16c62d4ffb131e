/**
 * Goal: a home lab runs for a month without anybody typing on a worker. Every file is right, and no daemon grows.
 * Method: nights of tiny models on three members and two guests, with pauses, restarts, a full disk, failed runs and
 * one upgrade. Only the soak runs it.
 *
 * @module-tag long
 */

import { cpSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import type { ListedRun } from '../../cli/views/runs-view.ts';
import { root } from '../support/built.ts';
import { connectedNames, type Daemon, endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import {
  makeOldPackage,
  providePackage,
  TARBALL,
  version,
} from '../support/install/test-package.ts';
import { openFiles } from '../support/open-files.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { type SmallDisk, withSmallDisk } from '../support/small-disk.ts';
import {
  anonymousBytes,
  type Installation,
  installInto,
  runInstalled,
  statusOf,
  WAIT,
} from './lab.ts';

const NIGHTS = 20;
const MODELS_PER_NIGHT = 10;
const SOURCE = join(root, 'fixtures/published/smollm');
const NIGHT = { timeout: 600_000, interval: 250 };
// Their limits are in bytes and days (docs/runs.md), which a month of tiny models does not reach.
const CACHES = /^(hub|matrices|leaves|log)\b/;

const scratch = await makeScratch('month');
const at = (...names: string[]): string => join(scratch.path, ...names);
const modelsOf = (night: number): string[] =>
  Array.from({ length: MODELS_PER_NIGHT }, (_, index) => `org/m${night}-${index}`);
const nights = [...Array(NIGHTS).keys()];
const template = await directoryRepository(SOURCE);
const hub = await startHub(...nights.flatMap(modelsOf).map((name) => ({ ...template, name })));
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

class Lab {
  readonly #disk: SmallDisk;
  readonly #daemons = new Map<string, Daemon>();
  readonly #homes = new Map<string, Installation>();
  /** The command with which each machine restarts. */
  readonly #commands = new Map<string, readonly string[]>();

  constructor(disk: SmallDisk) {
    this.#disk = disk;
  }

  dataOf(name: string): string {
    return name === 'mini' ? join(this.#disk.path, name) : at(name);
  }

  install(name: string, tarball: string): Installation {
    const { program, environment } = installInto(at(`${name}-home`), tarball);
    const installed = { program, environment: { ...environment, HF_ENDPOINT: hub.url } };
    this.#homes.set(name, installed);
    return installed;
  }

  async start(name: string, args: readonly string[], home = name): Promise<Daemon> {
    const installed = this.#homes.get(home) as Installation;
    const daemon = await startDaemon([...args, '--name', name], {
      ...installed,
      data: this.dataOf(name),
    });
    this.#homes.set(name, installed);
    this.#commands.set(name, args[0] === 'up' ? args : ['join']);
    this.#daemons.set(name, daemon);
    return daemon;
  }

  async restart(name: string, signal: NodeJS.Signals): Promise<void> {
    process.kill((await statusOf({ data: this.dataOf(name) })).pid, signal);
    await this.#daemons.get(name)?.ended;
    await this.start(name, this.#commands.get(name) ?? []);
  }

  /** The only way in which this test types anything, once the machines have joined. */
  async typeOnNas(...args: string[]): Promise<string> {
    const { code, output } = await runInstalled(
      this.#homes.get('nas') as Installation,
      at('nas'),
      ...args,
    );
    expect(code, output).toBe(0);
    return output;
  }

  async untilConnected(): Promise<void> {
    const look = async () => connectedNames(await (this.#daemons.get('nas') as Daemon).view());
    await expect.poll(look, WAIT).toEqual(['mini', 'tower']);
  }

  async untilMorning(): Promise<void> {
    await expect.poll(async () => (await statusOf({ data: at('nas') })).runs, NIGHT).toEqual([]);
  }

  async measure(name: string) {
    const data = this.dataOf(name);
    const { pid } = await statusOf({ data });
    const paths = readdirSync(data, { recursive: true, encoding: 'utf8' }).filter(
      (path) => !CACHES.test(path),
    );
    const count = (folder: string): number =>
      paths.filter((path) => new RegExp(`^${folder}/[^/]+$`).test(path)).length;
    const others = paths.filter((path) => !/^(runs|assignments)\b/.test(path));
    const sizeOf = (path: string): number =>
      statSync(join(data, path), { throwIfNoEntry: false })?.size ?? 0;
    return {
      memoryBytes: anonymousBytes(pid),
      openFiles: openFiles(pid),
      runFiles: count('runs'),
      assignments: count('assignments'),
      otherBytes: others.reduce((sum, path) => sum + sizeOf(path), 0),
    };
  }
}

const quantize = (models: readonly string[], out: string, ...how: string[]): string[] => [
  ...['quantize', ...models, '--type', 'Q4_K_M'],
  ...['--out', at(out), '--yes', '--json', ...how],
];

/** All machines share each run, and the last one fails, because its source has been moved meanwhile. */
async function passFailingNight(lab: Lab, night: number, disk: SmallDisk): Promise<void> {
  const [local, moved] = [at(`local-${night}`), at('moved')];
  cpSync(SOURCE, local, { recursive: true });
  const machines = ['tower', 'mini', 'nas'];
  for (const name of machines) await lab.typeOnNas('pause', name);
  await lab.typeOnNas(...quantize(modelsOf(night), `out-${night}`, '--detach'));
  await lab.typeOnNas(...quantize([local], 'retried', '--detach'));
  renameSync(local, moved);
  const isDiskFull = night === 2;
  if (isDiskFull) disk.fill();
  for (const name of machines) await lab.typeOnNas('resume', name);
  await lab.untilMorning();
  if (isDiskFull) rmSync(join(disk.path, 'filling'));
  renameSync(moved, local);
  expect(await lab.typeOnNas('retry', '--failed')).toContain('is queued again');
}

/** The members are paused at first, so the guests have to begin. */
async function passSpreadNight(lab: Lab, night: number): Promise<void> {
  for (const name of ['tower', 'mini']) await lab.typeOnNas('pause', name);
  await lab.typeOnNas(...quantize(modelsOf(night), `out-${night}`, '--spread', '--detach'));
  const left = async () => (await statusOf({ data: at('nas') })).runs.length;
  await expect.poll(left, NIGHT).toBeLessThan(MODELS_PER_NIGHT);
  await lab.typeOnNas('pause', 'bob', '--for', '2s');
  for (const name of ['tower', 'mini']) await lab.typeOnNas('resume', name);
  await lab.restart(night % 4 === 1 ? 'tower' : 'ada', 'SIGKILL');
  await lab.untilMorning();
}

type Sizes = Awaited<ReturnType<Lab['measure']>>;

function expectNoGrowth(early: readonly Sizes[], late: readonly Sizes[]): void {
  for (const [index, now] of late.entries()) {
    const before = early[index] as typeof now;
    expect(now.memoryBytes).toBeLessThan(before.memoryBytes + 60e6);
    expect(now.openFiles.length, now.openFiles.join('\n')).toBeLessThanOrEqual(
      before.openFiles.length + 4,
    );
    expect(now.otherBytes).toBeLessThan(before.otherBytes + 32 * 1024);
    expect(now.runFiles).toBeLessThanOrEqual(2 * 100 + 2);
    expect(now.assignments).toBeLessThanOrEqual(2 + 16 + 1);
  }
}

/** The old version has made the first night's reference, before the upgrade. */
async function expectRightFiles(current: Installation): Promise<void> {
  for (const night of nights) {
    const alone = quantize(modelsOf(night), `alone-${night}`, '--solo');
    if (night > 0) await runInstalled(current, at('alone'), ...alone);
    expect(digestsOf(at(`out-${night}`)).size).toBe(MODELS_PER_NIGHT);
    expect(digestsOf(at(`out-${night}`))).toEqual(digestsOf(at(`alone-${night}`)));
  }
}

test.skipIf(requireOrSkip('a month in fast motion', whyNoRoot()))(
  'a month of runs needs nobody at a worker, gives the right files, and lets no daemon grow',
  async () => {
    await withSmallDisk(at('small'), '900m', async (disk) => {
      const lab = new Lab(disk);
      const oldPackage = makeOldPackage(at('old.tgz'));
      for (const name of ['nas', 'tower', 'mini']) lab.install(name, oldPackage);
      const nas = await lab.start('nas', ['up', '--listen', '127.0.0.1:0', '--threads', '0']);
      const joining = ['join', nas.token, '--threads', '1', '--auto-upgrade', 'on'];
      await Promise.all(['tower', 'mini'].map((name) => lab.start(name, joining)));
      await lab.typeOnNas(...quantize(modelsOf(0), 'out-0', '--detach'));
      await lab.untilMorning();
      await lab.typeOnNas(...quantize(modelsOf(0), 'alone-0', '--solo'));

      const current = lab.install('nas', join(providePackage(), TARBALL));
      await lab.restart('nas', 'SIGTERM');
      await lab.untilConnected();
      const invites = await lab.typeOnNas('invite', '--role', 'guest', '--count', '2', '--json');
      const tokens = invites.match(/qd1[\w-]+/g) ?? [];
      const agreed = ['--threads', '1', '--busy', '100', '--agree', 'org/*'];
      await Promise.all(
        ['ada', 'bob'].map((name, index) =>
          lab.start(name, ['join', tokens[index] ?? '', ...agreed], 'nas'),
        ),
      );

      // These daemons are not restarted from now on.
      const measure = () => Promise.all(['nas', 'mini', 'bob'].map((name) => lab.measure(name)));
      let early: Sizes[] = [];
      for (const night of nights.slice(1)) {
        await (night % 2 === 0 ? passFailingNight(lab, night, disk) : passSpreadNight(lab, night));
        await lab.untilConnected();
        if (night === Math.ceil(NIGHTS / 4)) early = await measure();
      }
      // Idle connections to the Hub close after some seconds.
      await vi.waitFor(async () => expectNoGrowth(early, await measure()), WAIT);

      const runs = (await lab.typeOnNas('runs', '--all', '--json')).trim().split('\n');
      expect(new Set(runs.map((line) => (JSON.parse(line) as ListedRun).state))).toEqual(
        new Set(['done']),
      );
      for (const name of ['tower', 'mini'])
        expect(await statusOf({ data: lab.dataOf(name) })).toMatchObject({ version });
      const { guests = [] } = await nas.view();
      expect(guests.map(({ machines }) => (machines[0]?.confirmed ?? 0) > 0)).toEqual([true, true]);
      await endDaemons();

      await expectRightFiles(current);
    });
  },
  3_600_000,
);
