/** Computes the memory that calibration needs, and refuses a run if no machine has it. */

import type { PeerId } from '../../../../proto/peer/peer-messages.ts';
import { GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import { sumsBytes } from '../../../core/importance/statistics.ts';
import type { MeasuredModel } from '../../../core/models/forward/measured-model.ts';
import { ROW_GROUP_BYTES_MAX } from '../../../core/models/row-groups.ts';
import type { PassSpec } from '../../../core/run/passes.ts';
import type { RunSpec } from '../../../core/run/run-spec.ts';
import { countLeases } from '../../../core/schedule/devices.ts';
import type { SizeScratch } from '../../../ports/index.ts';
import { devicesOf, isWorking, LOCAL_PEER } from '../../shared/offers.ts';
import { notEnoughMemory } from '../../stage/faults.ts';
import { stageRegisters } from '../../stage/stage-io.ts';
import {
  type LeastSizes,
  leastUbatchBytes,
  mostUbatchBytes,
  passMemory,
} from '../../stage/ubatch-plan.ts';
import type { RunPorts } from '../run-ports.ts';

interface StageSize {
  /** The layers [from, to). */
  readonly from: number;
  readonly to: number;
  readonly chunks: number;
  readonly threads: number;
}

/** The memory that is enough to run a stage: see stage-runner.ts. */
export function stageMemory(
  model: MeasuredModel,
  stage: StageSize,
  sizeScratch: SizeScratch,
): number {
  return leastUbatchBytes(sizeStage(model, stage, sizeScratch));
}

export function sizeStage(
  model: MeasuredModel,
  { from, to, chunks, threads }: StageSize,
  sizeScratch: SizeScratch,
): LeastSizes {
  const { positions } = model;
  const indexes = Array.from({ length: to - from }, (_, at) => from + at);
  const widths = stageRegisters(model, indexes).reduce((sum, { width }) => sum + width, 0);
  const sums = indexes.map((index) => sumsBytes(model.statistics[index] ?? []));
  const layers = model.layers.slice(from, to);
  const scratchBytes = (count: number): number =>
    Math.max(...layers.map((layer) => sizeScratch(layer, { chunks: count, positions, threads })));
  return {
    chunks: Math.min(GROUP_CHUNKS, chunks),
    stateBytes: positions * widths * Float32Array.BYTES_PER_ELEMENT,
    scratchBytes,
    sumsBytesLargest: Math.max(0, ...sums),
    sumsBytes: sums.reduce((sum, bytes) => sum + bytes, 0),
  };
}

/** The part of a model that is in memory: without its sums, if those are paged. */
export function residentPart(model: MeasuredModel, pagesSums: boolean): MeasuredModel {
  return pagesSums ? { ...model, statistics: [] } : model;
}

/** @throws FaultError notEnoughMemory if some layer certainly fits on no machine */
export function requireMemory(pass: PassSpec, pagesSums: boolean, ports: RunPorts): void {
  const model = residentPart(pass.model, pagesSums);
  // Only this machine pages its sums.
  const workers = pagesSums ? [] : (ports.network()?.peers().filter(isWorking) ?? []);
  const limit = Math.max(
    ports.memoryBytesMax ?? ports.offer.memoryBytes,
    ...workers.map(({ hello }) => hello.ramBytesMax ?? hello.ramBytes),
  );
  // A short text may have a single chunk, and a worker a single thread.
  const fitsNowhere = model.layers.some((_, from) => {
    const smallest = { from, to: from + 1, chunks: 1, threads: 1 };
    return stageMemory(model, smallest, ports.sizeScratch) > limit;
  });
  if (!fitsNowhere) return;
  const { threads } = ports.kernels.info;
  const all = { from: 0, to: model.layers.length, chunks: pass.chunks, threads };
  const needed = stageMemory(model, all, ports.sizeScratch);
  throw notEnoughMemory({ positions: model.positions, needed, limit });
}

/** An upper bound on the memory of the tasks that a machine quantizes at a time. */
function taskBytes({ expected }: RunSpec, leases: number): number {
  return leases * (1 + expected.files.length) * ROW_GROUP_BYTES_MAX;
}

/** The machines on which each pass fits in its share of the memory, and the last one also beside the quantizers. */
export function findOverlappingPeers(spec: RunSpec, ports: RunPorts): Set<PeerId> {
  const { offer, memoryBytesMax, kernels, sizeScratch } = ports;
  const workers = ports.network()?.peers().filter(isWorking) ?? [];
  const machines = workers.map((worker) => {
    const { threads, ramBytes, ramBytesMax } = worker.hello;
    return {
      peer: worker.peer,
      threads,
      devices: devicesOf(worker),
      memoryBytes: ramBytes,
      memoryBytesMax: ramBytesMax,
    };
  });
  if (offer.multiplicationsPerSecond > 0)
    machines.push({
      peer: LOCAL_PEER,
      threads: kernels.info.threads,
      devices: devicesOf(offer),
      memoryBytes: offer.memoryBytes,
      memoryBytesMax,
    });
  const { search, calibration, score } = spec.passes;
  const passes = [search, calibration, score].filter((pass) => pass !== undefined);
  const fitting = machines.filter(({ peer, threads, devices, ...memory }) => {
    const share = passMemory(memory, true).memoryBytesMax;
    const leases = countLeases(devices, peer === LOCAL_PEER).leasesMax;
    const quantizing = Math.min(memory.memoryBytes, taskBytes(spec, leases));
    const fits = ({ model, chunks }: PassSpec): boolean =>
      stageMemory(model, { from: 0, to: model.layers.length, chunks, threads }, sizeScratch) <=
      share;
    return (
      passes.every(fits) && share + quantizing <= (memory.memoryBytesMax ?? memory.memoryBytes)
    );
  });
  return new Set(fitting.map(({ peer }) => peer));
}

/** The memory that this machine has left while it refines one window and calibrates another; negative if it cannot. */
export function countSpareMemory(
  spec: RunSpec,
  { offer, memoryBytesMax = offer.memoryBytes, kernels, sizeScratch }: RunPorts,
): number {
  if (spec.passes.calibration === undefined) return Number.NEGATIVE_INFINITY;
  const { model, chunks } = spec.passes.calibration;
  const { threads } = kernels.info;
  const sizes = sizeStage(
    model,
    { from: 0, to: model.layers.length, chunks, threads },
    sizeScratch,
  );
  const calibrating = mostUbatchBytes(sizes, model.positions);
  const refining = Math.min(
    offer.memoryBytes,
    taskBytes(spec, countLeases(devicesOf(offer), true).leasesMax),
  );
  // The total of the groups so far is in memory, and so are the finished Gram matrices of the earlier window.
  return memoryBytesMax - (calibrating + refining + 2 * sizes.sumsBytesLargest);
}
