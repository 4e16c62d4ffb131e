/** Makes one of a scenario's planned failures happen to a machine. */

import type { FakeNetwork } from './fakes/network.ts';
import type { SourceWriter } from './fakes/source.ts';
import type { LeaseAccount } from './lease-account.ts';
import type { Machine } from './machine.ts';
import type { PlannedFailure } from './scenario.ts';
import type { World } from './world.ts';

interface Surroundings {
  readonly world: World;
  readonly network: FakeNetwork;
  readonly leases: LeaseAccount;
  readonly sourceWriter: SourceWriter;
  /** Stops the coordinator's command, as Ctrl-C does. */
  readonly interrupt: () => void;
}

export function applyFailure(
  what: PlannedFailure['what'],
  machine: Machine,
  { world, network, leases, sourceWriter, interrupt }: Surroundings,
): void {
  const links = network.linksOf(machine.name);
  switch (what.kind) {
    case 'kill':
    case 'power cut':
      leases.seeDeath(machine.name);
      if (what.kind === 'kill') machine.kill();
      else machine.cutPower();
      machine.startIn(what.awayMs);
      break;
    case 'stall':
      machine.stall(what.forMs);
      break;
    case 'broken links':
      for (const link of links) {
        if (world.rng.chance(0.7)) network.breakLink(link, what.forMs);
      }
      break;
    case 'disconnect':
      for (const link of links) network.disconnect(link, world.rng.chance(0.5));
      break;
    case 'move':
      network.move(machine.name);
      break;
    case 'full disk':
      machine.disk.trouble.fullUntilMs = world.nowMs + what.forMs;
      machine.fragments.fullUntilMs = world.nowMs + what.forMs;
      break;
    case 'deleted files':
      for (const files of machine.fragments.runs.values()) files.clear();
      break;
    case 'changed source':
      sourceWriter.overwrite(what.forMs);
      break;
    case 'interrupt':
      world.tell(() => 'the coordinator is interrupted');
      interrupt();
      break;
  }
}
