/**
 * Represents an output that another machine writes, on the coordinator's side.
 *
 *   assemble (open all the time), write, seal, close ──▶ calls ──▶ worker/open-output.ts on the other machine
 *
 * On each link the machine first lists what is on its disk, and everything else is recomputed. If it refuses,
 * or stays offline, the output moves to another machine.
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { OfflineError, RefusedError } from '../../../proto/peer/peer-faults.ts';
import type {
  Assemble,
  OutputPlace,
  PeerId,
  Request,
  StoredExtents,
  Verified,
} from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { assemblyMap, type MappedOutput } from '../../core/plan/assembly-map.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import { heldName } from '../../core/plan/shards.ts';
import type { CallOptions, Clock, Network } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { runFaults } from '../shared/faults.ts';
import { introduce } from '../shared/introduce.ts';
import { partOf } from '../shared/machines.ts';
import { assemblyFaults } from './assembly-faults.ts';
import { extentBits, setBits } from './extent-bits.ts';
import type { AssemblyEvents, Download, MadeBlocks, OutputAssembler } from './output-assembler.ts';
import type { PlacedOn, PlacementRecord } from './placement-record.ts';

interface RemoteParts {
  readonly network: Network;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly run: string;
  readonly release: string;
  readonly download?: Download | undefined;
  readonly record: Pick<PlacementRecord, 'markSuspect' | 'clearSuspect'>;
  /** Opens the output on another machine, replacing this assembler. */
  readonly move: (why: FaultError) => Promise<OutputAssembler>;
}

export type BegunThere = Pick<Assemble, 'formers' | 'whereBegun'>;

// A machine that restarts, or whose connection returns, continues within this time.
const TIMEOUT_MS = 2 * 60_000;
// For this long, the coordinator relays the extents of a worker that the machine cannot reach.
const UNREACHABLE_MS = 60_000;
const CLOSE_MS_MAX = 10_000;

export class RemoteAssembler implements OutputAssembler {
  readonly isLocal = false;
  readonly bytesPending = 0;
  readonly output: MappedOutput;
  readonly peer: PeerId;
  readonly name: string;
  readonly at: OutputPlace;
  /** Of the sealed file, as its machine reports them. */
  sha256 = '';
  path = '';
  isUnverified = false;
  readonly #parts: RemoteParts;
  /** Aborted with a fault if the machine cannot continue. */
  readonly #over = new AbortController();
  readonly #stored = new Set<OutputExtentIndex>();
  /** The durable extents, and those that will be. */
  readonly #written = new Set<OutputExtentIndex>();
  /** Extents that do not count until they are written again. */
  readonly #forgotten = new Set<OutputExtentIndex>();
  /** By unit: bytes that the machine may pull from here. */
  readonly #offered = new Map<string, Uint8Array | undefined>();
  readonly #unreachableUntilMs = new Map<PeerId, number>();
  #events: AssemblyEvents | undefined;
  #next: Promise<OutputAssembler> | undefined;
  #isVerifying = false;
  #isSuspect = false;

  constructor(output: MappedOutput, { peer, name }: PlacedOn, parts: RemoteParts) {
    this.output = output;
    this.peer = peer;
    this.name = name;
    this.at = { release: parts.release, file: heldName(output.file) };
    this.#parts = parts;
  }

  /** Resolves when the machine has listed what it has. @throws FaultError if it refuses, or stays offline */
  open(begun: BegunThere = { formers: [], whereBegun: false }): Promise<void> {
    const { network, run, sha256, download } = this.#parts;
    const { id, layout, extents, arithmetic, draft } = this.output;
    const map = sha256(assemblyMap(this.output));
    // As large as the header, so it is in memory only while it is pulled.
    let mapBytes: Uint8Array | undefined;
    const stopServing = network.serve({
      read: async (to, blob, ...part) => {
        if (to.peer !== this.peer || blob.run !== run) return undefined;
        if (blob.kind === 'extent')
          return partOf(this.#offered.get(blob.unit), blob.bytes, ...part);
        if (blob.kind !== 'assembly-map' || blob.digest.toHex() !== map.toHex()) return undefined;
        mapBytes ??= assemblyMap(this.output);
        return partOf(mapBytes, blob.bytes, ...part);
      },
    });
    const opened = new Deferred<void>(this.#over.signal);
    const onPart = ({ stored, isAll, isUnverified }: StoredExtents): void => {
      this.isUnverified ||= isAll && isUnverified;
      mapBytes = undefined;
      // The answer to `seal` says what is lost meanwhile.
      const lost = this.#store(stored, isAll && !this.#isVerifying && !this.isSealed);
      if (lost.length > 0) this.#events?.lost(lost);
      opened.resolve();
    };
    const sizes = {
      fileBytes: layout.fileBytes,
      headerBytes: layout.header.length,
      extentCount: extents.length,
    };
    const request: Assemble = {
      kind: 'assemble',
      run,
      output: this.at,
      id,
      map,
      arithmetic,
      draft,
      download: download?.id,
      ...sizes,
      ...begun,
    };
    const use = () => Promise.reject(new RefusedError('it has closed the output'));
    void this.#call(request, { onPart, use }).finally(stopServing);
    return opened.promise;
  }

  get isSealed(): boolean {
    return this.sha256 !== '';
  }

  hasExtent(extent: OutputExtentIndex): boolean {
    return this.#stored.has(extent);
  }

  holds(extent: OutputExtentIndex): boolean {
    return this.#written.has(extent);
  }

  storedExtents(): OutputExtentIndex[] {
    return [...this.#stored];
  }

  forget(extents: readonly OutputExtentIndex[]): void {
    for (const extent of extents) {
      this.#forgotten.add(extent);
      this.#stored.delete(extent);
      this.#written.delete(extent);
    }
  }

  async invalidate(wrong: readonly OutputExtentIndex[]): Promise<void> {
    await this.#call(
      {
        kind: 'invalidate',
        output: this.at,
        extents: extentBits(wrong, this.output.extents.length),
      },
      {},
    );
  }

  /** `invalidate` is not enough: the machine may be offline, and wrong blocks may still be on their way to it. */
  async distrust(): Promise<void> {
    if (this.isSealed || this.#isSuspect) return;
    this.#isSuspect = true;
    await this.#parts.record.markSuspect(this.output);
  }

  async markVerified(): Promise<void> {
    if (!this.isUnverified) return;
    this.isUnverified = false;
    // Nobody waits for a machine that is offline: `seal` tells it the same.
    if (this.#isConnected()) await this.#call({ kind: 'confirm', output: this.at }, {});
  }

  follow(events: AssemblyEvents): void {
    this.#events = events;
    if (this.#over.signal.aborted) this.#move(events);
  }

  async place(extent: OutputExtentIndex, made: MadeBlocks, signal: AbortSignal): Promise<boolean> {
    const { clock, network } = this.#parts;
    const { content, unit, digest } = made;
    const from = content === undefined ? made.from : network.self;
    if (content === undefined && (this.#unreachableUntilMs.get(from) ?? 0) > clock.now())
      return false;
    introduce(network, this.peer, from);
    this.#offered.set(unit, content);
    const use = ({ isWritten }: { isWritten: boolean }): void => {
      if (isWritten) this.#written.add(extent);
      else this.#unreachableUntilMs.set(from, clock.now() + UNREACHABLE_MS);
    };
    const isUnverified = this.#parts.download?.isHeld?.() === true;
    this.isUnverified ||= isUnverified;
    const write = { kind: 'write', output: this.at, extent, digest, from, isUnverified } as const;
    await this.#call(write, { signal, use });
    this.#offered.delete(unit);
    signal.throwIfAborted();
    return (await this.#next)?.place(extent, made, signal) ?? this.holds(extent);
  }

  /** The other machine commits by itself. */
  async commit(): Promise<OutputExtentIndex[]> {
    return [];
  }

  async verify(
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<OutputExtentIndex[]> {
    const { extents, layout, file } = this.output;
    let counted = 0;
    const onPart = ({ bytes }: Verified): void => {
      const more = Math.max(0, Math.min(bytes, layout.fileBytes) - counted);
      counted += more;
      onBytes(more);
    };
    const use = (answer: Verified): void => {
      const { digest, path = file, stored = new Uint8Array() } = answer;
      onPart(answer);
      if (digest !== undefined) [this.sha256, this.path] = [digest.toHex(), path];
      else if (this.#store(stored, true).length === 0)
        throw new RefusedError('it did not seal the output');
    };
    this.#isVerifying = true;
    if (this.#isSuspect) {
      // By now every block has been written again or accounted for.
      this.#isSuspect = false;
      await this.#parts.record.clearSuspect(this.output);
    }
    await this.#call({ kind: 'seal', output: this.at }, { signal, onPart, use });
    this.#isVerifying = false;
    signal.throwIfAborted();
    return [...extents.keys()].filter((extent) => !this.hasExtent(extent));
  }

  async seal(): Promise<string> {
    return this.sha256;
  }

  drain(): void {
    if (this.isSealed || this.#isConnected()) return;
    this.#events?.failed(new FaultError(runFaults.interrupted, { why: `${this.name} is offline` }));
    this.#over.abort();
  }

  /** Closes the output or deletes it, whether it is open or not. @returns whether the machine has done it */
  async end(erase: boolean): Promise<boolean> {
    const { network, clock } = this.#parts;
    const isNeeded = erase || !this.#over.signal.aborted;
    this.#over.abort();
    if (!isNeeded || !this.#isConnected()) return false;
    const late = new AbortController();
    const cancel = clock.after(CLOSE_MS_MAX, () => late.abort());
    const options = { signal: late.signal, timeoutMs: CLOSE_MS_MAX };
    const closed = network.call(this.peer, { kind: 'close', output: this.at, erase }, options);
    return await closed.then(Boolean, () => false).finally(cancel);
  }

  #isConnected(): boolean {
    return this.#parts.network.peers().some(({ peer }) => peer === this.peer);
  }

  /** Never rejects: if one call fails, the machine loses the output. */
  async #call<Asked extends Request>(request: Asked, options: CallOptions<Asked>): Promise<void> {
    const signal = AbortSignal.any([this.#over.signal, options.signal ?? this.#over.signal]);
    try {
      await this.#parts.network.call(this.peer, request, {
        ...options,
        signal,
        timeoutMs: TIMEOUT_MS,
      });
    } catch (error) {
      // A sealed file stays on its machine, connected or not.
      if (signal.aborted || this.isSealed) return;
      const isAway = error instanceof OfflineError;
      const why = isAway ? this.name : `${this.name}: ${reasonOf(error)}`;
      const kind = isAway ? assemblyFaults.away : assemblyFaults.declined;
      this.#over.abort(new FaultError(kind, { file: this.output.file, why }));
      if (this.#events !== undefined) this.#move(this.#events);
    }
  }

  #move({ lost, moved, failed }: AssemblyEvents): void {
    this.#next = this.#parts.move(this.#over.signal.reason);
    this.#next.then(moved).catch(failed);
    lost(this.#store(new Uint8Array(), true));
  }

  /** @param isAll whether everything else that it seemed to have is lost. @returns what is lost */
  #store(bits: Uint8Array, isAll: boolean): OutputExtentIndex[] {
    const listed = new Set(setBits(bits, this.output.extents));
    const lost = isAll ? [...this.#written].filter((extent) => !listed.has(extent)) : [];
    this.forget(lost);
    const counts = (extent: OutputExtentIndex) =>
      this.holds(extent) || !this.#forgotten.has(extent);
    const more = [...listed].filter((extent) => !this.hasExtent(extent) && counts(extent));
    for (const extent of more) {
      this.#stored.add(extent);
      this.#written.add(extent);
    }
    if (more.length > 0) this.#events?.stored(more);
    return lost;
  }
}
