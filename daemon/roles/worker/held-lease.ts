/**
 * Held lease: one lease, from its arrival until the coordinator has the results.
 *
 *   waiting for memory ──▶ source leaves ──▶ kernels ──▶ answer ──▶ … ──▶ kept
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type {
  Lease,
  LeaseAnswer,
  PeerId,
  SourceOrigin,
  SourcePiece,
} from '../../../proto/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import type { Task } from '../../core/plan/plan.ts';
import type { Source } from '../../ports.ts';
import { leafKey } from '../proof/leaf-digests.ts';
import type { Fetched, OriginPieces } from '../proof/origin-pieces.ts';
import type { MadeExtent, TaskMaker } from '../quantize/task-maker.ts';
import { Answer } from '../shared/answer.ts';
import type { Credit } from '../shared/credit.ts';
import { numberFaults } from '../shared/faults.ts';
import { type PiecePorts, pullNamed, pullPiece, takePiece } from './source-pieces.ts';

export interface LeasePorts extends PiecePorts {
  readonly maker: TaskMaker;
  readonly memory: Credit;
  /** Downloads from hubs; undefined if this machine does not. */
  readonly origins?: OriginPieces | undefined;
  /** Signs as this machine. */
  readonly sign: (message: Uint8Array) => Uint8Array;
}

export class HeldLease {
  readonly #lease: Lease;
  #assemblers: readonly PeerId[];
  readonly #task: Task;
  readonly #ports: LeasePorts;
  readonly #weights: Map<string, Promise<Float32Array>>;
  readonly #stop = new AbortController();
  /** Extents by the id of their unit, as long as the coordinator may pull them. */
  readonly made = new Map<string, Uint8Array>();
  /** By its index in the lease: each piece that came from a hub. */
  readonly #fetched = new Map<number, Fetched>();

  constructor(
    lease: Lease,
    task: Task,
    ports: LeasePorts,
    weights: Map<string, Promise<Float32Array>>,
  ) {
    this.#lease = lease;
    this.#assemblers = lease.assemblers;
    this.#task = task;
    this.#ports = ports;
    this.#weights = weights;
  }

  /** Whether the machine writes an output that needs these extents. */
  isTakenBy(peer: PeerId): boolean {
    return this.#assemblers.includes(peer);
  }

  /** Meanwhile an output may have moved to another machine. */
  rename({ assemblers }: Lease): void {
    this.#assemblers = assemblers;
  }

  /** Whether this lease covers everything that a repeated one asks for. */
  isFor({ extents }: Lease): boolean {
    const units = new Set(this.#lease.extents.map(({ unit }) => unit));
    return extents.every(({ unit }) => units.has(unit));
  }

  /** Resolves with the answer, or with undefined if the lease has ended without one. */
  make(): Promise<LeaseAnswer | undefined> {
    return new Promise((resolve) => {
      this.#make(resolve).catch((error: unknown) => {
        resolve(this.#stop.signal.aborted ? undefined : this.#refusal(error));
      });
    });
  }

  /** The coordinator has the results, or no longer needs them. */
  end(): void {
    this.made.clear();
    this.#stop.abort();
  }

  async #make(answer: (answer: LeaseAnswer) => void): Promise<void> {
    const { maker, memory } = this.#ports;
    const { signal } = this.#stop;
    const giveBack = await memory.take(this.#task.memoryBytes);
    try {
      signal.throwIfAborted();
      const task = await this.#withWeights();
      const wanted = task.extents.map((_, index) => index);
      const source: Pick<Source, 'read'> = {
        read: (file, offset, into) => this.#read(file, offset, into),
      };
      await maker.run(task, wanted, source, signal, async (extents) => {
        answer(this.#offer(extents));
        // The extents are in the task maker's buffer until they have been pulled.
        await new Answer<void>(signal).promise.catch(() => undefined);
      });
    } finally {
      giveBack();
    }
  }

  #offer(extents: readonly MadeExtent[]): LeaseAnswer {
    const { run, task } = this.#lease;
    const made = extents.flatMap(({ extent: index, bytes, digest }) => {
      const unit = this.#task.extents[index]?.unit;
      if (unit === undefined) return [];
      this.made.set(unit, bytes);
      return [{ unit, digest: digest.slice() }];
    });
    const signature = made.length > 0 ? this.#ports.sign(attestedBytes(made)) : new Uint8Array(0);
    return { kind: 'answer', run, task, made, signature, ...this.#used() };
  }

  /** The leaves of the pieces that came from a hub. */
  #used(): Pick<LeaseAnswer, 'leaves' | 'detour'> {
    if (this.#lease.origin === undefined) return {};
    const fetched = this.#lease.pieces.map((_, index) => this.#fetched.get(index));
    const detour = fetched.find((piece) => piece?.detour !== undefined)?.detour;
    const leaves = fetched.flatMap((piece) => piece?.leaves ?? []);
    return { leaves, ...(detour === undefined ? {} : { detour }) };
  }

  #refusal(error: unknown): LeaseAnswer {
    const { run, task } = this.#lease;
    const nothing = { made: [], signature: new Uint8Array(0) };
    const answer: LeaseAnswer = { kind: 'answer', run, task, ...nothing };
    if (error instanceof FaultError) {
      const codes: string[] = Object.values(numberFaults).map(({ code }) => code);
      const message = error.toMessage();
      if (codes.includes(message.code)) return { ...answer, fault: message };
    }
    return { ...answer, declined: reasonOf(error) };
  }

  async #withWeights(): Promise<Task> {
    const { importance } = this.#lease;
    if (importance === undefined) return this.#task;
    const key = hex(importance);
    const values = this.#weights.get(key) ?? this.#pullWeights(importance);
    this.#weights.set(key, values);
    try {
      return { ...this.#task, importance: { digest: importance, values: await values } };
    } catch (error) {
      this.#weights.delete(key);
      throw error;
    }
  }

  async #pullWeights(digest: Uint8Array): Promise<Float32Array> {
    const bytes = this.#task.columns * Float32Array.BYTES_PER_ELEMENT;
    const { run, sources } = this.#lease;
    const blob = { kind: 'importance', run, digest, bytes } as const;
    const into = await pullNamed(this.#ports, sources, blob, this.#stop.signal);
    const view = new DataView(into.buffer);
    return Float32Array.from({ length: this.#task.columns }, (_, column) =>
      view.getFloat32(column * 4, true),
    );
  }

  async #read(file: string, offset: number, into: Uint8Array): Promise<void> {
    const piece = this.#lease.pieces.find(
      (known) => known.file === file && known.offset === offset && known.bytes === into.length,
    );
    if (piece === undefined) throw new Error('the lease names no such piece of its source');
    const { origin, run, pieces } = this.#lease;
    if (origin !== undefined && piece.leaves.length === 0) {
      await this.#fetch(origin, piece, into);
      return;
    }
    const { store, sha256 } = this.#ports;
    const isNew = await takePiece(this.#ports, this.#lease, piece, into, this.#stop.signal);
    // The coordinator stores this piece, so this machine does not store it a second time.
    if (origin !== undefined) this.#fetched.set(pieces.indexOf(piece), { leaves: piece.leaves });
    else if (isNew) await store.put(run, leafKey(sha256, piece), into);
  }

  async #fetch(origin: SourceOrigin, piece: SourcePiece, into: Uint8Array): Promise<void> {
    const { origins } = this.#ports;
    if (origins === undefined) throw new Error('this machine fetches nothing from hubs');
    const { run, pieces } = this.#lease;
    const { signal } = this.#stop;
    const detour = (stop: AbortSignal): Promise<void> =>
      pullPiece(this.#ports, this.#lease, piece, into, stop);
    const fetched = await origins.provide(run, origin, piece, into, detour, signal);
    this.#fetched.set(pieces.indexOf(piece), fetched);
  }
}
