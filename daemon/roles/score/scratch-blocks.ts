/**
 * Stores the blocks of trials in one scratch file, and makes those that it lacks when they are read.
 *
 * A window fills the file from its start. If that one is still in use, the next window fills it from its end.
 */

import { partsOf } from '../../core/plan/kept-blocks.ts';
import type { LayerPiece } from '../../core/plan/layer-source.ts';
import type { Plan, PlannedOutput, Task } from '../../core/plan/plan.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Kernels, OutputFile, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { localOffer, type Offer } from '../shared/offers.ts';

export interface ScratchParts {
  readonly plan: Plan;
  readonly source: Source;
  readonly kernels: Kernels;
  readonly offer: Offer;
  readonly drain: AbortSignal;
  /** The file has space for `scratchBytes`. */
  readonly scratch: Pick<OutputFile, 'read' | 'write'> & { readonly path: string };
}

const ALIGNMENT = 64;

const align = (bytes: number): number => ALIGNMENT * Math.ceil(bytes / ALIGNMENT);

/** The size of all blocks; those that trials share count once. */
export function scratchBytes({ tasks }: Plan): number {
  const extents = tasks.flatMap((task) => [...task.extents]);
  return extents.reduce((sum, { bytes }) => sum + align(bytes), 0);
}

interface Region {
  readonly isFromEnd: boolean;
  readonly units: string[];
  bytes: number;
}

export class ScratchBlocks {
  readonly #parts: ScratchParts;
  readonly #runner: TaskRunner;
  /** The offset of each unit, once it is written. */
  readonly #offsets = new Map<string, Promise<number>>();
  readonly #making = new Map<Task, Promise<void>>();
  readonly #regions = new Map<LayerWindow, Region>();
  readonly #fileBytes: number;
  /** New blocks go to the latest window, which is released last. */
  #latest: Region = { isFromEnd: false, units: [], bytes: 0 };

  constructor(parts: ScratchParts) {
    this.#parts = parts;
    this.#runner = new TaskRunner(parts.kernels);
    this.#fileBytes = scratchBytes(parts.plan);
  }

  begin(window: LayerWindow): void {
    const [other, third] = this.#regions.values();
    assert(third === undefined, 'at most two windows run at once');
    if (other !== undefined) this.#latest = { isFromEnd: !other.isFromEnd, units: [], bytes: 0 };
    this.#regions.set(window, this.#latest);
  }

  has({ extents }: Task): boolean {
    return [...extents].every(({ unit }) => this.#offsets.has(unit));
  }

  async write(unit: string, blocks: Uint8Array): Promise<void> {
    if (!this.#offsets.has(unit)) {
      const [region, bytes] = [this.#latest, align(blocks.length)];
      const offset = region.isFromEnd ? this.#fileBytes - region.bytes - bytes : region.bytes;
      region.bytes += bytes;
      region.units.push(unit);
      const written = this.#parts.scratch.write(offset, blocks).then(() => offset);
      this.#offsets.set(unit, written);
    }
    await this.#offsets.get(unit);
  }

  async locate({ extents }: PlannedOutput, piece: Omit<LayerPiece, 'file' | 'fileDigest'>) {
    const { plan, scratch } = this.#parts;
    const parts = partsOf(extents, piece);
    assert(parts !== undefined, 'a piece of a trial is whole rows of its extents');
    await this.make(parts.flatMap(({ extent }) => plan.tasks[extent.task] ?? []));
    const located = parts.map(async ({ extent, offset, bytes, rows }) => {
      const start = await this.#offsets.get(extent.unit);
      assert(start !== undefined, 'the blocks stay until their window is released');
      return { path: scratch.path, offset: start + offset, bytes, rows };
    });
    return await Promise.all(located);
  }

  /** Runs the tasks whose blocks are missing, on as many threads as the memory allows. */
  async make(tasks: readonly Task[]): Promise<void> {
    const { leasesMax, memoryBytes } = localOffer(this.#parts.offer, { tasks });
    const largest = tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 1);
    const length = Math.max(1, Math.min(leasesMax, Math.floor(memoryBytes / largest)));
    const waiting = tasks.values();
    const work = async (): Promise<void> => {
      for (const task of waiting) {
        if (!this.#making.has(task))
          this.#making.set(
            task,
            this.#run(task).finally(() => this.#making.delete(task)),
          );
        await this.#making.get(task);
      }
    };
    await Promise.all(Array.from({ length }, work));
  }

  /** Frees the window's part of the file. */
  async release(window: LayerWindow): Promise<void> {
    await this.settle();
    const region = this.#regions.get(window);
    if (region === undefined) return;
    this.#regions.delete(window);
    for (const unit of region.units.splice(0)) this.#offsets.delete(unit);
    region.bytes = 0;
  }

  /** Resolves when the tasks that now write to the file have ended. */
  async settle(): Promise<void> {
    await Promise.allSettled(this.#making.values());
  }

  async #run(task: Task): Promise<void> {
    const { source, drain } = this.#parts;
    if (this.has(task)) return;
    await this.#runner.run(task, [...task.extents.keys()], source, drain, async (made) => {
      for (const { extent, bytes } of made)
        await this.write(task.extents[extent]?.unit ?? '', bytes);
    });
  }
}
