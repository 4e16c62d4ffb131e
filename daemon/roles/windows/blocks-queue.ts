/**
 * Makes blocks one window behind the calibration, so that the cores have work while it stores and reads.
 *
 *   calibration:  compute 1 │ store 1, read 2 │ compute 2 │ store 2, read 3 │ compute 3
 *   blocks:                 │ window 0             │      │ window 1             │
 */

import type { LayerWindow } from '../../core/run/windows.ts';
import type { BlockMakers, WindowBlocks, WindowPlan } from './window-blocks.ts';

export class BlocksQueue {
  readonly #blocks: Pick<WindowBlocks, 'plan' | 'make'>;
  #queued: Promise<WindowPlan> | undefined;
  #running: Promise<void> | undefined;

  constructor(blocks: Pick<WindowBlocks, 'plan' | 'make'>) {
    this.#blocks = blocks;
  }

  /** Plans the window that the next call of `advance` starts. */
  add(window: LayerWindow): void {
    this.#queued = this.#blocks.plan(window);
    void this.settle();
  }

  /**
   * Waits for the running window, and starts the queued one. Its homes have ended, so no worker can help.
   * @returns the window that now runs
   */
  advance(): Promise<LayerWindow | undefined> {
    return this.#start('local');
  }

  async #start(machines: BlockMakers): Promise<LayerWindow | undefined> {
    await this.#running;
    const planned = await this.#queued;
    this.#queued = undefined;
    this.#running = planned && this.#blocks.make(planned, machines);
    void this.settle();
    return planned?.window;
  }

  async finish(): Promise<void> {
    await this.#start('all');
    await this.#running;
  }

  /** Waits until nothing is being read or written. Errors are left for `advance` to throw. */
  async settle(): Promise<void> {
    await Promise.allSettled([this.#queued, this.#running]);
  }
}
