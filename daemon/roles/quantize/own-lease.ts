/** Computes a lease on the coordinator's own machine. Its answer carries the blocks, and needs no signature. */

import type { Lease, LeasedTask } from '../../../proto/peer/peer-messages.ts';
import type { Task } from '../../core/plan/plan.ts';
import type { Work } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';
import type { Made } from './results.ts';

type Parts = Pick<CoordinatorParts, 'plan' | 'runner' | 'source' | 'proof' | 'moments'>;

export async function runOwnLease(
  { request: { tasks }, signal, answer }: Work<Lease>,
  { plan, runner, source, proof, moments }: Parts,
): Promise<void> {
  const releases: (() => void)[] = [];
  const make = async (leased: LeasedTask): Promise<Made[]> => {
    const task = plan.tasks[leased.task];
    assert(task !== undefined, `the plan has no task ${leased.task}`);
    const units = new Set(leased.extents.map(({ unit }) => unit));
    const wanted = task.extents.flatMap(({ unit }, index) => (units.has(unit) ? [index] : []));
    const compute = (filled: Task) => runner.compute(filled, wanted, proof ?? source, signal);
    const { extents, release } = await (leased.moments && moments
      ? moments.cache.use(task, compute)
      : compute(task));
    releases.push(release);
    return extents.map(({ extent, bytes: content, digest, sum }) => {
      return { unit: task.extents[extent]?.unit ?? '', digest: digest.slice(), content, sum };
    });
  };
  try {
    const made = await mapConcurrently(tasks, tasks.length, make);
    await answer({ kind: 'lease', made: made.flat(), signature: new Uint8Array() });
  } finally {
    for (const release of releases) release();
  }
}
