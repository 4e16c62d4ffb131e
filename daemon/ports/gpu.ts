/**
 * The port of this machine's graphics cards. Roles never give them work: the `Kernels` and `ForwardKernels` ports send
 * them what they can do, repeat a sample on the CPU before a call returns, and use the CPU if a card fails.
 */

import type { GpuWork } from '../../proto/events/gpu-work.ts';
import type { GraphicsCard } from '../../proto/peer/peer-messages.ts';
import type { Layer } from './index.ts';

export interface GpuFault {
  /** Only after a mismatch may earlier results be wrong. */
  readonly kind: 'mismatch' | 'crash' | 'hang' | 'memory' | 'self-test' | 'unusable';
  /** A clause for the user that names the card, such as "NVIDIA GeForce RTX 3060 cannot be used: it has stopped answering". */
  readonly why: string;
  /** Set if another card of this machine goes on. */
  readonly hasOtherCard?: boolean;
}

/** A number is an index of `nvidia-smi`. */
export type GpuChoice = 'off' | 'all' | number;

/** Running layers, and refining weights. */
export type GpuWorkKind = 'layers' | 'weights';

/** The share of the multiplications that is in layers which a card can run. It needs no card. */
export type FindCardShare = (layers: readonly Layer[]) => number;

export interface Gpu {
  /** False if it is certain that work which starts now stays on the CPU, as on a machine without a driver. */
  readonly isEnabled: boolean;
  /** Totals since the daemon has started; undefined until a card has passed its self-test and its benchmark. */
  readonly work: GpuWork | undefined;
  /** Empty until `find` or `time` is called, or work arrives. */
  readonly cards: readonly GraphicsCard[];
  /** Lists the cards, without using any. */
  find(): Promise<void>;
  /** Tests the chosen cards and times them for this work, unless that is done. A failure goes to the listeners of `onFault`. */
  time(kind: GpuWorkKind): Promise<void>;
  /** Takes effect with the next call of a kernel. It also lets a card try again after a fault. */
  choose(choice: GpuChoice): void;
  /** Has the next work of each kind checked, so that a run does not live on the checks of earlier ones. */
  beginRun(): void;
  /** Keeps all work on the CPU until the returned function is called. */
  suspend(): () => void;
  /**
   * A card gets no work after a fault until the machine has been idle, and after a mismatch no card does until `choose`
   * is called. The call that has met the fault waits for all listeners. @returns a function that removes the listener
   */
  onFault(listener: (fault: GpuFault) => void | Promise<void>): () => void;
  /** Frees the card's memory as soon as its current calls have ended. An idle card does that after a few seconds. */
  release(): void;
  /** The share of the card that other programs use, 0 to 1. Measuring it holds back this machine's work for a moment. */
  othersShare(): Promise<number>;
}
