/** Takes a run through a source that stays on the disk, in windows that hold only a few Gram matrices at a time. */

import { FaultError } from '../../../proto/fault.ts';
import { runFaults } from '../shared/faults.ts';
import type { Download } from './download.ts';
import { LayerWindows, type WindowParts } from './layer-windows.ts';
import { findWork, type LaterTasks, runWindow, type WindowTask } from './window-task.ts';
import { singleWindow, type Windows } from './windows.ts';

export class StoredSource extends LayerWindows implements Windows {
  readonly reportsStages = true;
  readonly keepRanges: Windows['keepRanges'] = singleWindow.keepRanges;
  readonly keptRanges: Windows['keptRanges'] = singleWindow.keptRanges;
  readonly #parts: WindowParts;
  readonly #download: Download;

  constructor(parts: WindowParts, download: Download) {
    super(parts);
    this.#parts = parts;
    this.#download = download;
  }

  async download(later: LaterTasks): Promise<void> {
    await this.#download.overlap(later);
    await this.#download.finish();
  }

  /** A pass without Gram matrices stores less in one window. */
  override measure(...pass: Parameters<Windows['measure']>): ReturnType<Windows['measure']> {
    const [{ calibration }] = pass;
    return calibration.moments ? super.measure(...pass) : singleWindow.measure(...pass);
  }

  override async sweep(tasks: readonly WindowTask[]): Promise<void> {
    const { start, drain } = this.#parts;
    if (findWork(this.all, tasks).length === 0) return;
    await start();
    try {
      // The download has the progress bar until it ends.
      this.hidden = ['layers', 'measured', 'progress'];
      await this.download(async () => tasks);
      this.hidden = ['layers', 'measured'];
      for (const each of findWork(this.all, tasks)) await runWindow(each, this.#parts);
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
