/** Gives the layers of a file their homes, so that machines pool their memory. */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { LayerRange } from './tuned-model.ts';
import { BATCH_CHUNKS } from './tuning-text.ts';

export interface TuningMachine {
  readonly peer: PeerId;
  readonly name: string;
  readonly fingerprint?: string;
  /** Multiplications per second, above 0. */
  readonly speed: number;
  /** The weights that it has memory and disk for. */
  readonly bytes: number;
}

export interface TuningStage extends LayerRange {
  readonly machine: TuningMachine;
}

const sumOf = <Item>(items: readonly Item[], of: (item: Item) => number): number =>
  items.reduce((sum, item) => sum + of(item), 0);

/** The speed of a pipeline with equal stages, which a batch does not fill. */
export function pipelineSpeed(machines: readonly TuningMachine[]): number {
  const share = BATCH_CHUNKS / (BATCH_CHUNKS + machines.length - 1);
  return share * sumOf(machines, ({ speed }) => speed);
}

/** Takes the fastest machines that have space together, or all; a slow one would only hold up the others. */
export function placeLayers(
  layerBytes: readonly number[],
  offered: readonly TuningMachine[],
): TuningStage[] {
  const total = sumOf(layerBytes, (bytes) => bytes);
  const sorted = offered.toSorted((a, b) => b.speed - a.speed);
  const [machines = sorted] = sorted
    .map((_, last) => sorted.slice(0, last + 1))
    .filter((some) => sumOf(some, ({ bytes }) => bytes) >= total)
    .sort((a, b) => pipelineSpeed(b) - pipelineSpeed(a));
  const shares = sharesOf(machines, total);
  const stages: TuningStage[] = [];
  let [to, placed, end] = [0, 0, 0];
  for (const machine of machines) {
    const from = to;
    end += shares.get(machine) ?? 0;
    for (; to < layerBytes.length; to++) {
      const bytes = layerBytes[to] ?? 0;
      if (placed + bytes / 2 > end && machine !== machines.at(-1)) break;
      placed += bytes;
    }
    if (to > from) stages.push({ machine, from, to });
  }
  return stages;
}

/** By speed, as far as their space allows. If it does not, all exceed it by the same ratio. */
function sharesOf(machines: readonly TuningMachine[], total: number): Map<TuningMachine, number> {
  const stretch = Math.max(1, total / sumOf(machines, ({ bytes }) => bytes));
  const shares = new Map<TuningMachine, number>();
  let [left, speed] = [total, sumOf(machines, (machine) => machine.speed)];
  for (const machine of machines.toSorted((a, b) => a.bytes / a.speed - b.bytes / b.speed)) {
    const share = Math.min(stretch * machine.bytes, (left * machine.speed) / speed);
    shares.set(machine, share);
    left -= share;
    speed -= machine.speed;
  }
  return shares;
}
