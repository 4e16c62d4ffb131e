/**
 * Runs jobs over a source that is never on the disk as a whole.
 *
 *   each step: download its files ──▶ check their digests ──▶ every job ──▶ delete the files that no later step reads
 *
 * Each job records how far it has got, so a crash costs the step in progress. Read next: pass-job.ts,
 * outputs-job.ts; core/plan/stream-steps.ts decides what a step is.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { lastUses, type StreamStep } from '../../core/plan/stream-steps.ts';
import type { RemoteFiles } from '../../ports/index.ts';
import { runFaults } from '../shared/faults.ts';
import type { Progress } from '../shared/progress.ts';

export interface StreamJob {
  /** Whether it has yet to run this step. */
  needs(step: StreamStep): boolean;
  run(step: StreamStep): Promise<void>;
}

interface StreamParts {
  readonly remote: RemoteFiles;
  readonly steps: readonly StreamStep[];
  readonly files: readonly SourceFile[];
  /** Whether the disk has space to download the files of a step while the one before it runs. */
  readonly prefetches: boolean;
  readonly progress: Progress;
  readonly drain: AbortSignal;
  /** Called before anything is downloaded. */
  readonly start: () => Promise<void>;
}

export class SourceStream {
  readonly steps: readonly StreamStep[];
  readonly #parts: StreamParts;
  /** What precedes the first tensor of each file. */
  readonly #headerBytes = new Map<string, number>();

  constructor(parts: StreamParts) {
    this.steps = parts.steps;
    this.#parts = parts;
    for (const [file, offset] of parts.steps.flatMap(({ files }) => [...files])) {
      this.#headerBytes.set(file, Math.min(offset, this.#headerBytes.get(file) ?? offset));
    }
  }

  /**
   * Downloads each file once, unless no job needs it. Within a step the jobs run in the given order.
   * @throws FaultError if it cannot finish; the same jobs resume
   */
  async run(jobs: readonly StreamJob[]): Promise<void> {
    const { remote, progress, drain, prefetches } = this.#parts;
    const work = this.steps.flatMap((step) => {
      const own = jobs.filter((job) => job.needs(step));
      return own.length === 0 ? [] : { step, own };
    });
    if (work.length === 0) return;
    await this.#parts.start();
    const last = lastUses(work.map(({ step }) => step));
    const evictAfter = (at: number): Promise<void> =>
      remote.evict(
        new Map([...this.#headerBytes].filter(([file]) => (last.get(file) ?? -1) === at)),
      );
    const shares = this.#shares();
    const shareOf = ({ index }: StreamStep): number => shares[index] ?? 0;
    const total = shares.reduce((sum, bytes) => sum + bytes, 0);
    progress.begin('stream', total);
    progress.addEarlier(work.reduce((rest, { step }) => rest - shareOf(step), total));
    const stop = new AbortController();
    const signal = AbortSignal.any([drain, stop.signal]);
    const fetch = (step?: StreamStep): Promise<void> =>
      remote.fetch([...(step?.files.keys() ?? [])], () => undefined, signal);
    let ahead: Promise<unknown> | undefined;
    try {
      await evictAfter(-1);
      for (const [at, { step, own }] of work.entries()) {
        drain.throwIfAborted();
        await fetch(step);
        // If that download fails, it is tried again when its step comes.
        if (prefetches) ahead = fetch(work[at + 1]?.step).catch(() => undefined);
        for (const job of own) await job.run(step);
        progress.add(shareOf(step));
        await ahead;
        await evictAfter(at);
      }
    } catch (error) {
      if (!drain.aborted) throw error;
      throw new FaultError(runFaults.interrupted, { why: 'not all layers have been streamed' });
    } finally {
      stop.abort();
      await ahead;
    }
  }

  /** The bytes that each step stands for in the progress: a file counts evenly for the steps that read it. */
  #shares(): number[] {
    const shares = this.steps.map(() => 0);
    for (const { file, bytes } of this.#parts.files) {
      const readers = this.steps.filter(({ files }) => files.has(file));
      for (const { index } of readers)
        shares[index] = (shares[index] ?? 0) + Math.floor(bytes / readers.length);
    }
    return shares;
  }
}
