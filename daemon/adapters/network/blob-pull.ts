/**
 * Downloads a blob into memory, block by block, from several peers at once.
 *
 *   blocks ──▶ a lane for each source: ask, receive, compare digests ──▶ `into`
 *
 * If one source lacks a block or sends a wrong one, the others get the request. While a source is disconnected,
 * others continue. The pull fails when some block has no source left.
 */

import { setMaxListeners } from 'node:events';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { type BlobName, FRAGMENT_BYTES, type PeerId } from '../../../proto/peer/peer-messages.ts';
import type { TransferKernels } from '../../ports/index.ts';
import { BLOCKS_ASKED_MAX } from './block-limits.ts';
import type { BlockStream } from './block-stream.ts';
import type { BlockStreamPool } from './block-stream-pool.ts';
import { networkFaults } from './faults.ts';
import type { Tally } from './tally.ts';

/** After this many streams without a block, a source is abandoned. */
const UNPRODUCTIVE_STREAMS_MAX = 3;

/** After this many missing blocks in a row, a source probably lacks the rest too. */
const REFUSALS_IN_A_ROW_MAX = 4;

// Shared, since a stack trace for each pull would cost more than a small pull itself.
const OVER = new Error('the pull is over');

interface PullOptions {
  readonly pool: BlockStreamPool;
  readonly kernels: TransferKernels;
  readonly refused: Tally;
  readonly sources: readonly PeerId[];
  readonly blob: BlobName;
  readonly into: Uint8Array;
  readonly digests: readonly Uint8Array[] | undefined;
  readonly signal: AbortSignal;
}

interface Source {
  readonly peer: PeerId;
  readonly refused: Set<number>;
  refusalsInARow: number;
  unproductiveStreams: number;
  /** Why the source was given up. */
  lost: string | undefined;
}

/** @throws FaultError if no source has all of it; the signal's reason */
export async function pullBlob(options: PullOptions): Promise<void> {
  // All pulls of a run share one signal, this many listeners are not a leak.
  setMaxListeners(0, options.signal);
  options.signal.throwIfAborted();
  await new Pull(options).run();
}

class Pull {
  readonly #options: PullOptions;
  readonly #sources: Source[];
  /** Blocks that nobody has been asked for, in reverse order. */
  readonly #waiting: number[];
  #left: number;
  readonly #over = new AbortController();
  #fault: FaultError | undefined;
  #wake: (() => void)[] = [];

  constructor(options: PullOptions) {
    this.#options = options;
    setMaxListeners(0, this.#over.signal);
    this.#sources = [...new Set(options.sources)].map((peer) => ({
      peer,
      refused: new Set(),
      refusalsInARow: 0,
      unproductiveStreams: 0,
      lost: undefined,
    }));
    this.#left = Math.ceil(options.blob.bytes / FRAGMENT_BYTES);
    this.#waiting = Array.from({ length: this.#left }, (_, index) => index).reverse();
  }

  async run(): Promise<void> {
    const { signal } = this.#options;
    const abort = (): void => this.#end();
    signal.addEventListener('abort', abort);
    try {
      this.#judge();
      await Promise.all(this.#sources.map((source) => this.#lane(source)));
    } finally {
      signal.removeEventListener('abort', abort);
    }
    if (this.#left === 0) return;
    signal.throwIfAborted();
    throw this.#fault ?? new FaultError(networkFaults.noSource);
  }

  /** Opens streams to one source, as long as there is something to ask for. */
  async #lane(source: Source): Promise<void> {
    while (!this.#over.signal.aborted && source.lost === undefined) {
      if (this.#claimable(source) === undefined) await this.#change();
      else await this.#useStream(source);
    }
  }

  async #useStream(source: Source): Promise<void> {
    const { pool } = this.#options;
    let stream: BlockStream;
    try {
      stream = await pool.take(source.peer, this.#over.signal);
    } catch (error) {
      if (!this.#over.signal.aborted) this.#lose(source, reasonOf(error));
      return;
    }
    const before = this.#left;
    // A stream without open requests can serve the next pull.
    const close = (): void => {
      if (!stream.idle) stream.close();
    };
    this.#over.signal.addEventListener('abort', close);
    const askers = Array.from({ length: BLOCKS_ASKED_MAX }, () => this.#ask(source, stream));
    const failed = (await Promise.allSettled(askers)).find(({ status }) => status === 'rejected');
    this.#over.signal.removeEventListener('abort', close);
    pool.giveBack(source.peer, stream);
    if (failed === undefined) return;
    source.unproductiveStreams = this.#left < before ? 0 : source.unproductiveStreams + 1;
    if (source.unproductiveStreams >= UNPRODUCTIVE_STREAMS_MAX) {
      this.#lose(source, failed.status === 'rejected' ? reasonOf(failed.reason) : '');
    }
  }

  /** Asks for one block after the other; several such loops share a stream. */
  async #ask(source: Source, stream: BlockStream): Promise<void> {
    while (source.lost === undefined) {
      const block = this.#claim(source);
      if (block === undefined) return;
      let right = false;
      try {
        right = await this.#fetch(stream, source, block);
      } catch (error) {
        this.#giveBack(block);
        throw error;
      }
      if (right) this.#stored(source);
      else this.#refuse(source, block);
    }
  }

  async #fetch(stream: BlockStream, source: Source, block: number): Promise<boolean> {
    const { blob, into, digests, kernels, refused } = this.#options;
    const offset = block * FRAGMENT_BYTES;
    const bytes = Math.min(FRAGMENT_BYTES, blob.bytes - offset);
    const place = into.subarray(offset, offset + bytes);
    const known = digests?.[block];
    const isDigestKnown = known !== undefined;
    const reply = await stream.pull({ blob, offset, bytes, isDigestKnown }, place);
    if (reply === 'absent') return false;
    const { packedBytes } = reply;
    const isValid = packedBytes === undefined || (await kernels.unpackWeights(place, packedBytes));
    const digest = await (isDigestKnown ? kernels.sha256(place) : kernels.checksum(place));
    this.#over.signal.throwIfAborted();
    const expected = known ?? reply.digest;
    const right = isValid && expected !== undefined && Buffer.compare(digest, expected) === 0;
    if (!right) refused.add(source.peer, 1);
    return right;
  }

  #claimable(source: Source): number | undefined {
    if (source.refused.size === 0)
      return this.#waiting.length > 0 ? this.#waiting.length - 1 : undefined;
    const index = this.#waiting.findLastIndex((block) => !source.refused.has(block));
    return index < 0 ? undefined : index;
  }

  #claim(source: Source): number | undefined {
    if (this.#over.signal.aborted) return undefined;
    const index = this.#claimable(source);
    return index === undefined ? undefined : this.#waiting.splice(index, 1)[0];
  }

  #giveBack(block: number): void {
    this.#waiting.push(block);
    this.#changed();
  }

  #stored(source: Source): void {
    source.refusalsInARow = 0;
    this.#left -= 1;
    if (this.#left === 0) this.#end();
  }

  #refuse(source: Source, block: number): void {
    source.refused.add(block);
    source.refusalsInARow += 1;
    this.#waiting.push(block);
    if (source.refusalsInARow >= REFUSALS_IN_A_ROW_MAX)
      this.#lose(source, 'it does not have the data');
    this.#judge();
    this.#changed();
  }

  #lose(source: Source, why: string): void {
    source.lost = why;
    this.#judge();
    this.#changed();
  }

  /** Fails the pull if some block has no source left. */
  #judge(): void {
    const left = this.#sources.filter(({ lost }) => lost === undefined);
    const hopeless = this.#waiting.some((block) => left.every(({ refused }) => refused.has(block)));
    if (!hopeless && left.length > 0) return;
    if (this.#left === 0 || this.#over.signal.aborted) return;
    const why = this.#sources.map(
      ({ peer, lost, refused }) => `${peer}: ${lost ?? `${refused.size} blocks missing or wrong`}`,
    );
    this.#fault = new FaultError(networkFaults.noSource, {
      why: why.length > 0 ? why.join('; ') : 'no peer has the data',
    });
    this.#end();
  }

  #end(): void {
    this.#over.abort(OVER);
    this.#changed();
  }

  async #change(): Promise<void> {
    await new Promise<void>((resolve) => this.#wake.push(resolve));
  }

  #changed(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }
}
