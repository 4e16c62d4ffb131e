/**
 * Remote assembler: an output that another machine writes, as its coordinator sees it.
 *
 *   place, verify, end ──▶ messages ──▶ held-assembly.ts on the other machine
 *   stored, lost, sealed ◀── its answers
 *
 * Messages are resent until they are answered. Each connection opens the output again: the other
 * machine then lists what it has on its disk, and everything else has to be made again.
 */

import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { mostOf } from '../../../proto/peer-codec.ts';
import type {
  Assemble,
  AssemblyMessage,
  AssemblyState,
  AssemblyTaken,
  PeerId,
  TakenExtent,
} from '../../../proto/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import { type OutputExtentIndex, outputExtentIndex } from '../../core/plan/extent-list.ts';
import type { Clock, Network } from '../../ports.ts';
import { Answer } from '../shared/answer.ts';
import { runFaults } from '../shared/faults.ts';
import { RESEND_MS } from '../shared/unacked.ts';
import { assemblyFaults } from './assembly-faults.ts';
import { setBits } from './extent-bits.ts';
import type { AssemblyEvents, MadeBlocks, OutputAssembler } from './output-assembler.ts';

interface RemoteParts {
  readonly network: Pick<Network, 'self' | 'send'>;
  readonly clock: Clock;
  readonly peer: PeerId;
  readonly output: MappedOutput;
  /** Its opening begins as a random number, so that no process takes answers meant for another. */
  readonly claim: Assemble;
  /** The machine's name, for the user. */
  readonly name: string;
  /** Lets the other machine pull an extent that was made here, until the result is called. */
  readonly offer: (unit: string, content: Uint8Array) => () => void;
  /** Sends the other machine the addresses of an extent's maker. */
  readonly introduce: (maker: PeerId) => void;
}

interface Pending {
  readonly take: TakenExtent;
  /** Whether the output has the extent. */
  readonly answer: Answer<boolean>;
}

type Phase =
  /** The machine is not connected. */
  | { readonly kind: 'away'; readonly sinceMs: number }
  /** The machine has not answered yet what it has of the output. */
  | { readonly kind: 'opening' }
  | { readonly kind: 'open' }
  | { readonly kind: 'failed'; readonly fault: FaultError }
  | { readonly kind: 'ended' };

/** A question that stays open over any number of connections. */
type Question =
  | {
      readonly kind: 'verify';
      /** The lost extents. */
      readonly answer: Answer<OutputExtentIndex[]>;
      readonly onBytes: (bytes: number) => void;
      bytes: number;
    }
  | {
      readonly kind: 'end';
      /** Whether the other machine has heard it. */
      readonly answer: Answer<boolean>;
      readonly erase: boolean;
    };

// Tells a machine without work for an output that the output is still needed.
const REOPEN_MS = 60_000;
// A machine that restarts, or whose connection returns, continues within this time. Otherwise a person
// has to look after it.
const AWAY_MS_MAX = 2 * 60_000;
// For so long the coordinator passes on the extents of a maker that the machine cannot reach.
const UNREACHABLE_MS = 60_000;
const END_MS_MAX = 10_000;
const TAKES_MAX = mostOf('AssemblyTake', 'takes');
const TAKEN_MAX = mostOf('AssemblyDisown', 'extents');
// Numbers on the wire are below 2^32.
const OPENINGS: number = 2 ** 32;

export class RemoteAssembler implements OutputAssembler {
  readonly isLocal = false;
  readonly bytesPending = 0;
  readonly output: MappedOutput;
  readonly #parts: RemoteParts;
  readonly #opened = new Answer<void>();
  readonly #stored = new Set<OutputExtentIndex>();
  /** The durable extents, and those that will be. */
  readonly #written = new Set<OutputExtentIndex>();
  readonly #pending = new Map<OutputExtentIndex, Pending>();
  /** Extents that do not count until they are made again and durable. */
  readonly #forgotten = new Set<OutputExtentIndex>();
  readonly #unreachable = new Map<PeerId, number>();
  #serial = 0;
  #phase: Phase;
  #question: Question | undefined;
  /** The finished file, as its machine reports it. */
  #sealed: { readonly sha256: string; readonly path: string } | undefined;
  /** When it first disconnected without having taken anything since: its connection may pass no data. */
  #idleSinceMs: number | undefined;
  #connectedMs = 0;
  #heardMs = 0;
  #sentMs = 0;
  /** Part of each message; answers to earlier openings are ignored. */
  #place: Pick<Assemble, 'run' | 'output' | 'opening'>;
  #isDraining = false;
  #events: AssemblyEvents | undefined;

  constructor(parts: RemoteParts) {
    this.#parts = parts;
    this.output = parts.output;
    const { run, output, opening } = parts.claim;
    this.#place = { run, output, opening };
    // Nobody may be waiting for this output to open.
    this.#opened.promise.catch(() => undefined);
    this.#phase = { kind: 'away', sinceMs: parts.clock.now() };
  }

  /**
   * Resolves when the other machine has answered what it has of the output.
   * @throws FaultError if it refuses, or stays offline
   */
  open(): Promise<void> {
    return this.#opened.promise;
  }

  get isOpen(): boolean {
    return this.#phase.kind === 'open';
  }

  get peer(): PeerId {
    return this.#parts.peer;
  }

  get name(): string {
    return this.#parts.name;
  }

  get isSealed(): boolean {
    return this.#sealed !== undefined;
  }

  /** The path of the sealed file on its machine. */
  get path(): string {
    return this.#sealed?.path ?? this.output.file;
  }

  get sha256(): string {
    return this.#sealed?.sha256 ?? '';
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

  /** Sent once: a loss matters only if this process ends before the extents are made again. */
  async disown(extents: readonly OutputExtentIndex[]): Promise<void> {
    for (let at = 0; at < extents.length; at += TAKEN_MAX) {
      const some = extents.slice(at, at + TAKEN_MAX);
      this.#send({ kind: 'assembly-disown', ...this.#place, extents: some });
    }
  }

  follow(events: AssemblyEvents): void {
    this.#events = events;
    if (this.#phase.kind === 'failed') events.failed(this.#phase.fault);
  }

  async place(extent: OutputExtentIndex, made: MadeBlocks, signal: AbortSignal): Promise<boolean> {
    signal.throwIfAborted();
    if (this.#written.has(extent)) return true;
    const { clock, network, offer, introduce } = this.#parts;
    const { content, unit, digest } = made;
    const from = content === undefined ? made.from : network.self;
    const isReachable = (this.#unreachable.get(from) ?? 0) <= clock.now();
    if (!isReachable || this.#phase.kind === 'failed' || this.#pending.has(extent)) return false;
    const stopOffering = content && offer(unit, content);
    if (content === undefined) introduce(from);
    const take = { extent, serial: this.#serial++, digest, from };
    const answer = new Answer<boolean>(signal);
    this.#pending.set(extent, { take, answer });
    if (this.isOpen) this.#sendTakes([take]);
    try {
      return await answer.promise;
    } finally {
      this.#pending.delete(extent);
      stopOffering?.();
    }
  }

  /** The other machine commits by itself. */
  commit(): Promise<OutputExtentIndex[]> {
    return Promise.resolve([]);
  }

  async verify(
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<OutputExtentIndex[]> {
    signal.throwIfAborted();
    if (this.#phase.kind === 'failed') throw this.#phase.fault;
    if (this.#sealed !== undefined) {
      onBytes(this.output.layout.fileBytes);
      return [];
    }
    const answer = new Answer<OutputExtentIndex[]>(signal);
    return await this.#ask({ kind: 'verify', answer, onBytes, bytes: 0 });
  }

  async seal(): Promise<string> {
    return this.sha256;
  }

  drain(): void {
    this.#isDraining = true;
  }

  /** Tells the machine that the output is no longer needed; resolves with whether it has answered. */
  async end(erase: boolean): Promise<boolean> {
    const { kind } = this.#phase;
    if (kind !== 'opening' && kind !== 'open') return kind === 'ended';
    const answer = new Answer<boolean>();
    const cancel = this.#parts.clock.after(END_MS_MAX, () => answer.resolve(false));
    const isHeard = await this.#ask({ kind: 'end', answer, erase });
    cancel();
    this.#phase = { kind: 'ended' };
    return isHeard;
  }

  async #ask<Result>(question: Question & { answer: Answer<Result> }): Promise<Result> {
    this.#question = question;
    this.#sendQuestion();
    try {
      return await question.answer.promise;
    } finally {
      if (this.#question === question) this.#question = undefined;
    }
  }

  #sendQuestion(): void {
    if (this.#question?.kind === 'end') {
      this.#send({ kind: 'assembly-end', ...this.#place, erase: this.#question.erase });
    } else if (this.#question?.kind === 'verify' && this.isOpen) {
      this.#send({ kind: 'assembly-seal', ...this.#place });
    }
  }

  #sendTakes(takes: readonly TakenExtent[]): void {
    for (let at = 0; at < takes.length; at += TAKES_MAX) {
      const some = takes.slice(at, at + TAKES_MAX);
      this.#send({ kind: 'assembly-take', ...this.#place, takes: some });
    }
  }

  #sendClaim(): void {
    this.#send({ ...this.#parts.claim, ...this.#place });
  }

  #send(message: AssemblyMessage): void {
    this.#sentMs = this.#parts.clock.now();
    this.#parts.network.send(this.#parts.peer, message);
  }

  connected(): void {
    if (this.#isOver()) return;
    this.#connectedMs = this.#parts.clock.now();
    this.#openAnew();
  }

  disconnected(): void {
    const now = this.#parts.clock.now();
    if (now - this.#connectedMs >= AWAY_MS_MAX) this.#idleSinceMs = undefined;
    this.#idleSinceMs ??= now;
    if (this.#isOver() || this.#phase.kind === 'away') return;
    this.#phase = { kind: 'away', sinceMs: this.#idleSinceMs };
  }

  hear(message: AssemblyMessage): void {
    const isDeaf = this.#phase.kind === 'away' || this.#isOver();
    if (message.opening !== this.#place.opening || isDeaf) return;
    this.#heardMs = this.#parts.clock.now();
    if (message.kind === 'assembly-state') this.#hearState(message);
    // Before the list of what there is, this tells nothing new.
    if (message.kind === 'assembly-taken' && this.isOpen) this.#hearTaken(message);
  }

  /** Resends what has not been answered. */
  tick(): void {
    if (this.#isOver()) return;
    const now = this.#parts.clock.now();
    if (this.#phase.kind === 'away') {
      const isLost = this.#isDraining || now - this.#phase.sinceMs >= AWAY_MS_MAX;
      // A sealed file stays on its machine, connected or not.
      const isNeeded = this.#question?.kind !== 'end' && this.#sealed === undefined;
      if (isLost && isNeeded) this.#fail(this.#awayFault());
      return;
    }
    const silentMs = now - Math.max(this.#heardMs, this.#sentMs);
    if (silentMs < (this.#isWaiting() ? RESEND_MS : REOPEN_MS)) return;
    this.#sendClaim();
    if (this.isOpen) this.#resend();
  }

  #isOver(): boolean {
    return this.#phase.kind === 'failed' || this.#phase.kind === 'ended';
  }

  #awayFault(): FaultError {
    if (!this.#isDraining) return this.#fault(assemblyFaults.away, this.name);
    return new FaultError(runFaults.interrupted, { why: `${this.name} is away` });
  }

  #isWaiting(): boolean {
    return (
      !this.isOpen ||
      this.#question !== undefined ||
      this.#pending.size > 0 ||
      this.#written.size > this.#stored.size
    );
  }

  #resend(): void {
    this.#sendTakes([...this.#pending.values()].map(({ take }) => take));
    this.#sendQuestion();
  }

  #openAnew(): void {
    this.#phase = { kind: 'opening' };
    this.#unreachable.clear();
    this.#place = { ...this.#place, opening: (this.#place.opening + 1) % OPENINGS };
    this.#sendClaim();
  }

  #hearState(state: AssemblyState): void {
    switch (state.phase) {
      case 'declined':
        this.#fail(
          this.#fault(
            assemblyFaults.declined,
            `${this.name}: ${state.declined ?? 'it does not say why'}`,
          ),
        );
        break;
      case 'open':
        this.#hearOpen(this.#storedOf(state));
        break;
      case 'lost':
        // Reports of this opening that are still on their way are older than the loss.
        if (this.#question?.kind !== 'verify') break;
        this.#storeOnly(this.#storedOf(state));
        this.#openAnew();
        break;
      case 'verifying':
        this.#hearVerified(state.verifiedBytes);
        break;
      case 'sealed':
        this.#hearSealed(state);
        break;
      case 'ended':
        if (this.#question?.kind === 'end') this.#question.answer.resolve(true);
        break;
    }
  }

  #storedOf({ stored }: AssemblyState): OutputExtentIndex[] {
    return this.#counting(setBits(stored, this.output.extents));
  }

  /** The durable extents without those that were forgotten and not written again. */
  #counting(stored: readonly OutputExtentIndex[]): OutputExtentIndex[] {
    for (const extent of stored) if (this.#written.has(extent)) this.#forgotten.delete(extent);
    return stored.filter((extent) => !this.#forgotten.has(extent));
  }

  #hearOpen(stored: readonly OutputExtentIndex[]): void {
    if (this.isOpen) {
      this.#store(stored);
      return;
    }
    this.#phase = { kind: 'open' };
    this.#storeOnly(stored);
    this.#opened.resolve();
    this.#resend();
  }

  /** Everything else that it seemed to have is lost. */
  #storeOnly(stored: readonly OutputExtentIndex[]): void {
    const now = new Set(stored);
    const lost = [...this.#written].filter((extent) => !now.has(extent));
    for (const extent of lost) {
      this.#written.delete(extent);
      this.#stored.delete(extent);
    }
    this.#store(stored);
    if (lost.length === 0) return;
    if (this.#question?.kind === 'verify') this.#question.answer.resolve(lost);
    else this.#events?.lost(lost);
  }

  #store(extents: readonly OutputExtentIndex[]): void {
    const more = extents.filter((extent) => !this.#stored.has(extent));
    for (const extent of more) {
      this.#stored.add(extent);
      this.#written.add(extent);
      this.#pending.get(extent)?.answer.resolve(true);
    }
    if (more.length > 0) this.#events?.stored(more);
  }

  #hearTaken({ failed, ...taken }: AssemblyTaken): void {
    const known = (extents: readonly number[]): OutputExtentIndex[] =>
      extents.flatMap((extent) => outputExtentIndex(extent, this.output.extents.length) ?? []);
    const stored = known(taken.stored);
    if (taken.written.length > 0) this.#idleSinceMs = undefined;
    for (const extent of known(taken.written)) {
      this.#written.add(extent);
      this.#pending.get(extent)?.answer.resolve(true);
    }
    this.#store(this.#counting(stored));
    const serials = new Set(failed);
    for (const { take, answer } of this.#pending.values()) {
      if (!serials.has(take.serial)) continue;
      const { clock, network } = this.#parts;
      if (take.from !== network.self) {
        this.#unreachable.set(take.from, clock.now() + UNREACHABLE_MS);
      }
      answer.resolve(false);
    }
  }

  #hearVerified(bytes: number): void {
    const question = this.#question;
    if (question?.kind !== 'verify' || bytes <= question.bytes) return;
    this.#idleSinceMs = undefined;
    const capped = Math.min(bytes, this.output.layout.fileBytes);
    question.onBytes(capped - question.bytes);
    question.bytes = capped;
  }

  #hearSealed({ digest, path }: AssemblyState): void {
    if (digest === undefined) return;
    this.#sealed = { sha256: hex(digest), path: path ?? this.output.file };
    this.#hearVerified(this.output.layout.fileBytes);
    if (!this.isOpen) this.#hearOpen([...this.output.extents.keys()]);
    if (this.#question?.kind === 'verify') this.#question.answer.resolve([]);
  }

  #fault(kind: FaultKind, why: string): FaultError {
    return new FaultError(kind, { file: this.output.file, why });
  }

  #fail(fault: FaultError): void {
    this.#phase = { kind: 'failed', fault };
    this.#opened.reject(fault);
    if (this.#question?.kind === 'end') this.#question.answer.resolve(false);
    else this.#question?.answer.reject(fault);
    for (const { answer } of this.#pending.values()) answer.resolve(false);
    this.#events?.failed(fault);
  }
}
