/**
 * Results: brings extents from this machine and from others into the outputs.
 *
 *   MadeExtent, or LeaseAnswer ──▶ OutputAssembler.place, of each output that wants it ──▶ onWritten
 *
 * For outputs here, the extent is pulled and compared with its digest first. Another machine pulls it
 * directly; if it cannot reach the maker, this machine passes the bytes on.
 *
 * Only one answer for a task is written at a time, and no extent twice: a late answer
 * changes nothing. Read next: coordinator.ts.
 */

import type { LeaseAnswer, PeerId } from '../../../proto/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { type Attestation, attestedBytes } from '../../core/plan/attestation.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../../core/plan/extent-list.ts';
import type { Extent, Plan, Task } from '../../core/plan/plan.ts';
import type { Kernels, Network } from '../../ports.ts';
import type { MadeBlocks, OutputAssembler } from '../outputs/output-assembler.ts';
import { Credit } from '../shared/credit.ts';
import { faultOf } from '../shared/faults.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { MadeExtent } from './task-maker.ts';

/** The network, and the id of the run on it. */
export interface ResultsCluster {
  readonly network: Network;
  readonly run: string;
  /** Whether this peer has signed the message. */
  readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
}

interface ResultsParts {
  readonly plan: Plan;
  readonly kernels: Pick<Kernels, 'sha256'>;
  /** One for each output of the plan, in its order. */
  readonly assemblers: readonly OutputAssembler[];
  readonly cluster?: ResultsCluster;
  /** The extents of a task that somebody still has to make, by index in the task. */
  readonly wanted: (task: number) => readonly TaskExtentIndex[];
  /** Called before a peer's results for a task are written; throws if they must not be. */
  readonly onUsed?: (peer: PeerId, task: number) => void;
  /** Ends the peer's lease of the task; these extents of it are written. */
  readonly onWritten: (peer: PeerId, task: number, extents: readonly TaskExtentIndex[]) => void;
  /** The peer cannot make the task; with its reason, if it gave one. */
  readonly onDeclined: (peer: PeerId, task: number, why: string | undefined) => void;
  /** Called with the signature of a peer, once its results are written. */
  readonly onAttested?: (attestation: Attestation) => void;
  /** Ends every pull. */
  readonly signal: AbortSignal;
}

interface WantedExtent {
  readonly extent: TaskExtentIndex;
  readonly blocks: Extent;
  readonly digest: Uint8Array;
}

/** An output that wants an extent, and the extent's index there. */
interface Place {
  readonly assembler: OutputAssembler;
  readonly at: OutputExtentIndex;
}

// Bytes that are pulled at a time, from all peers: each extent stays in memory until it is written.
const TAKE_BYTES_MAX = 96 * 1024 * 1024;
// After so many extents that do not match their digests, a peer gets no more work.
const STRIKES_MAX = 3;

export class Results {
  readonly #parts: ResultsParts;
  /** Tasks whose results are being written, one answer at a time. */
  readonly #taking = new Set<number>();
  /** Ends the pulls from a peer when it disconnects. */
  readonly #pulls = new Map<PeerId, AbortController>();
  readonly #strikes = new Map<PeerId, number>();
  readonly #credit = new Credit(TAKE_BYTES_MAX);

  constructor(parts: ResultsParts) {
    this.#parts = parts;
  }

  /** Writes the extents that no other answer has written or is writing; returns which. */
  async write(index: number, made: readonly MadeExtent[]): Promise<readonly TaskExtentIndex[]> {
    if (this.#taking.has(index)) return [];
    const wanted = new Set(this.#parts.wanted(index));
    const news = made.filter(({ extent }) => wanted.has(extent));
    if (news.length > 0) this.#parts.onUsed?.(LOCAL_PEER, index);
    this.#taking.add(index);
    try {
      await Promise.all(
        news.map(({ extent, bytes, digest, sum }) => {
          const made = { digest, sum, from: LOCAL_PEER, content: bytes };
          // A signal of its own: many listeners on the run's signal would look like a leak.
          const signal = AbortSignal.any([this.#parts.signal]);
          return this.#place(index, extent, made, this.#assemblersOf(index, extent), signal);
        }),
      );
    } finally {
      this.#taking.delete(index);
    }
    const extents = news.map(({ extent }) => extent);
    return this.#held(index, extents);
  }

  /**
   * Pulls and writes the extents of an answer that are still wanted.
   * @throws FaultError if the peer has found the source faulty
   */
  async take(from: PeerId, answer: LeaseAnswer): Promise<void> {
    const { plan, wanted, onWritten, onDeclined, onAttested, cluster } = this.#parts;
    const task = plan.tasks[answer.task];
    // While another answer is being written, this one is ignored: the peer repeats it.
    if (task === undefined || this.#taking.has(answer.task)) return;
    if (answer.fault !== undefined) throw faultOf(answer.fault);
    if (answer.declined !== undefined) {
      onDeclined(from, answer.task, answer.declined);
      return;
    }
    const { made, signature } = answer;
    if (made.length > 0 && !cluster?.isSigned(from, attestedBytes(made), signature)) {
      onDeclined(from, answer.task, 'it did not sign what it made');
      return;
    }
    const digests = new Map(made.map(({ unit, digest }) => [unit, digest]));
    const extents = wanted(answer.task).flatMap((extent) => {
      const blocks = task.extents[extent];
      const digest = digests.get(blocks?.unit ?? '');
      return blocks === undefined || digest === undefined ? [] : [{ extent, blocks, digest }];
    });
    if (extents.length === 0) {
      onWritten(from, answer.task, []);
      return;
    }
    const written = await this.#pullAll(from, answer.task, extents);
    if (written) onAttested?.({ peer: from, made, signature });
  }

  /** The peer has disconnected: its pulls end. */
  left(peer: PeerId): void {
    this.#pulls.get(peer)?.abort();
    this.#pulls.delete(peer);
  }

  /** @returns whether anything was written */
  async #pullAll(from: PeerId, index: number, extents: readonly WantedExtent[]): Promise<boolean> {
    const { onWritten, onDeclined } = this.#parts;
    this.#parts.onUsed?.(from, index);
    this.#taking.add(index);
    try {
      // First the extents for other machines, which take no memory here.
      const elsewhere = this.#sendAll(from, index, extents);
      const here = await this.#takeHere(from, index, extents);
      const sent = await elsewhere;
      const written = extents.filter(({ extent }) => here.has(extent) && sent.has(extent));
      // The peer announces a missing extent again, or another machine makes it.
      if (written.length === extents.length) {
        const held = this.#held(
          index,
          written.map(({ extent }) => extent),
        );
        onWritten(from, index, held);
      } else if ((this.#strikes.get(from) ?? 0) >= STRIKES_MAX) onDeclined(from, index, undefined);
      return written.length > 0;
    } finally {
      this.#taking.delete(index);
    }
  }

  /** Pulls the extents for outputs on this machine, one after the other; returns those written. */
  async #takeHere(
    from: PeerId,
    index: number,
    extents: readonly WantedExtent[],
  ): Promise<ReadonlySet<TaskExtentIndex>> {
    const placesOf = (extent: TaskExtentIndex): Place[] =>
      this.#assemblersOf(index, extent).filter(({ assembler }) => assembler.isLocal);
    const wanted = extents.filter(({ extent }) => placesOf(extent).length > 0);
    const taken = new Set(
      extents.filter((extent) => !wanted.includes(extent)).map(({ extent }) => extent),
    );
    if (wanted.length === 0) return taken;
    const bytes = Math.max(...wanted.map(({ blocks }) => blocks.bytes));
    const giveBack = await this.#credit.take(bytes);
    try {
      const buffer = new Uint8Array(bytes);
      for (const each of wanted) {
        const { extent, digest, blocks } = each;
        const content = buffer.subarray(0, blocks.bytes);
        if (!(await this.#pull(from, each, content))) break;
        const made = { digest, from, content };
        await this.#place(index, extent, made, placesOf(extent), this.#parts.signal);
        taken.add(extent);
      }
    } finally {
      giveBack();
    }
    return taken;
  }

  /** Lets other machines pull the extents for their outputs; returns those that they have. */
  async #sendAll(
    from: PeerId,
    index: number,
    extents: readonly WantedExtent[],
  ): Promise<ReadonlySet<TaskExtentIndex>> {
    const sent = await Promise.all(
      extents.map(async (each) => ((await this.#send(from, index, each)) ? [each.extent] : [])),
    );
    return new Set(sent.flat());
  }

  async #send(from: PeerId, index: number, each: WantedExtent): Promise<boolean> {
    const placesOf = (): Place[] =>
      this.#assemblersOf(index, each.extent).filter(({ assembler }) => !assembler.isLocal);
    if (placesOf().length === 0) return true;
    const { extent, digest, blocks } = each;
    const signal = AbortSignal.any([this.#pullsOf(from).signal, this.#parts.signal]);
    try {
      const direct = { digest, from, content: undefined };
      if (await this.#place(index, extent, direct, placesOf(), signal)) return true;
      // They cannot reach the maker, or got other bytes from it: this machine passes the extent on.
      const giveBack = await this.#credit.take(blocks.bytes);
      try {
        const content = new Uint8Array(blocks.bytes);
        if (!(await this.#pull(from, each, content))) return false;
        return await this.#place(index, extent, { digest, from, content }, placesOf(), signal);
      } finally {
        giveBack();
      }
    } catch {
      // The maker has disconnected, or the run has ended.
      return false;
    }
  }

  #pullsOf(from: PeerId): AbortController {
    const pulls = this.#pulls.get(from) ?? new AbortController();
    this.#pulls.set(from, pulls);
    return pulls;
  }

  /** False if the peer disconnected or its bytes do not match the digest. */
  async #pull(from: PeerId, { blocks, digest }: WantedExtent, into: Uint8Array): Promise<boolean> {
    const { cluster, kernels } = this.#parts;
    if (cluster === undefined) return false;
    const { network, run } = cluster;
    const { unit, bytes } = blocks;
    try {
      const signal = AbortSignal.any([this.#pullsOf(from).signal, this.#parts.signal]);
      await network.pull([from], { kind: 'extent', run, unit, bytes }, into, { signal });
    } catch {
      return false;
    }
    if (hex(await kernels.sha256(into)) === hex(digest)) return true;
    this.#strikes.set(from, (this.#strikes.get(from) ?? 0) + 1);
    return false;
  }

  /** The outputs that want an extent of a task and have not stored it yet. */
  #assemblersOf(index: number, extent: TaskExtentIndex): Place[] {
    return (this.#task(index).extents[extent]?.placements ?? []).flatMap((place) => {
      const assembler = this.#parts.assemblers[place.output];
      return assembler === undefined || assembler.hasExtent(place.extent)
        ? []
        : [{ assembler, at: place.extent }];
    });
  }

  /** @returns whether all of them hold it */
  async #place(
    index: number,
    extent: TaskExtentIndex,
    made: Omit<MadeBlocks, 'unit'>,
    places: readonly Place[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const unit = this.#task(index).extents[extent]?.unit ?? '';
    const held = await Promise.all(
      places.map(({ assembler, at }) => assembler.place(at, { ...made, unit }, signal)),
    );
    return held.every((isHeld) => isHeld);
  }

  /**
   * Those of the extents that every output has which wants them. While an extent was written to one
   * output, the verification of another may have found it lost there.
   */
  #held(index: number, extents: readonly TaskExtentIndex[]): TaskExtentIndex[] {
    const { assemblers } = this.#parts;
    return extents.filter((at) =>
      (this.#task(index).extents[at]?.placements ?? []).every(
        ({ output, extent }) => assemblers[output]?.holds(extent) === true,
      ),
    );
  }

  #task(index: number): Task {
    const task = this.#parts.plan.tasks[index];
    if (task === undefined) throw new Error(`the plan has no task ${index}`);
    return task;
  }
}
