/**
 * Streams a source from a hub, so that it is never on the disk as a whole.
 *
 *   stored segments + free space ──▶ planSweep ──▶ before each window: delete, download, hash ──▶ run it
 *
 * Windows run in quarantine until every file that they have read has matched the hub's digest. In a cluster, workers
 * keep the segments of their layers (pooled-segments.ts), and the rest of a sweep is planned again if one comes or goes.
 */

import { totalBytes } from '../../core/run/byte-ranges.ts';
import type { Segment, SegmentsByFile } from '../../core/run/segments.ts';
import type { SweepPurpose } from '../../core/run/stream-plan.ts';
import { planSweep, type SweepSpace } from '../../core/run/sweep-plan.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { PartialFiles } from '../../ports/index.ts';
import { once } from '../../util/once.ts';
import { runInTurn, type Turns } from '../../util/run-in-turn.ts';
import { allEnded } from '../../util/task-group.ts';
import type { DownloadRecord } from '../proof/download-record.ts';
import type { Quarantine } from '../proof/quarantine.ts';
import type { SegmentStore } from '../proof/segment-proof.ts';
import { SegmentProof, WrongSegment } from '../proof/segment-proof.ts';
import { TransferQueue } from '../proof/transfer-queue.ts';
import { Progress } from '../shared/progress.ts';
import { KeepersChanged, type PooledSegments } from './pooled-segments.ts';
import { findWeightSource } from './weight-files.ts';
import type { WindowParts, WindowRunner, Windows } from './windows.ts';

interface StreamParts extends WindowParts {
  readonly partial: PartialFiles;
  readonly pool?: PooledSegments | undefined;
  readonly segments: SegmentsByFile;
  /** Whether the disk has space to download a window while the one before it runs. */
  readonly prefetches: boolean;
  readonly measureSpace: (purpose: SweepPurpose) => Promise<SweepSpace>;
  readonly openRecord: () => Promise<DownloadRecord>;
  readonly quarantine: Quarantine;
}

interface Sweep extends WindowRunner {
  readonly purpose: SweepPurpose;
  readonly proof: SegmentProof;
}

// An optional sweep may download this much of the source again.
const LOST_SHARE_MAX = 0.1;

const ignore = (): void => undefined;

export class StreamedSource implements Windows {
  readonly all: Windows['all'];
  readonly pass: Windows['pass'];
  readonly overlap: Windows['overlap'];
  readonly deletesFiles = true;
  readonly sharesSweeps = true;
  isDownloading = false;
  readonly #parts: StreamParts;
  readonly #store: SegmentStore;
  readonly #openProof: () => Promise<SegmentProof>;

  constructor(parts: StreamParts) {
    this.all = parts.all;
    this.pass = parts.pass;
    this.overlap = parts.overlap;
    this.#parts = parts;
    const [source, store] = [findWeightSource(parts.source), parts.pool ?? parts.partial];
    this.#store = store;
    this.#openProof = once(
      async () => new SegmentProof({ ...parts, source, store, record: await parts.openRecord() }),
    );
  }

  async fetch(
    wanted: readonly LayerWindow[],
    purpose: SweepPurpose,
    runner: WindowRunner,
  ): Promise<void> {
    await this.#parts.start?.();
    const proof = await this.#openProof();
    this.isDownloading = true;
    try {
      await this.#sweep(wanted, { ...runner, purpose, proof });
    } catch (error) {
      // No window is running any more, so nothing has these bytes mapped.
      if (error instanceof WrongSegment) {
        await this.#evict(error.segment.file);
        await proof.discard(error);
        if (proof.unverified.includes(error.segment.file)) this.#parts.pool?.discard();
      }
      throw error;
    } finally {
      this.isDownloading = false;
      await this.#parts.pool?.endSweep();
    }
  }

  hasLostWeights(): boolean {
    const { pool, files } = this.#parts;
    return (pool?.countMissingBytes() ?? 0) > LOST_SHARE_MAX * totalBytes(files);
  }

  /** A sweep without windows only finishes the hashes. */
  async verify(): Promise<void> {
    if (this.#parts.quarantine.isPending)
      await this.fetch([], 'search', { runningMax: 1, run: async () => undefined });
  }

  async drop(): Promise<void> {
    const { partial } = this.#parts;
    for (const segment of await partial.listSegments()) await partial.deleteSegment(segment);
  }

  async #sweep(wanted: readonly LayerWindow[], sweep: Sweep): Promise<void> {
    const { clock, report } = this.#parts;
    const sizeOf = (some: readonly LayerWindow[]) =>
      totalBytes(some.flatMap(({ ranges }) => ranges));
    const progress = new Progress(clock, report);
    progress.begin('stream', sizeOf(this.all));
    progress.addEarlier(sizeOf(this.all) - sizeOf(wanted));
    let done = 0;
    const run: WindowRunner['run'] = async (window, earlier) => {
      await sweep.run(window, earlier);
      progress.add(sizeOf([window]));
      done++;
    };
    for (;;) {
      try {
        return await this.#followPlan(wanted.slice(done), { ...sweep, run });
      } catch (error) {
        if (error instanceof KeepersChanged) continue;
        // Once a file is verified, a copy that differs has tainted nothing.
        const isBadCopy =
          error instanceof WrongSegment && !sweep.proof.unverified.includes(error.segment.file);
        if (!isBadCopy || !(await this.#parts.pool?.reject(error.segment))) throw error;
      }
    }
  }

  /** @throws KeepersChanged once the running windows have ended */
  async #followPlan(wanted: readonly LayerWindow[], { purpose, proof, ...runner }: Sweep) {
    const { segments, pool, prefetches, quarantine, drain } = this.#parts;
    const lastUses = new Map(
      wanted.flatMap(({ ranges }, at) => ranges.map(({ file }) => [file, at])),
    );
    for (const file of segments.keys()) if (!lastUses.has(file)) await this.#evict(file);
    const whole = await this.#verifyWholeFiles([...lastUses.keys()], proof);
    const { steps, ending } = await this.#plan(wanted, purpose, proof, whole);
    const isVerified: boolean[] = [];
    const transfers = new TransferQueue(proof, this.#store);
    // Only a download that takes the space of earlier windows has to wait for them.
    const deleted = steps
      .flat()
      .flatMap(({ kind, segments: own }) => (kind === 'delete' ? own : []));
    const deletes = deleted.some(({ readers }) => readers.size > 0);
    const turns: Turns<LayerWindow> = {
      runningMax: runner.runningMax,
      loadedMax: prefetches ? (deletes ? 2 : wanted.length) : 1,
      load: async (_, signal, index) => {
        await transfers.add(steps[index] ?? [], signal);
        isVerified[index] = proof.unverified.length === 0;
      },
      begin: async (index) => {
        pool?.checkKeepers();
        await (isVerified[index] ? quarantine.release() : quarantine.hold());
      },
      run: async (window, earlier, index) => {
        // The earlier window may still be using its copies, if this one has failed.
        await allEnded([earlier, runner.run(window, earlier)]).finally(() =>
          pool?.reader.dropCopies(),
        );
        for (const [file, lastUse] of lastUses) if (lastUse === index) await this.#evict(file);
      },
    };
    await runInTurn(wanted, turns, drain);
    await transfers.add(ending, drain);
    await quarantine.release();
  }

  /** Files that are on this machine already, such as those in Hugging Face's cache, are read in place. */
  async #verifyWholeFiles(files: readonly string[], proof: SegmentProof): Promise<Set<string>> {
    const { source, drain } = this.#parts;
    // An adapter's own weights come with any download.
    await source.remote?.fetch([], ignore, drain);
    const weights = findWeightSource(source);
    const whole: string[] = [];
    for (const file of files.filter((each) => !proof.unverified.includes(each))) {
      // A hub has no SHA-256 of a small file, so this downloads it.
      await weights.digest(file, drain);
      if ((await weights.remote?.missingBytes([file])) === 0) whole.push(file);
    }
    await weights.remote?.fetch(whole, ignore, drain);
    return new Set(whole);
  }

  async #plan(
    windows: readonly LayerWindow[],
    purpose: SweepPurpose,
    proof: SegmentProof,
    whole: ReadonlySet<string>,
  ) {
    const { partial, pool, segments: all, prefetches, measureSpace } = this.#parts;
    const stored = new Set<Segment>();
    for (const { file, offset } of await partial.listSegments()) {
      const segment = all.get(file)?.find((each) => each.offset === offset);
      if (segment !== undefined) stored.add(segment);
    }
    const segments = new Map([...all].filter(([file]) => !whole.has(file)));
    const space = await measureSpace(purpose);
    const pooled = pool?.select(stored) ?? new Set<Segment>();
    for (const segment of pooled) if (pool?.reader.findPieces(segment)) stored.add(segment);
    proof.noteStored(stored);
    return planSweep({
      ...space,
      segments,
      windows,
      prefetches,
      stored,
      pooled,
      hashed: proof.hashed,
    });
  }

  /** Frees what an earlier command has downloaded into the file itself. */
  async #evict(file: string): Promise<void> {
    const { partial, segments } = this.#parts;
    const firstWeights = segments.get(file)?.find(({ readers }) => readers.size > 0);
    await partial.evict(file, firstWeights?.offset ?? 0);
  }
}
