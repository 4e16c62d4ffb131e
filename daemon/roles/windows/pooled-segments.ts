/**
 * Downloads, hashes and deletes each segment of a stream on the machine that keeps it.
 *
 *   the segment's layer has a connected keeper? ──yes─▶ there, piece by piece ──▶ its digests go to pooled-reader.ts
 *                                               └─no──▶ on this machine
 *
 * Read next: worker/download-pieces.ts, the other end.
 */

import { reasonOf } from '../../../proto/fault.ts';
import type { RunId } from '../../../proto/peer/peer-messages.ts';
import { sizeText } from '../../../proto/sizes.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { type FilePiece, pieceKey } from '../../core/plan/file-segments.ts';
import { totalBytes } from '../../core/run/byte-ranges.ts';
import { cutIntoPieces, type Segment } from '../../core/run/segments.ts';
import type {
  ConnectedPeer,
  Network,
  PartialFiles,
  RemoteFiles,
  Source,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { allEnded } from '../../util/task-group.ts';
import type { Homes } from '../pass/homes.ts';
import {
  continueHash,
  type LocalHasher,
  listBatches,
  pullChainLink,
} from '../proof/chain-links.ts';
import { isSameFragments } from '../proof/origin-pieces.ts';
import type { SegmentStore } from '../proof/segment-proof.ts';
import type { HashedPiece, PooledReader } from './pooled-reader.ts';

interface PoolParts extends Omit<LocalHasher, 'run'> {
  readonly source: Pick<Source, 'digest'>;
  readonly remote: RemoteFiles;
  readonly partial: PartialFiles;
  /** The segments that the plan gives to workers. */
  readonly segments: readonly Segment[];
  /** The ranges of all row groups, in file order. */
  readonly listPieces: () => readonly SourceRange[];
  readonly openFolder: () => Promise<RunId>;
  readonly reader: PooledReader;
  readonly homes: Pick<Homes, 'findKeeper' | 'endPlan'>;
  readonly network: Network;
  readonly onNotice: (text: string) => void;
}

/** A keeper has come, gone or failed, so the rest of the sweep needs a new plan. */
export class KeepersChanged extends Error {}

export class PooledSegments implements SegmentStore {
  readonly reader: PooledReader;
  readonly #parts: PoolParts;
  /** The keepers that the current plan of the sweep counts on. */
  readonly #keepers = new Map<Segment, ConnectedPeer>();
  /** The segments that had no keeper when that plan was made. */
  #orphans: readonly Segment[] = [];
  /** Their keepers get another chance in the next sweep. */
  readonly #failed = new Set<Segment>();
  /** The segments that their keepers have failed to store or to return, and have not stored since. */
  readonly #lacking = new Map<Segment, ConnectedPeer>();
  readonly #notices = new Set<string>();

  constructor(parts: PoolParts) {
    this.reader = parts.reader;
    this.#parts = parts;
  }

  /**
   * Decides which segments are on other machines from now on. No window may be running.
   * @param storedHere these stay on this machine
   */
  select(storedHere: ReadonlySet<Segment>): ReadonlySet<Segment> {
    const { segments, homes } = this.#parts;
    this.#keepers.clear();
    for (const segment of segments) {
      const keeper = homes.findKeeper(segment.layer);
      if (keeper && !storedHere.has(segment) && !this.#failed.has(segment))
        this.#keepers.set(segment, keeper);
      else this.reader.forget(segment);
    }
    this.#orphans = segments.filter(({ layer }) => !homes.findKeeper(layer));
    return new Set(this.#keepers.keys());
  }

  /** @throws KeepersChanged */
  checkKeepers(): void {
    const { homes } = this.#parts;
    const lost = [...this.#keepers].filter(([{ layer }]) => !homes.findKeeper(layer));
    for (const [, keeper] of lost) this.#noticeLoss(keeper, 'it has left the run');
    if (lost.length > 0 || this.#orphans.some(({ layer }) => homes.findKeeper(layer)))
      throw new KeepersChanged();
  }

  /** Deletes damaged segments, so that the next sweep stores them again. */
  async endSweep(): Promise<void> {
    this.#failed.clear();
    for (const [segment, keeper] of this.reader.unreadable) {
      if (this.#isConnected(segment, keeper)) await this.#deleteDamaged(segment, keeper);
    }
    this.reader.unreadable.clear();
  }

  /** Streams a segment whose keeper has the wrong bytes. @returns false if this machine had it */
  async reject(segment: Segment): Promise<boolean> {
    const keeper = this.#keepers.get(segment);
    if (keeper === undefined) return false;
    await this.#deleteDamaged(segment, keeper);
    this.#failed.add(segment);
    return true;
  }

  async #deleteDamaged(segment: Segment, keeper: ConnectedPeer): Promise<void> {
    const what = 'has lost or damaged weights, which were downloaded again';
    this.#notice(keeper, what, 'check its disk');
    this.#lacking.set(segment, keeper);
    if (this.#keepers.has(segment)) await this.deleteSegment(segment);
  }

  /** What another sweep would have to download, although the plan gave it to workers. */
  countMissingBytes(): number {
    const { segments, homes } = this.#parts;
    const missing = segments.filter((segment) => {
      const failed = this.#lacking.get(segment);
      return !homes.findKeeper(segment.layer) || (failed && this.#isConnected(segment, failed));
    });
    return totalBytes(missing);
  }

  /** If a keeper has left since a failure, that was the cause, and its disk is probably intact. */
  #isConnected({ layer }: Segment, { hello }: ConnectedPeer): boolean {
    return this.#parts.homes.findKeeper(layer)?.hello === hello;
  }

  /** Lets the workers delete all that they have downloaded. */
  discard(): void {
    this.#parts.homes.endPlan(true);
  }

  /** @throws KeepersChanged */
  async fetchSegments(segments: readonly Segment[], signal: AbortSignal): Promise<void> {
    this.checkKeepers();
    const missing = segments.filter((segment) => !this.reader.findPieces(segment));
    const peerOf = (segment: Segment) => this.#keepers.get(segment)?.peer;
    const fetching = [...new Set(missing.map(peerOf))].map(async (peer) => {
      const own = missing.filter((segment) => peerOf(segment) === peer);
      if (peer === undefined) return await this.#parts.partial.fetchSegments(own, signal);
      for (const segment of own)
        await this.#atKeeper(segment, signal, (keeper) => this.#download(segment, keeper, signal));
    });
    await allEnded(fetching);
  }

  /** @throws KeepersChanged */
  async hashSegment(segment: Segment, state: Uint8Array, signal: AbortSignal) {
    const { partial, openFolder } = this.#parts;
    if (!this.#keepers.has(segment)) return await partial.hashSegment(segment, state, signal);
    const after = await this.#atKeeper(segment, signal, (keeper) =>
      this.#hash(segment, keeper, state, signal),
    );
    const hasher = { ...this.#parts, run: await openFolder() };
    return await continueHash(hasher, 'end of a segment', new Uint8Array(0), after);
  }

  async deleteSegment(segment: Segment): Promise<void> {
    const { source, partial, network, openFolder } = this.#parts;
    const keeper = this.#keepers.get(segment);
    if (keeper === undefined) return await partial.deleteSegment(segment);
    this.reader.forget(segment);
    const [run, fileDigest] = [await openFolder(), await source.digest(segment.file)];
    for (const pieces of listBatches(await this.#cut(segment)))
      network.send(keeper.peer, { kind: 'pieces-void', run, fileDigest, pieces });
  }

  async #atKeeper<Result>(
    segment: Segment,
    signal: AbortSignal,
    work: (keeper: ConnectedPeer) => Promise<Result>,
  ): Promise<Result> {
    const keeper = this.#keepers.get(segment);
    assert(keeper !== undefined, 'the segment is on another machine');
    try {
      return await work(keeper);
    } catch (error) {
      signal.throwIfAborted();
      // A full disk would refuse the keeper's other segments too, and each attempt costs a download.
      for (const [other, { peer }] of this.#keepers) {
        if (other !== segment && (peer !== keeper.peer || this.reader.findPieces(other))) continue;
        this.#failed.add(other);
        this.#lacking.set(other, keeper);
      }
      this.#noticeLoss(keeper, reasonOf(error));
      throw new KeepersChanged();
    }
  }

  async #download(segment: Segment, keeper: ConnectedPeer, signal: AbortSignal): Promise<void> {
    const { source, remote, network, openFolder } = this.#parts;
    const { file } = segment;
    const [run, fileDigest] = [await openFolder(), await source.digest(file)];
    const origin = { hubUrl: remote.hubUrl, repository: remote.repository, commit: remote.commit };
    const all = await this.#cut(segment);
    const allowed = new Set(all.map(pieceKey));
    const stopRelaying = network.serve({
      read: async ({ peer }, blob, offset, bytes) => {
        if (blob.kind !== 'source' || blob.run !== run) return undefined;
        if (peer !== keeper.peer || !allowed.has(pieceKey(blob))) return undefined;
        const into = new Uint8Array(bytes);
        // If the hub keeps failing, this machine's own download reports why.
        const reading = remote.readUnverified(file, blob.offset + offset, into, signal);
        return await reading.then(() => into).catch(() => undefined);
      },
    });
    try {
      for (const pieces of listBatches(all)) {
        const request = { kind: 'download', run, origin, file, fileDigest, pieces } as const;
        const { detour } = await network.call(keeper.peer, request, { signal });
        if (detour)
          this.#notice(keeper, 'receives its part of the source from this machine', detour);
      }
    } finally {
      stopRelaying();
    }
  }

  /** @returns the state of the hash after the segment */
  async #hash(segment: Segment, keeper: ConnectedPeer, before: Uint8Array, signal: AbortSignal) {
    const { network, openFolder } = this.#parts;
    const at = { network, run: await openFolder(), holder: keeper.peer };
    const known = this.reader.findPieces(segment);
    const pieces: HashedPiece[] = [];
    let state = before;
    for (const piece of await this.#cut(segment)) {
      const link = await pullChainLink(at, piece, state, signal);
      // The file's hash has to see the bytes that were used.
      if (!isSameFragments(known?.[pieces.length]?.fragments ?? link.fragments, link.fragments))
        throw new Error('the weights on its disk have changed');
      pieces.push({ ...piece, fragments: link.fragments });
      state = link.state;
    }
    this.reader.add(segment, pieces);
    this.#lacking.delete(segment);
    return state;
  }

  async #cut(segment: Segment): Promise<FilePiece[]> {
    const { source, listPieces } = this.#parts;
    const fileDigest = await source.digest(segment.file);
    return cutIntoPieces(segment, listPieces()).map((piece) => ({ ...piece, fileDigest }));
  }

  #noticeLoss(keeper: ConnectedPeer, why: string): void {
    const cost = `each later pass downloads up to ${sizeText(this.countMissingBytes())} again`;
    this.#notice(
      keeper,
      'cannot store its layers now, so this machine streams them',
      `${why}; ${cost}`,
    );
  }

  #notice({ peer, hello }: ConnectedPeer, what: string, why: string): void {
    if (!this.#notices.has(`${peer} ${what}`))
      this.#parts.onNotice(`${hello.name} ${what}: ${why}`);
    this.#notices.add(`${peer} ${what}`);
  }
}
