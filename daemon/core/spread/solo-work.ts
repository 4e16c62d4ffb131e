/** Scales the estimate of a run to the machine that would compute it alone. */

import type { GraphicsCard, Hello } from '../../../proto/peer/peer-messages.ts';
import { layerSpeed, refiningSpeed } from '../schedule/devices.ts';
import { noLoad, peerSeconds } from '../schedule/task-costs.ts';
import type { LinkSpeed } from '../schedule/transfer-time.ts';

export type Speeds = Pick<Hello, 'bytesPerSecond' | 'multiplicationsPerSecond'>;

/** What a run takes on one machine. */
export interface SoloWork {
  /** In their order, without the download. */
  readonly stages: readonly { readonly stage: string; readonly seconds: number }[];
  /** The speeds of the CPU that these times are for. */
  readonly speeds: Speeds;
  /** What graphics cards can do of it: a share of its layers, and one of its quantizing. Default: nothing. */
  readonly forCards?: { readonly cardShare: number; readonly refiningShare: number };
  readonly sourceBytes: number;
  readonly outputBytes: number;
  /** The part of those that is quick to make: see quick-blocks.ts. */
  readonly quickBytes: number;
  /** In all outputs together. */
  readonly extents: number;
  readonly diskBytes: number;
  readonly ramBytes: number;
}

export interface Capacity extends Speeds, Pick<Hello, 'diskBytes' | 'ramBytes'> {
  readonly cards?: readonly GraphicsCard[];
  /** From the hub to the machine, and from there to the coordinator. */
  readonly line: LinkSpeed;
}

const PASSES: ReadonlySet<string> = new Set(['measure', 'search', 'score']);

export function fitsOn(work: SoloWork, { diskBytes, ramBytes }: Capacity): boolean {
  return work.diskBytes <= diskBytes && work.ramBytes <= ramBytes;
}

/** Seconds to download the source and compute the run. */
export function computeSeconds(
  { stages, speeds, forCards, sourceBytes }: SoloWork,
  machine: Capacity,
): number {
  const { cardShare, refiningShare = 0 } = forCards ?? {};
  const { cards = [] } = machine;
  const multiplying = Math.max(1, layerSpeed({ cpu: machine, cards }, { cardShare }));
  const offer = {
    speed: Math.max(1, machine.bytesPerSecond),
    refiningSpeed: refiningSpeed({ cards }),
  };
  const scaled = stages.map(({ stage, seconds }) => {
    if (PASSES.has(stage)) return (seconds * speeds.multiplicationsPerSecond) / multiplying;
    const work = seconds * speeds.bytesPerSecond;
    const refining = stage === 'quantize' ? refiningShare * work : 0;
    return peerSeconds(offer, { ...noLoad(), tasks: 1, work, refining });
  });
  return sum(scaled) + sourceBytes / machine.line.toBytesPerSecond;
}

/** The share of the run that is done at this point of a stage; 0 for a stage that the estimate lacks. */
export function shareAt({ stages }: SoloWork, stage: string, done: number, total: number): number {
  const at = stages.findIndex((each) => each.stage === stage);
  const seconds = stages.map((each) => each.seconds);
  if (at < 0 || total === 0 || sum(seconds) === 0) return 0;
  const own = (seconds[at] ?? 0) * Math.min(1, done / total);
  return Math.min(1, (sum(seconds.slice(0, at)) + own) / sum(seconds));
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);
