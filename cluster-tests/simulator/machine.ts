/**
 * Machine: a computer with disks that outlive its processes, and the ways it can fail.
 *
 *   start ──▶ Process ──▶ kill, cutPower, stall ──▶ start again, with what the disks kept
 */

import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { Life } from './daemons.ts';
import type { FakeDisk } from './fakes/disk.ts';
import type { FragmentDisk } from './fakes/fragment-store.ts';
import type { KernelSpeed } from './fakes/kernels.ts';
import type { FakeNetwork } from './fakes/network.ts';
import type { GeneratedModel } from './model.ts';
import type { Rng } from './rng.ts';
import type { Scenario } from './scenario.ts';
import { Process, type World } from './world.ts';

interface MachineParts {
  readonly world: World;
  readonly name: PeerId;
  readonly network: FakeNetwork;
  readonly disk: FakeDisk;
  readonly fragments: FragmentDisk;
  /** What a daemon of this machine does from its start on; never settles in a dead process. */
  readonly live: (process: Process) => Promise<void>;
}

export class Machine {
  readonly name: PeerId;
  readonly disk: FakeDisk;
  readonly fragments: FragmentDisk;
  process: Process | undefined;
  /** How often its processes were ended from outside. */
  deaths = 0;
  readonly #parts: MachineParts;

  constructor(parts: MachineParts) {
    this.#parts = parts;
    this.name = parts.name;
    this.disk = parts.disk;
    this.fragments = parts.fragments;
  }

  get isAlive(): boolean {
    return this.process?.isAlive === true;
  }

  start(): void {
    if (this.isAlive) return;
    const { world, name, live } = this.#parts;
    const process = new Process(world, name);
    this.process = process;
    world.tell(() => `${name} starts`);
    live(process).catch((error: unknown) => {
      if (process.isAlive) world.fail(error);
    });
  }

  startIn(afterMs: number): void {
    this.#parts.world.at(afterMs, undefined, 'start', () => this.start());
  }

  /** SIGKILL: the system closes its connections. */
  kill(): void {
    if (!this.#end('is killed')) return;
    const { network, name } = this.#parts;
    for (const link of network.linksOf(name)) network.disconnect(link, false);
  }

  /** Nothing that was not synced is sure, and nobody says goodbye. */
  cutPower(): void {
    if (!this.#end('loses power')) return;
    const { network, name } = this.#parts;
    this.disk.cut();
    this.fragments.cut();
    for (const link of network.linksOf(name)) network.disconnect(link, true);
  }

  /** SIGSTOP and, later, SIGCONT. */
  stall(forMs: number): void {
    if (this.process === undefined || !this.isAlive || this.process.isStalled) return;
    const { world, network, name } = this.#parts;
    world.tell(() => `${name} stands still for ${forMs} ms`);
    this.process.stalledUntilMs = world.nowMs + forMs;
    network.stall(name);
  }

  /** The daemon ends by itself, or is ended in good order. */
  leave(): void {
    this.process?.end();
    const { network, name } = this.#parts;
    for (const link of network.linksOf(name)) network.disconnect(link, false);
  }

  #end(how: string): boolean {
    if (this.process === undefined || !this.isAlive) return false;
    this.#parts.world.tell(() => `${this.name} ${how}`);
    this.process.end();
    this.deaths++;
    return true;
  }
}

interface Duties {
  readonly isCoordinator: boolean;
  /** The space that it needs for outputs. */
  readonly outputBytes: number;
}

/**
 * A machine has memory for some tasks at least, but seldom for all. Where the coordinator makes nothing itself, the
 * last worker alive must have space for the whole source.
 */
export function inventMachine(
  rng: Rng,
  { kind, coordinatorWorks }: Scenario,
  { tasks, sourceBytes }: GeneratedModel['plan'],
  { isCoordinator, outputBytes }: Duties,
): Pick<Life, 'speed' | 'offer'> {
  const speed = inventSpeed(rng, kind !== 'troubled');
  const largest = Math.max(...tasks.map(({ memoryBytes }) => memoryBytes));
  const sourceShares = coordinatorWorks ? [0, 0.2, 0.5, 1, 2] : [1, 2];
  const offer = {
    threads: rng.between(1, 4),
    ramBytes: largest * rng.between(1, 6),
    diskBytes: Math.ceil(sourceBytes * rng.pick(sourceShares)) + outputBytes,
    bytesPerSecond: isCoordinator && !coordinatorWorks ? 0 : Math.ceil(speed.bytesPerMs * 1000),
  };
  return { speed, offer };
}

function inventSpeed(rng: Rng, isEven: boolean): KernelSpeed {
  if (isEven) return { leastMs: rng.between(5, 50), bytesPerMs: 10_000 };
  return { leastMs: rng.skewed(1, 3_000), bytesPerMs: rng.skewed(100, 100_000) };
}
