/**
 * Predicts the most anonymous memory that a daemon uses for a run. The page cache and mapped files are not counted,
 * since the system can reclaim them. docs/internals/estimates.md compares it with measured runs.
 */

import { GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import type { Plan } from '../../../core/plan/plan.ts';
import { largestSums } from '../../../core/run/disk-use.ts';
import type { PassSpec } from '../../../core/run/passes.ts';
import { longestPass, type RunSpec } from '../../../core/run/run-spec.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import { GRAM_CACHE_BYTES } from '../../shared/gram-cache.ts';
import { localOffer } from '../../shared/offers.ts';
import { LEASES_AT_A_TIME, leastUbatchBytes, planUbatches } from '../../stage/ubatch-plan.ts';
import { residentPart, sizeStage } from '../imatrix/memory-use.ts';
import type { RunPorts } from '../run-ports.ts';

interface MemoryInputs {
  readonly spec: RunSpec;
  readonly strategy: Strategy;
  readonly ports: Pick<RunPorts, 'offer' | 'memoryBytesMax' | 'kernels' | 'sizeScratch'>;
}

const MIB = 2 ** 20;
export const IDLE_DAEMON_BYTES: number = 80 * MIB;
// The tokenizer, the texts and the descriptions of the passes.
const PASS_HEAP_BYTES = 100 * MIB;
const TASK_BYTES = 1024;
// The sums of a finished layer are rounded into a copy, and both wait for the garbage collector.
const FINISHED_SUMS = 2;

export function estimatePeakMemory(run: MemoryInputs, { tasks }: Plan): number {
  const { spec, strategy, ports } = run;
  const { leasesMax, memoryBytes } = localOffer(ports.offer, { tasks });
  const { calibration, search, score } = spec.passes;
  const largestTask = tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 0);
  const gramCache = spec.calibration?.moments ? GRAM_CACHE_BYTES : 0;
  const quantizing =
    gramCache + Math.max(largestTask, Math.min(memoryBytes, leasesMax * largestTask));
  const { pagesSums } = strategy.disk;
  // Paged sums are mapped, but their rounded copy is not.
  const rounded = calibration && pagesSums ? largestSums(calibration.model) : 0;
  const calibrating = passBytes(run, calibration, pagesSums) + rounded;
  const beside = { none: 0, blocks: quantizing, all: Math.max(calibrating, quantizing) };
  const stages = [
    passBytes(run, search, true),
    calibrating + beside[strategy.overlaps.windows] + (strategy.heldBytes ?? 0),
    quantizing,
    spec.scoreChunks === undefined ? 0 : passBytes(run, score, true),
  ];
  const heap = tasks.length * TASK_BYTES + (longestPass(spec) ? PASS_HEAP_BYTES : 0);
  return IDLE_DAEMON_BYTES + heap + Math.max(...stages);
}

/** The buffers that stage-runner.ts allocates, which are fewer than those that it reserves. */
function passBytes(
  { ports }: MemoryInputs,
  pass: PassSpec | undefined,
  skipsSums: boolean,
): number {
  if (pass === undefined) return 0;
  const { offer, memoryBytesMax = offer.memoryBytes, kernels } = ports;
  const { positions, layers } = pass.model;
  const stage = { from: 0, to: layers.length, chunks: pass.chunks, threads: kernels.info.threads };
  const sizes = sizeStage(residentPart(pass.model, skipsSums), stage, ports.sizeScratch);
  const { ubatchChunks, scratchBytes } = planUbatches({
    ...sizes,
    positions,
    memoryBytes: offer.memoryBytes,
    // The plan reports a pass that does not fit as a fault.
    memoryBytesMax: Math.max(memoryBytesMax, leastUbatchBytes(sizes)),
    ubatchChunksMax: GROUP_CHUNKS,
  });
  const chunks = Math.min(pass.chunks, LEASES_AT_A_TIME * ubatchChunks);
  const groups = Math.min(LEASES_AT_A_TIME, Math.ceil(pass.chunks / GROUP_CHUNKS));
  return (
    chunks * sizes.stateBytes + scratchBytes + (groups + FINISHED_SUMS) * sizes.sumsBytesLargest
  );
}
