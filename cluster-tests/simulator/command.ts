/**
 * Runs the stages of one simulated command on the coordinator, as roles/runs/ does, with one provenance record.
 *
 *   windows ──▶ Measuring.measure ──▶ coordinate;  from the start again if a machine that has run layers is caught
 */

import { withCalls } from '../../daemon/adapters/network/calls.ts';
import type { Plan } from '../../daemon/core/plan/plan.ts';
import type { Guests, Offloading } from '../../daemon/roles/guests/offloading.ts';
import { Homes } from '../../daemon/roles/measure/homes.ts';
import { attempt } from '../../daemon/roles/runs/session.ts';
import { Provenance } from '../../daemon/roles/shared/provenance.ts';
import { singleWindow } from '../../daemon/roles/windows/windows.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { Account } from './account.ts';
import {
  type CoordinatorPorts,
  coordinate,
  kernelsOf,
  type Life,
  offerOf,
  type Plant,
  type Pool,
} from './daemons.ts';
import { fakeSource } from './fakes/source.ts';
import type { LeaseAccount } from './lease-account.ts';
import type { Measuring } from './measuring.ts';
import type { GeneratedModel } from './model.ts';
import type { Scenario } from './scenario.ts';
import type { Streaming } from './streaming.ts';
import { Violation } from './violation.ts';

export interface Command {
  readonly model: GeneratedModel;
  readonly scenario: Scenario;
  readonly plant: Plant;
  readonly account: Account;
  readonly leases: LeaseAccount;
  readonly measuring: Measuring | undefined;
  readonly streaming: Streaming | undefined;
  readonly damaged: PeerId | undefined;
  readonly drain: AbortSignal;
  readonly openPool: () => Pool | undefined;
  readonly offloading: Offloading | undefined;
  readonly openGuests: (() => Promise<Guests>) | undefined;
}

export async function runCommand(life: Life, command: Command): Promise<void> {
  const { process, offer } = life;
  const planted = command.plant.coordinator({ network: life.network, kernels: kernelsOf(life) });
  const ports = { ...planted, network: withCalls(planted.network, process.clock) };
  const network = command.scenario.workers === 0 ? undefined : ports.network;
  const report = (event: RunEvent): void => {
    if (event.type === 'notice') process.world.tell(() => `${process.name} says: ${event.text}`);
  };
  const provenance = new Provenance();
  for (;;) {
    const homes = new Homes({ ...ports, network, offer: offerOf(offer) }, report, provenance);
    const outcome = await attempt(homes, () => runStages(life, command, ports, homes));
    if (outcome.kind === 'done') return;
    report({ type: 'notice', text: outcome.reason });
  }
}

async function runStages(life: Life, command: Command, ports: CoordinatorPorts, homes: Homes) {
  const { scenario, plant, account, leases, measuring, streaming, damaged, drain, offloading } =
    command;
  const { process, build } = life;
  const { world } = process;
  // It may begin again, and measure after it has quantized.
  leases.clear();
  const windows = streaming?.open(life, drain) ?? singleWindow;
  const stage = { homes, windows, drain, leases };
  const found = await measuring?.measure(life, { ...ports, offloading }, stage);
  const model = found?.model ?? command.model;
  if (model.outputs.length > 0) {
    const isOlder = build.salt !== 0;
    // As in runs/seal.ts: a second matrix replaces what was made with withdrawn sums.
    const isReplaced =
      found?.model && offloading?.noteImatrix(model.plan.outputs.map(({ id }) => id).join());
    const pool = command.openPool();
    const guests = await command.openGuests?.();
    const source = fakeSource(process, world.rng, model.files);
    await coordinate(life, {
      ...{ ...ports, drain, plant, pool, guests, homes, windows },
      overwrite: isReplaced || homes.provenance.hasStaleOutputs,
      model: isOlder ? { ...model, plan: olderPlan(model.plan) } : model,
      measured: found?.measured,
      calibrator: found?.calibrator,
      source: streaming?.watch(source) ?? source,
      onSealed: (output, digest) => account.seeDigest(output, digest, isOlder),
      onNotice: (text) => world.tell(() => `${process.name} says: ${text}`),
      onAttested: (work) => {
        if ('peer' in work && work.peer === damaged) streaming?.seeBadBlocks();
      },
      repeats: {
        share: scenario.repeats,
        draw: () => (streaming?.isChecked === false ? 1 : world.rng.between(0, 999) / 1000),
        onMismatch: ({ peer }) => {
          world.tell(() => `${peer} has damaged memory`);
          if (peer !== damaged) throw new Violation(`${peer} is said to have damaged memory`);
        },
      },
    });
  }
  homes.close(true);
  await found?.calibrator.drop();
}

/** The same ids, and blocks that other kernels make. */
function olderPlan(plan: Plan): Plan {
  const arithmetic = 'ab'.repeat(32);
  return { ...plan, outputs: plan.outputs.map((output) => ({ ...output, arithmetic })) };
}
