/**
 * Delivers the extents that a machine has computed to the outputs that lack them.
 *
 *   answer ──▶ OutputAssembler.place: another machine pulls from the worker, else the bytes come through this one
 *
 * One answer for a task is written at a time, and no extent twice. Read next: outputs/assembler.ts.
 */

import { reasonOf } from '../../../proto/fault.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { MadeUnit, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Extent } from '../../core/plan/plan.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { allEnded } from '../../util/task-group.ts';
import type { MadeBlocks } from '../outputs/output-assembler.ts';
import { pullChecked } from '../shared/retry.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';

/** An answer of this machine crosses no wire, and brings the bytes along. */
export type Made = MadeUnit & Partial<Pick<MadeBlocks, 'content' | 'sum'>>;

// Bytes that are pulled at a time, from all peers: each extent stays in memory until it is written.
const PULL_BYTES_MAX = 96 * 1024 * 1024;

export class Results {
  readonly #parts: CoordinatorParts;
  readonly #turns = new KeyedMutex();
  readonly #semaphore = new Semaphore(PULL_BYTES_MAX);

  constructor(parts: CoordinatorParts) {
    this.#parts = parts;
  }

  /** Whether every output that wants the extent has it. */
  isHeld({ placements }: Extent): boolean {
    return placements.every(({ output, extent }) => this.#parts.assemblers[output]?.holds(extent));
  }

  /** @throws RefusedError if the bytes cannot be pulled; the fault of this machine's disk */
  write(from: PeerId, task: number, made: readonly Made[], signal: AbortSignal): Promise<void> {
    const { cluster } = this.#parts;
    return this.#turns.take(String(task), async () => {
      signal.throwIfAborted();
      const writes = [...(this.#parts.plan.tasks[task]?.extents ?? [])].flatMap((extent) => {
        const blocks = made.find(({ unit }) => unit === extent.unit);
        if (blocks === undefined) return [];
        // Node warns of a leak if many transfers listen to one signal. Without a cluster, nothing is transferred.
        const own = cluster === undefined ? signal : AbortSignal.any([signal]);
        return this.#bring(extent, { content: undefined, ...blocks, from }, own);
      });
      await allEnded(writes);
    });
  }

  async #bring(extent: Extent, made: MadeBlocks, signal: AbortSignal): Promise<void> {
    const { cluster, clock, kernels } = this.#parts;
    await this.#place(extent, made, signal);
    if (this.isHeld(extent) || made.content !== undefined || cluster === undefined) return;
    const { network, run } = cluster;
    const blob = { kind: 'extent', run, unit: made.unit, bytes: extent.bytes } as const;
    const giveBack = await this.#semaphore.take(extent.bytes);
    try {
      const pulled = pullChecked(
        { network, clock, kernels },
        [made.from],
        blob,
        made.digest,
        signal,
      );
      const content = await pulled.catch((error) =>
        Promise.reject(new RefusedError(reasonOf(error))),
      );
      // Verifying the output is serial, and a checksum halves its time.
      const sum = await kernels.sumExtent?.(content);
      await this.#place(extent, { ...made, content, sum }, signal);
    } finally {
      giveBack();
    }
  }

  #place({ placements }: Extent, made: MadeBlocks, signal: AbortSignal): Promise<void> {
    return allEnded(
      placements.map(async ({ output, extent }) => {
        const assembler = this.#parts.assemblers[output];
        if (assembler?.holds(extent) === false) await assembler.place(extent, made, signal);
      }),
    );
  }
}
