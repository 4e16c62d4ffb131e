/**
 * The inputs of an estimate.
 *
 *   roles/runs/estimate.ts ──▶ EstimateRequest ──▶ estimate-run.ts
 */

import type { BlockTypeName } from '../gguf/block-types.ts';
import { squareBytes } from '../importance/gram.ts';
import type { ModelTensor } from '../models/family.ts';
import { sourceType } from '../models/row-groups.ts';
import { taskExtents } from '../plan/extent-list.ts';
import { gramSpanOf, isMadeWithImportance, type Plan, type Task } from '../plan/plan.ts';
import type { Devices, PassKind } from '../schedule/devices.ts';
import { LAYER_SHARE, type RunWork } from '../schedule/homes.ts';
import type { PeerOffer } from '../schedule/schedule.ts';
import type { LayerCost } from '../schedule/stages.ts';

export interface EstimateOffer extends PeerOffer {
  /** The machine's name in JSON: `local` for the one that has SOURCE, which people know as `called`. */
  readonly name: string;
  readonly called?: string;
  readonly devices: Devices;
  /** Whether its link crosses the internet. */
  readonly isFar?: boolean;
}

/** A pair of types: the source's, and that of the blocks. */
export interface Making {
  readonly element: BlockTypeName;
  readonly type: BlockTypeName;
  readonly isWeighted: boolean;
  /** Set if the blocks are refined: the Gram matrix entries per column. */
  readonly moments?: number | undefined;
}

/** The time of quantizing on the machine that was measured, with all its threads. */
export interface QuantizeCosts {
  /** Its speed, in the unit of the offers. */
  readonly speed: number;
  /** Seconds to read one element of this type, whatever the target type. */
  readonly reading: (element: BlockTypeName) => number;
  /** Additional seconds to quantize one element to the target type. */
  readonly making: (way: Making) => number;
}

export interface MeasuringWork extends PassKind {
  readonly layers: readonly LayerCost[];
  readonly mayCut: (boundary: number) => boolean;
  readonly replicas: number;
  readonly chunks: number;
  /** Tokens per chunk. */
  readonly positions: number;
  /** The least memory with which a machine can run the layers [from, to). */
  readonly stageRam: (from: number, to: number, threads: number) => number;
  /** For layers, on the CPU that was measured. */
  readonly multiplicationsPerSecond: number;
  /** The speed that its CPU offers, or would offer if it computed: as Hello.multiplicationsPerSecond. */
  readonly speed: number;
}

/** A run in several windows. Its request has the coordinator compute alone, which decides disks and memory. */
export interface WindowedWork {
  readonly first: { readonly to: number; readonly tensors: readonly ModelTensor[] };
  /** How often the weights of the workers' layers are sent to them, on average. */
  readonly transfers: number;
  /** With their real speeds. */
  readonly peers: readonly EstimateOffer[];
}

export interface EstimateRequest {
  readonly plan: Plan;
  /** The user's name for each output of the plan; parts of one output have the same. */
  readonly names: readonly string[];
  /** The machine that has SOURCE first. */
  readonly peers: readonly EstimateOffer[];
  readonly costs: QuantizeCosts;
  /** Bytes that a thread hashes in a second, the number of threads, and the files to hash. */
  readonly hashing: {
    readonly bytesPerSecond: number;
    readonly threads: number;
    readonly files: readonly number[];
  };
  readonly measuring: MeasuringWork | undefined;
  /** The model's layers; a pass may have its head as one more. Default: all of a pass. */
  readonly layers?: number;
  /** The names of the outputs that are scored; by default all. */
  readonly scored?: readonly string[];
  /** Whether scoring is a stage of the run. */
  readonly isRelease?: boolean;
  /** One pass of a score. */
  readonly scoring?: MeasuringWork;
  /** A search for mixes: its short pass, and how many such passes it is worth. */
  readonly searching?: {
    readonly pass: MeasuringWork;
    readonly passes: number;
    readonly skipped?: RunWork['searchSkips'];
  };
  /** Whether the calibration runs beside the search, and its Gram matrices stay at their homes. */
  readonly overlapsPasses?: boolean;
  /** Bytes of the source that a hub still has to send. */
  readonly downloadBytes: number;
  /** Whether each machine downloads its own part, so that nothing is forwarded. */
  readonly workersDownload?: boolean;
  readonly windowed?: WindowedWork | undefined;
  /** As in load.ts. Default: 1. */
  readonly slowdown?: number;
  /** Whether the outputs go to the disks of all machines, and stay there. */
  readonly isSpread?: boolean;
  /** The disk of the outputs; undefined if unknown. */
  readonly space:
    | {
        readonly drive?: string;
        readonly freeBytes: number;
        readonly allocatedBytes: number;
        /** Bytes of temporary files and downloads that go to the same disk. */
        readonly otherBytes?: number;
        /** Whether the source is among them. */
        readonly hasSource?: boolean;
        readonly hasDataDirectory?: boolean;
      }
    | undefined;
}

/** Whether a peer takes part. */
export const isComputing = ({ speed }: PeerOffer): boolean => speed > 0;

/** Whether a task has source bytes. The others are run by the machine with SOURCE, in next to no time. */
export const hasSource = ({ group }: Task): boolean => group.ranges.length > 0;

/** The size of all outputs, headers included. */
export function outputBytes({ plan }: Pick<EstimateRequest, 'plan'>): number {
  return plan.outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
}

/** The pair of types for each extent of a task. */
export function makingsOf(task: Task): Making[] {
  const { tensor, extents, importance, columns } = task;
  const element = sourceType(tensor);
  return extents.map(({ type, isRefined }) => {
    const isWeighted = importance !== undefined && isMadeWithImportance(type, element);
    const moments = isRefined ? squareBytes(columns, gramSpanOf(task)) / 2 / columns : undefined;
    return { element, type, isWeighted, moments };
  });
}

// The share of a machine's processor time that kernels and their digests take while it quantizes; the
// rest goes to reading and writing: docs/internals/costs.md, between 0.73 for six types and 0.84 for one.
// Refining computes several times as long for the same bytes.
const KERNELS_SHARES = { plain: 0.78, refined: 0.95 };

/** Seconds for a task on the machine that was measured, with its reading and writing. */
export function taskSeconds(task: Task, costs: QuantizeCosts): number {
  if (!hasSource(task)) return 0;
  let seconds = costs.reading(sourceType(task.tensor)) / KERNELS_SHARES.plain;
  for (const way of makingsOf(task))
    seconds += costs.making(way) / KERNELS_SHARES[way.moments === undefined ? 'plain' : 'refined'];
  return task.group.rows * task.columns * seconds;
}

/** The passes of a score: one through the source, and one for each file. */
export function scorePasses({ names, scored = names }: EstimateRequest): number {
  return 1 + new Set(scored).size;
}

/** What decides the homes of the layers; undefined if the run has no pass. */
export function runWorkOf(request: EstimateRequest): RunWork | undefined {
  const { plan, costs, measuring, searching, isRelease } = request;
  const scoring = isRelease ? request.scoring : undefined;
  const pass = scoring ?? searching?.pass ?? measuring;
  if (pass === undefined) return undefined;
  // As many as would take as long at the speed that placing assumes.
  const tokensOf = (work: MeasuringWork | undefined): number =>
    work
      ? (work.chunks * work.positions * LAYER_SHARE * work.speed) / work.multiplicationsPerSecond
      : 0;
  let [seconds, blocks] = [0, request.overlapsPasses ? 0 : (measuring?.gramBytes ?? 0)];
  for (const task of plan.tasks) {
    seconds += taskSeconds(task, costs);
    blocks += task.memoryBytes - task.group.sourceBytes;
  }
  return {
    ...{ layers: pass.layers, mayCut: pass.mayCut },
    slowdown: request.slowdown,
    measureTokens: tokensOf(measuring),
    searchTokens: (searching?.passes ?? 0) * tokensOf(searching?.pass),
    searchSkips: searching?.skipped,
    scoreTokens: scorePasses(request) * tokensOf(scoring),
    quantizing: (seconds * pass.speed) / plan.sourceBytes,
    returned: blocks / plan.sourceBytes,
  };
}

/** The same run without the outputs of these names. */
export function withoutOutputs(
  request: EstimateRequest,
  names: ReadonlySet<string>,
): EstimateRequest {
  const kept = request.names.flatMap((name, output) => (names.has(name) ? [] : [output]));
  const places = new Map(kept.map((output, at) => [output, at]));
  const tasks = request.plan.tasks.map((task) => {
    const extents = task.extents.flatMap((extent) => {
      const placements = extent.placements.flatMap((place) => {
        const output = places.get(place.output);
        return output === undefined ? [] : [{ ...place, output }];
      });
      return placements.length === 0 ? [] : [{ ...extent, placements }];
    });
    const memoryBytes = extents.reduce((sum, { bytes }) => sum + bytes, task.group.sourceBytes);
    return { ...task, extents: taskExtents(extents), memoryBytes };
  });
  const outputs = kept.flatMap((output) => request.plan.outputs[output] ?? []);
  return {
    ...request,
    plan: { ...request.plan, tasks, outputs },
    names: kept.flatMap((output) => request.names[output] ?? []),
  };
}
