/** Takes a run through a source that stays on the disk, in windows that hold only a few Gram matrices at a time. */

import { FaultError } from '../../../proto/fault.ts';
import { runFaults } from '../shared/faults.ts';
import { LayerWindows, type WindowParts } from './layer-windows.ts';
import type { WindowTask } from './window-task.ts';
import { singleWindow, type Windows } from './windows.ts';

export class StoredSource extends LayerWindows implements Windows {
  readonly download: Windows['download'] = singleWindow.download;
  readonly keepRanges: Windows['keepRanges'] = singleWindow.keepRanges;
  readonly keptRanges: Windows['keptRanges'] = singleWindow.keptRanges;
  readonly #parts: WindowParts;

  constructor(parts: WindowParts) {
    super(parts);
    this.#parts = parts;
  }

  /** A pass without Gram matrices stores less in one window. */
  override measure(...pass: Parameters<Windows['measure']>): ReturnType<Windows['measure']> {
    const [{ calibration }] = pass;
    return calibration.moments ? super.measure(...pass) : singleWindow.measure(...pass);
  }

  override async sweep(tasks: readonly WindowTask[]): Promise<void> {
    const { start, drain } = this.#parts;
    const work = this.findWork(tasks);
    if (work.length > 0) await start();
    this.hidden = ['layers', 'measured'];
    try {
      for (const each of work) await this.runWindow(each);
    } catch (error) {
      if (!drain.aborted) throw error;
      throw new FaultError(runFaults.interrupted, { why: 'not all layers are finished' });
    } finally {
      this.hidden = [];
    }
  }

  protected override async tasksAhead(): Promise<readonly WindowTask[]> {
    return [];
  }
}
