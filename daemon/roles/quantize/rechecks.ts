/**
 * Recomputes a sample of tasks on a second machine, to detect faulty memory.
 *
 *   made and written ──▶ drawn? ──▶ a second worker ──▶ the same digests, or the blocks are made here
 *
 * The second machine is chosen after the first has signed. It gets an ordinary lease; its blocks are not read.
 * If the two disagree, this machine decides. The wrong one leaves the run, and all that it made is
 * recomputed (shared/provenance.ts).
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Lease, LeaseAnswer, MadeUnit, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Attestation } from '../../core/plan/attestation.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import type { Plan, Task } from '../../core/plan/plan.ts';
import { encodeAttestation } from '../../core/release/attestations.ts';
import type { Clock } from '../../ports/index.ts';
import { TaskGroup } from '../../util/task-group.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { runFaults } from '../shared/faults.ts';
import type { Machines } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { Provenance } from '../shared/provenance.ts';

/** How much is repeated, and who is notified about mismatches. */
export interface RecheckOptions {
  /** The fraction of all tasks, 0 to 1. */
  readonly share: number;
  /** Random, in [0, 1), so that no machine can predict which tasks are repeated. */
  readonly draw: () => number;
  readonly onMismatch: (mismatch: Mismatch) => void | Promise<void>;
}

/** A machine has signed different blocks than this machine computes. */
export interface Mismatch {
  readonly peer: PeerId;
  readonly name: string;
  readonly tensor: string;
  readonly unit: string;
  /** SHA-256 of the blocks that it signed, and of those computed here. */
  readonly digest: string;
  readonly expected: string;
  /** The signed line for attestations.ndjson, which anyone can check. */
  readonly made: readonly MadeUnit[];
  readonly signature: Uint8Array;
}

interface RepeatPorts extends RecheckOptions {
  readonly plan: Plan;
  readonly clock: Clock;
  readonly assemblers: readonly OutputAssembler[];
  readonly machines: Machines<Lease, unknown>;
  readonly provenance: Provenance;
  readonly hasRemoteGram: (task: number) => boolean;
  readonly make: (
    peer: PeerId,
    task: number,
    signal: AbortSignal,
    use: (answer: LeaseAnswer) => Promise<void>,
  ) => Promise<void>;
  /** Ends the run with a failure. */
  readonly stop: AbortController;
  readonly onLost: (output: number, extents: readonly OutputExtentIndex[]) => void;
  readonly onNotice: (text: string) => void;
}

type Signed = Pick<Attestation, 'peer' | 'made' | 'signature'>;

// A machine may have to finish other tasks first.
const ANSWER_MS_MAX = 30_000;

export class Rechecks {
  readonly #ports: RepeatPorts;
  /** By output: bad extents that the journal no longer counts as stored. */
  readonly #invalidated: readonly Set<OutputExtentIndex>[];
  readonly #checks = new TaskGroup((error) => this.#ports.stop.abort(error));
  hasExpelled = false;

  constructor(ports: RepeatPorts) {
    this.#ports = ports;
    this.#invalidated = ports.plan.outputs.map(() => new Set());
    ports.provenance.noteResumed(ports.assemblers);
  }

  /** Called before a task is written, since one output may be complete while another still waits for its blocks. */
  noteMaker(task: number, signed: Signed): void {
    const units = new Set(signed.made.map(({ unit }) => unit));
    const extents = this.#task(task).extents.filter(({ unit }) => units.has(unit));
    for (const { output, extent } of extents.flatMap(({ placements }) => placements)) {
      const assembler = this.#ports.assemblers[output];
      // A finished output was not written again.
      if (assembler?.isSealed !== false) continue;
      this.#ports.provenance.noteBlocks(signed.peer, assembler.output, extent);
    }
  }

  written(task: number, signed: Signed): void {
    // The machine may have been caught, and its blocks cleared, during the write.
    this.noteMaker(task, signed);
    // Only this machine can make tasks that read no source.
    if (this.#task(task).group.ranges.length === 0) return;
    if (this.#ports.draw() < this.#ports.share) this.#checks.add(this.#check(task, signed));
  }

  ended(): Promise<void> {
    return this.#checks.ended();
  }

  /**
   * Waits until all repeated tasks are compared. @returns whether parts of this output must be recomputed.
   * @throws FaultError if this machine computes different bytes each time
   */
  async taints(output: number): Promise<boolean> {
    await this.#checks.ended();
    this.#ports.stop.signal.throwIfAborted();
    const { assemblers, provenance } = this.#ports;
    const assembler = assemblers[output];
    const lost = assembler ? provenance.badExtents(assembler.output) : [];
    if (assembler === undefined || lost.length === 0) return false;
    provenance.clearExtents(assembler.output, lost);
    for (const extent of lost) this.#invalidated[output]?.delete(extent);
    assembler.forget(lost);
    this.#ports.onLost(output, lost);
    return true;
  }

  /** After a crash, the run then recomputes what the expelled machines have made. */
  async invalidate(output: number): Promise<void> {
    const assembler = this.#ports.assemblers[output];
    if (assembler?.invalidate === undefined || assembler.isSealed) return;
    const invalidated = this.#invalidated[output];
    const bad = this.#ports.provenance.badExtents(assembler.output);
    const extents = bad.filter((extent) => invalidated?.has(extent) === false);
    for (const extent of extents) invalidated?.add(extent);
    if (extents.length > 0) await assembler.invalidate(extents);
  }

  async #check(task: number, first: Signed): Promise<void> {
    const { machines, hasRemoteGram } = this.#ports;
    // Another worker would get the Gram matrices through this machine, which takes twice as long.
    const candidates = hasRemoteGram(task) ? [] : [...machines.here.keys()];
    const producers = candidates.filter((peer) => peer !== first.peer);
    const second = producers[Math.floor(this.#ports.draw() * producers.length)];
    let other = second === undefined ? undefined : await this.#ask(second, task);
    if (first.peer !== LOCAL_PEER) other ??= await this.#ask(LOCAL_PEER, task);
    if (other && differing(first.made, other.made)) await this.#settle(task, [first, other]);
  }

  /** Undefined if another machine refuses, leaves or takes too long. */
  async #ask(peer: PeerId, task: number): Promise<Signed | undefined> {
    const { machines, clock, make } = this.#ports;
    const late = new AbortController();
    const cancel = clock.after(ANSWER_MS_MAX, () => peer === LOCAL_PEER || late.abort());
    const signal = AbortSignal.any([late.signal, machines.here.get(peer)?.gone ?? late.signal]);
    let signed: Signed | undefined;
    await make(peer, task, signal, async ({ made, signature }) => {
      signed = { peer, made, signature };
    })
      .catch((error: unknown) => peer !== LOCAL_PEER || Promise.reject(error))
      .finally(cancel);
    return signed;
  }

  /** Two machines disagree: this one makes the task twice, and must get the same bytes both times. */
  async #settle(task: number, answers: readonly Signed[]): Promise<void> {
    const make = async () => (await this.#ask(LOCAL_PEER, task))?.made ?? [];
    const right = await make();
    const own = answers.filter(({ peer }) => peer === LOCAL_PEER).map(({ made }) => made);
    for (const again of [await make(), ...own]) {
      const unit = differing(again, right)?.unit;
      if (unit === undefined) continue;
      const { name: tensor } = this.#task(task).tensor;
      throw new FaultError(runFaults.ownMismatch, { tensor });
    }
    for (const answer of answers) {
      const wrong = differing(answer.made, right);
      if (wrong !== undefined) await this.#accuse(task, answer, wrong);
    }
  }

  async #accuse(task: number, { peer, made, signature }: Signed, wrong: Difference): Promise<void> {
    const { onMismatch, machines, assemblers, provenance, onNotice } = this.#ports;
    if (provenance.expelled.has(peer)) return;
    provenance.expel(peer);
    this.hasExpelled = true;
    const { name } = machines.share(peer);
    const { name: tensor } = this.#task(task).tensor;
    machines.drop(peer);
    for (const assembler of assemblers) await assembler.distrust?.();
    // The journal is written first, so that a crash after the message loses nothing.
    for (const output of assemblers.keys()) await this.invalidate(output);
    await onMismatch({ ...wrong, peer, name, tensor, made, signature });
    provenance.checkPasses();
    for (const assembler of assemblers) {
      if (!assembler.isSealed || !provenance.hasBlocksFrom(peer, assembler.output)) continue;
      onNotice(
        `${assembler.output.file} was finished earlier with blocks from ${name}: rebuild it with --overwrite`,
      );
    }
  }

  #task(index: number): Task {
    const task = this.#ports.plan.tasks[index];
    if (task === undefined) throw new Error(`the plan has no task ${index}`);
    return task;
  }
}

type Difference = Pick<Mismatch, 'unit' | 'digest' | 'expected'>;

/** The first unit that both have with different digests. */
function differing(made: readonly MadeUnit[], right: readonly MadeUnit[]): Difference | undefined {
  const digests = new Map(right.map(({ unit, digest }) => [unit, digest.toHex()]));
  for (const { unit, digest } of made) {
    const expected = digests.get(unit) ?? digest.toHex();
    if (digest.toHex() !== expected) return { unit, digest: digest.toHex(), expected };
  }
  return undefined;
}

/** The event has the line that the machine has signed, as evidence. */
export function mismatchEvent({ made, signature, ...mismatch }: Mismatch): RunEvent {
  const { peer } = mismatch;
  const evidence = encodeAttestation({ peer, made, signature }).trimEnd();
  return { type: 'mismatch', ...mismatch, evidence };
}
