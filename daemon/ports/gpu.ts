/**
 * The port of this machine's graphics card. Roles never give it work: the `Kernels` and `ForwardKernels` ports send it
 * what it can do, repeat a sample on the CPU before a call returns, and use the CPU if the card fails.
 */

import type { GpuWork } from '../../proto/events/gpu-work.ts';

export interface GpuFault {
  /** Only after a mismatch may earlier results be wrong. */
  readonly kind: 'mismatch' | 'crash' | 'hang' | 'memory' | 'self-test' | 'unusable';
  /** A clause for the user that names the card, such as "NVIDIA GeForce RTX 3060 cannot be used: it has stopped answering". */
  readonly why: string;
}

/** `best` is the usable card with the most memory, and a number is an index of `nvidia-smi`. */
export type GpuChoice = 'off' | 'best' | number;

export interface Gpu {
  /** False if it is certain that work which starts now stays on the CPU, as on a machine without a driver. */
  readonly isEnabled: boolean;
  /** Totals since the daemon has started; undefined until a card has passed its self-test and its benchmark. */
  readonly work: GpuWork | undefined;
  /** Takes effect with the next call of a kernel. It also lets a card try again after a fault. */
  choose(choice: GpuChoice): void;
  /** Has the next work of each kind checked, so that a run does not live on the checks of earlier ones. */
  beginRun(): void;
  /** Keeps all work on the CPU until the returned function is called. */
  suspend(): () => void;
  /**
   * A card gets no work after a fault: after a mismatch until `choose` is called, and otherwise until the machine has
   * been idle. The call that has met the fault waits for all listeners. @returns a function that removes the listener
   */
  onFault(listener: (fault: GpuFault) => void | Promise<void>): () => void;
  /** Frees the card's memory as soon as its current calls have ended. An idle card does that after a few seconds. */
  release(): void;
  /** The share of the card that other programs use, 0 to 1. Measuring it holds back this machine's work for a moment. */
  othersShare(): Promise<number>;
}
