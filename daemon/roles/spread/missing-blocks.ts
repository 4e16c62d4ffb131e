/**
 * Fills the outputs of a delivery with as small an upload as possible.
 *
 *   the delivered digests ──▶ those that no journal has ──▶ each is pulled once, or made from the source
 *
 * Either way, only bytes with the delivered digest are written.
 */

import type { Delivery } from '../../../proto/formats/spread-record.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import type { Extent, Task } from '../../core/plan/plan.ts';
import { isQuick } from '../../core/spread/quick-blocks.ts';
import type { Source } from '../../ports/index.ts';
import { type Assembler, COMMIT_BYTES } from '../outputs/assembler.ts';
import type { TaskRunner } from '../quantize/task-runner.ts';
import type { Progress } from '../shared/progress.ts';
import type { FilePart, Senders } from './senders.ts';

export interface CollectedOutput {
  readonly assembler: Assembler;
  readonly delivered: Delivery['outputs'][number];
}

/** Mixes of neighbouring sizes have many tensors in common, so the same bytes go to several places. */
interface MissingPart extends FilePart {
  readonly places: { readonly assembler: Assembler; readonly extent: OutputExtentIndex }[];
}

interface Remake {
  readonly tasks: readonly Task[];
  readonly runner: TaskRunner;
  /** Need not be verified: wrong rows give another digest. */
  readonly source: Pick<Source, 'read'>;
  readonly drain: AbortSignal;
}

// While one task is computed, the rows of the next ones arrive.
const LANES = 4;

const keyOf = (sha256: string | undefined, bytes: number): string => `${sha256} ${bytes}`;

export function holdsExtent(
  { assembler, delivered }: CollectedOutput,
  extent: OutputExtentIndex,
): boolean {
  const digest = assembler.heldDigest(extent);
  return digest !== undefined && digest.toHex() === delivered.extents[extent];
}

export class MissingBlocks {
  readonly #outputs: readonly CollectedOutput[];
  readonly #progress: Progress;
  readonly #parts = new Map<string, MissingPart>();

  /** @param outputs in the order of the plan */
  constructor(outputs: readonly CollectedOutput[], progress: Progress) {
    this.#outputs = outputs;
    this.#progress = progress;
    for (const { assembler, delivered } of outputs) {
      for (const [extent, { offset, bytes }] of assembler.output.extents.entries()) {
        if (holdsExtent({ assembler, delivered }, extent)) continue;
        const sha256 = delivered.extents[extent] ?? '';
        const key = keyOf(sha256, bytes);
        const part = this.#parts.getOrInsert(key, {
          fileDigest: delivered.sha256,
          offset,
          bytes,
          sha256,
          places: [],
        });
        part.places.push({ assembler, extent });
      }
    }
  }

  /** In all outputs together. */
  get bytes(): number {
    return [...this.#parts.values()].reduce(
      (sum, part) => sum + part.bytes * part.places.length,
      0,
    );
  }

  /** @throws Undelivered */
  pull(senders: Senders): Promise<void> {
    return senders.readAll([...this.#parts.values()], (part, bytes) => this.#write(part, bytes));
  }

  /** Makes the quick blocks while it pulls the others. Those that it fails to make stay missing. @throws Undelivered */
  async pullAndRemake(senders: Senders, remake: Remake): Promise<void> {
    const extents = remake.tasks.flatMap((task) => [...task.extents]);
    const quick = new Set(extents.map((extent) => this.#findCheapPart(extent)));
    const others = [...this.#parts.values()].filter((part) => !quick.has(part));
    const failed = new AbortController();
    const signal = AbortSignal.any([remake.drain, failed.signal]);
    const tasks = remake.tasks.values();
    const lane = async (): Promise<void> => {
      for (const task of tasks) await this.#remake(task, remake, signal);
    };
    // After a hub error the senders upload the rest; a disk error will recur there and be reported.
    const making = Promise.allSettled(Array.from({ length: LANES }, lane));
    try {
      await senders.readAll(others, (part, bytes) => this.#write(part, bytes));
    } catch (error) {
      failed.abort();
      throw error;
    } finally {
      await making;
    }
  }

  async #remake(task: Task, { runner, source }: Remake, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const wanted = [...task.extents.entries()].flatMap(([at, extent]) =>
      this.#findCheapPart(extent) ? [at] : [],
    );
    if (wanted.length === 0) return;
    await runner.run(task, wanted, source, signal, async (made) => {
      for (const { bytes, digest } of made) {
        const part = this.#parts.get(keyOf(digest.toHex(), bytes.length));
        if (part !== undefined) await this.#write(part, bytes);
      }
    });
  }

  #findCheapPart(extent: Extent): MissingPart | undefined {
    const [place] = extent.placements;
    if (place === undefined || !isQuick(extent)) return undefined;
    const sha256 = this.#outputs[place.output]?.delivered.extents[place.extent];
    return this.#parts.get(keyOf(sha256, extent.bytes));
  }

  async #write({ sha256, places }: MissingPart, bytes: Uint8Array): Promise<void> {
    for (const { assembler, extent } of places) {
      await assembler.write(extent, bytes, Uint8Array.fromHex(sha256));
      if (assembler.bytesPending >= COMMIT_BYTES) await assembler.commit();
    }
    if (this.#parts.delete(keyOf(sha256, bytes.length)))
      this.#progress.add(places.length * bytes.length);
  }
}
