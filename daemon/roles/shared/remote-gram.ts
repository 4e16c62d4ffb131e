/**
 * Fetches a Gram matrix from the home of its layer, when another machine needs it.
 *
 *   a task away from its home ──▶ pulled once, into this machine's GramStore ──▶ or lost: the run starts again
 *
 * Gram matrices are about as large as the weights, and nearly all are only used where they were measured.
 */

import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import { squareBytes } from '../../core/importance/gram.ts';
import type { Clock, Kernels, Network } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { LostGram, type Provenance } from './provenance.ts';
import { pullChecked } from './retry.ts';

export interface GramAtHome {
  readonly home: PeerId;
  readonly entries: readonly LockedGram[];
}

interface RemoteGramParts {
  readonly network: Network | undefined;
  readonly clock: Clock;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly provenance: Provenance;
}

interface RemoteMatrix {
  readonly home: PeerId;
  /** Its folder there. */
  readonly run: RunId;
  readonly bytes: number;
  isFetched?: true;
}

// Each pull waits ten seconds for a machine that is away. Most broken links work again sooner.
const PATIENCE = { attempts: 2, pauseMs: 1000 };

export class RemoteGram {
  readonly #parts: RemoteGramParts;
  /** By digest. */
  readonly #matrices = new Map<string, RemoteMatrix>();
  readonly #turns = new KeyedMutex();

  constructor(parts: RemoteGramParts) {
    this.#parts = parts;
  }

  /** @param run the folder of the homes */
  add(layers: Iterable<GramAtHome>, run: RunId): void {
    for (const { home, entries } of layers) {
      for (const { digests, columns, headWidth, span } of entries) {
        const bytes = squareBytes(columns, headWidth ?? span);
        for (const digest of digests) if (digest) this.#matrices.set(digest, { home, run, bytes });
      }
    }
  }

  /** Call it when the homes delete these matrices. */
  forget(entries: readonly LockedGram[]): void {
    for (const digest of entries.flatMap(({ digests }) => digests))
      if (digest) this.#matrices.delete(digest);
  }

  /** Undefined for one that this machine has measured. @throws LostGram once any matrix is lost */
  homeOf(digest: string): PeerId | undefined {
    if (this.#parts.provenance.hasLostGram) throw new LostGram();
    return this.#matrices.get(digest)?.home;
  }

  /** Does nothing unless the matrix is missing here. @throws LostGram; the signal's reason */
  fetch(
    digest: string,
    keep: (bytes: Uint8Array) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    return this.#turns.take(digest, async () => {
      const matrix = this.#matrices.get(digest);
      if (matrix === undefined || matrix.isFetched) return;
      const bytes = await this.#pull(digest, matrix, signal);
      signal.throwIfAborted();
      if (bytes === undefined) {
        this.#parts.provenance.hasLostGram = true;
        throw new LostGram();
      }
      await keep(bytes);
      matrix.isFetched = true;
    });
  }

  async #pull(name: string, { home, run, bytes }: RemoteMatrix, signal: AbortSignal) {
    const { network, provenance } = this.#parts;
    if (network === undefined || provenance.hasLostGram) return undefined;
    const [ports, digest] = [{ ...this.#parts, network }, Uint8Array.fromHex(name)];
    const blob = { kind: 'importance', run, digest, bytes } as const;
    return await pullChecked(ports, [home], blob, digest, signal, PATIENCE).catch(() => undefined);
  }
}
