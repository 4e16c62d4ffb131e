/**
 * Finds the bottleneck of a run.
 *
 *   recent CPU and disk utilization ──▶ limitOf
 */

import type { RunView } from '../../../proto/reports/overview.ts';

interface MachineLoad {
  readonly name: string;
  readonly isLocal: boolean;
  readonly computing: number;
  /** Now, whereas `computing` lags by some seconds. */
  readonly hasWork: boolean;
}

/** Utilization over the last few seconds, 0 to 1. */
export interface Loads {
  readonly stage: string;
  /** The machine that has the run. */
  readonly name: string;
  readonly disk: number;
  /** Its processor, in a stage that it carries out alone. */
  readonly processor: number;
  /** Those that compute for the stage; undefined in a stage of one machine. */
  readonly machines: readonly MachineLoad[] | undefined;
  readonly stuck: string | undefined;
}

const BUSY = 0.6;
// If another machine is busy, those below this are waiting for it.
const IDLE = 0.3;
const OVER_NETWORK: Readonly<Record<string, string>> = {
  fetch: 'the download from the hub',
  publish: 'the upload to the hub',
  collect: 'the transfer of files from other machines',
};

export function limitOf(loads: Loads): RunView['limit'] {
  const { stage, name, disk, machines, stuck } = loads;
  const ofDisk = { kind: 'disk', why: `the disk of ${name}` } as const;
  const ofProcessor = (whose: string) => ({ kind: 'processor', why: `the ${whose}` }) as const;
  if (stuck !== undefined) return { kind: 'stuck', why: stuck };
  const transfer = OVER_NETWORK[stage];
  if (transfer !== undefined) return { kind: 'network', why: transfer };
  if (machines === undefined)
    return disk > loads.processor ? ofDisk : ofProcessor(`processor of ${name}`);
  const [first, second] = machines.toSorted((a, b) => b.computing - a.computing);
  if (first === undefined) return undefined;
  if (first.computing >= BUSY && second !== undefined && second.computing < IDLE) {
    const why = `one machine: the others wait for ${first.name}`;
    return first.hasWork ? { kind: 'machine', why } : undefined;
  }
  if (first.computing >= BUSY)
    return ofProcessor(second === undefined ? `processor of ${first.name}` : 'processors');
  if (disk >= BUSY || machines.every(({ isLocal }) => isLocal)) return ofDisk;
  return {
    kind: 'network',
    why: 'the network or other programs: the machines wait for data or for the CPU',
  };
}
