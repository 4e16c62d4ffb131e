/**
 * Executes the transfers of a sweep. A download does not wait for the hashes before it, so the line stays busy.
 *
 *   download 1 ──▶ download 2 ──────────▶ delete ──▶ download 3
 *        └──▶ hash 1 ──┴──▶ hash 2 ──────────┘
 */

import type { Segment } from '../../core/run/segments.ts';
import type { Transfer } from '../../core/run/sweep-plan.ts';
import { allEnded } from '../../util/task-group.ts';
import type { SegmentProof, SegmentStore } from './segment-proof.ts';

export class TransferQueue {
  readonly #proof: SegmentProof;
  readonly #store: SegmentStore;
  /** A plan lists a segment again before each use, but only the first listing can find it incomplete. */
  readonly #downloaded = new Set<Segment>();
  /** The last download or deletion, and the last hash. A failure also fails all that follow it. */
  #storing: Promise<void> = Promise.resolve();
  #hashing: Promise<void> = Promise.resolve();

  constructor(proof: SegmentProof, store: SegmentStore) {
    this.#proof = proof;
    this.#store = store;
  }

  /** Resolves when these transfers are done, and the digests are recorded. */
  async add(transfers: readonly Transfer[], signal: AbortSignal): Promise<void> {
    for (const { kind, segments } of transfers) {
      if (kind === 'download')
        this.#storing = this.#storing.then(() => this.#download(segments, signal));
      else if (kind === 'delete') this.#storing = this.#afterAll(() => this.#delete(segments));
      else this.#hashing = this.#afterAll(() => this.#hash(kind, segments, signal));
    }
    this.#hashing = this.#afterAll(() => this.#proof.save());
    await this.#hashing;
  }

  #afterAll(work: () => Promise<void>): Promise<void> {
    return allEnded([this.#hashing, this.#storing]).then(work);
  }

  async #download(segments: readonly Segment[], signal: AbortSignal): Promise<void> {
    const missing = segments.filter((segment) => !this.#downloaded.has(segment));
    await this.#store.fetchSegments(missing, signal);
    for (const segment of missing) this.#downloaded.add(segment);
  }

  async #delete(segments: readonly Segment[]): Promise<void> {
    for (const segment of segments) {
      this.#downloaded.delete(segment);
      await this.#proof.delete(segment);
    }
  }

  async #hash(kind: 'hash' | 'check', segments: readonly Segment[], signal: AbortSignal) {
    for (const segment of segments) {
      if (kind === 'hash') await this.#proof.extend(segment, signal);
      else await this.#proof.check(segment, signal);
    }
  }
}
