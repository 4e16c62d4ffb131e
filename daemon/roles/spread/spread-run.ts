/**
 * Takes one run through the machines that make it, on the coordinator.
 *
 *   plan ──▶ wait for a result that counts ──▶ collect its files ──▶ for a release: card, lockfile, signature
 *
 * If the files do not arrive, or are not made from the source, the run waits for another result.
 */

import type { SpreadRequest } from '../../../proto/assignment.ts';
import type { Report } from '../../../proto/events/events.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import {
  type Delivery,
  delivery as deliverySchema,
  type Makers,
  type SpreadState,
} from '../../../proto/formats/spread-record.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { machineLabel } from '../../core/release/lock.ts';
import { parseStrictly } from '../../core/release/read-lock.ts';
import { encodeJson } from '../../core/spread/assignment.ts';
import type { BlobProvider } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { readBytes } from '../inputs/read-file.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { outputFaults, runFaults } from '../shared/faults.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { banGuest, countResults, settleGuests } from './accept-result.ts';
import { Rejected } from './collect-delivery.ts';
import { collectFiles } from './collect-files.ts';
import { type CollectParts, collectRelease } from './collect-release.ts';
import type { Accepted, Dispatcher } from './dispatcher.ts';
import { planSpread, type SpreadPlan } from './plan-spread.ts';
import type { Machine } from './pool.ts';
import { type Failure, Senders, Undelivered, wholeFile } from './senders.ts';
import { SpreadJob } from './spread-job.ts';

export interface SpreadContext {
  /** Its number in the queue. */
  readonly run: number;
  readonly ports: ReleasePorts;
  readonly dispatcher: Dispatcher;
  readonly report: Report;
  readonly drain: AbortSignal;
  /** Executes the request as without `--spread`. */
  readonly runOrdinary: () => Promise<void>;
}

// After a crash, a machine counts as at most this much behind.
const STATE_WRITTEN_MS = 10_000;
// A machine whose files fail to arrive this often has lost them.
const FAILURES_MAX = 3;

/** @throws FaultError if the run cannot finish; the same request resumes it */
export async function spreadRun(request: SpreadRequest, context: SpreadContext): Promise<void> {
  const { ports, dispatcher, report, drain, runOrdinary } = context;
  const runHere = (why: string): Promise<void> => {
    report({ type: 'notice', text: `this run is not spread, since ${why}` });
    return dispatcher.withAllMachines(() => {
      report({ type: 'assigned', machines: [ports.machine] });
      return dispatcher.withFolder(request.out, runOrdinary);
    }, drain);
  };
  try {
    const plan = await dispatcher.inTurn(() => planSpread(request, ports, drain), drain);
    if (plan.kind === 'ordinary') return await runHere(plan.why);
    const hasEnded = await dispatcher.withMachines((machines) =>
      new SpreadRun(request, plan, machines, context).run(),
    );
    if (!hasEnded) await runHere('the data directory has no space for it');
  } catch (error) {
    // A wait that was cancelled throws the signal's own reason.
    if (!drain.aborted || error instanceof FaultError) throw error;
    throw new FaultError(runFaults.interrupted, {}, { cause: error });
  }
}

class SpreadRun {
  readonly #request: SpreadRequest;
  readonly #plan: SpreadPlan;
  readonly #machines: ReadonlyMap<PeerId, Machine>;
  readonly #context: SpreadContext;
  readonly #job: SpreadJob;
  readonly #failures = new Map<PeerId, number>();
  readonly #writing = new Mutex();
  #collected: SpreadState['collected'];
  #hasRejected = false;
  #writtenMs = Number.NEGATIVE_INFINITY;

  constructor(
    request: SpreadRequest,
    plan: SpreadPlan,
    machines: ReadonlyMap<PeerId, Machine>,
    context: SpreadContext,
  ) {
    const { id, assign, work, guests, state } = plan;
    this.#request = { ...request, source: plan.source };
    this.#plan = plan;
    this.#machines = machines;
    this.#context = context;
    this.#collected = state.collected;
    this.#job = new SpreadJob({
      ...{ id, assign, work, run: context.run, hub: request.hub, report: context.report },
      ask: 'ask' in guests ? guests.ask : undefined,
      shares: new Map(Object.entries(state.shares)),
      onShare: (share) => this.#noteShare(share),
      readText: (sha256) => this.#readText(sha256),
    });
  }

  /** @returns false if it is this machine's turn, and the run needs the disk of its outputs */
  async run(): Promise<boolean> {
    const { ports, report } = this.#context;
    const { guests } = this.#plan;
    if ('why' in guests && [...this.#machines.values()].some(({ owner }) => owner))
      report({ type: 'notice', text: `guests cannot help: ${guests.why}` });
    // Also shows that the folder can be written to, before hours are spent.
    await this.#writeState();
    const stopServing = ports.network()?.serve(this.#textProvider());
    try {
      const hasEnded = (await this.#repeat()) || (await this.#make());
      await this.#forget();
      return hasEnded;
    } finally {
      stopServing?.();
      await this.#writeState().catch(() => undefined);
    }
  }

  #collectOutputs(parts: Omit<CollectParts, 'mayReplace'>): Promise<void> {
    const [request, context] = [this.#request, this.#context];
    if (request.kind === 'release')
      return collectRelease(request, { ...parts, mayReplace: true }, context);
    const mayReplace = request.overwrite || this.#hasRejected;
    return context.dispatcher.withFolder(request.out, () =>
      collectFiles(request, { ...parts, mayReplace }, context),
    );
  }

  /** Finishes a run whose outputs are here already. @returns false if there is none, or a file is missing */
  async #repeat(): Promise<boolean> {
    const { ports, drain } = this.#context;
    if (this.#collected === undefined || this.#request.overwrite) return false;
    const { delivery, makers } = this.#collected;
    this.#job.reportMachines([{ name: ports.machine }]);
    try {
      const senders = new Senders(() => [], this.#plan.id, ports, drain);
      const parts = {
        delivery,
        senders,
        remakesQuickBlocks: false,
        onCollected: async () => makers,
      };
      await this.#collectOutputs(parts);
      this.#warnIfBanned(makers);
      return true;
    } catch (error) {
      if (error instanceof Undelivered) return false;
      throw error;
    }
  }

  #warnIfBanned({ comparisons }: Makers): void {
    const { ports, report } = this.#context;
    const isSuspect = comparisons
      .filter(({ second }) => second.invite !== undefined)
      .flatMap(({ first, second }) => [first.invite, second.invite])
      .some((invite) => ports.guestAccess?.ledger.isOut(invite));
    const text =
      'a guest that made these files has since been banned: rebuild them with --overwrite';
    if (isSuspect) report({ type: 'notice', text });
  }

  async #make(): Promise<boolean> {
    const { dispatcher, drain } = this.#context;
    for (;;) {
      let isAccepted = false;
      try {
        const isCollected = await dispatcher.withResult(this.#job, drain, (...result) => {
          isAccepted = true;
          return this.#collect(...result);
        });
        if (isCollected) return true;
      } catch (error) {
        const isFull = error instanceof FaultError && error.kind === outputFaults.notEnoughDisk;
        if (isFull && !isAccepted) return false;
        throw error;
      }
    }
  }

  /** @returns false if the run needs another result, or has one that is nearer */
  async #collect(accepted: Accepted, overtaken: AbortSignal): Promise<boolean> {
    const { ports, report, drain } = this.#context;
    const { decider, right } = accepted;
    const listSenders = () =>
      [...(this.#job.senders ?? [])].flatMap((peer) => this.#machines.get(peer) ?? []);
    const stop = AbortSignal.any([drain, overtaken]);
    const senders = new Senders(listSenders, this.#plan.id, ports, stop, (bytes) => {
      this.#job.bytesLeft = bytes;
    });
    try {
      if (decider.owner !== undefined)
        await ports.undoLog?.noteGuests(right.map(({ peer }) => peer));
      const { delivery: sha256, deliveryBytes: bytes } = decider.result;
      const text = await senders.read(wholeFile({ sha256, bytes }));
      const delivery = parseStrictly(text, deliverySchema, (why) => new Rejected(why));
      const readAttestations = async () => {
        const [machine] = senders.working;
        const result = right.find(({ peer }) => peer === machine?.peer)?.result;
        if (machine === undefined || !result?.attestationsBytes) return undefined;
        const file = { sha256: result.attestations, bytes: result.attestationsBytes };
        return await senders.readFrom(machine, wholeFile(file));
      };
      const remakesQuickBlocks = senders.working.every((each) =>
        this.#job.remakesQuickBlocks(each, this.#machines.get(LOCAL_PEER)),
      );
      const onCollected = () => this.#noteCollected(accepted, delivery);
      await this.#collectOutputs({
        delivery,
        senders,
        remakesQuickBlocks,
        readAttestations,
        onCollected,
      });
      return true;
    } catch (error) {
      if (error instanceof Undelivered || (overtaken.aborted && !drain.aborted)) return false;
      if (!(error instanceof Rejected)) throw error;
      const names = right.map(({ name }) => name).join(' and ');
      report({ type: 'notice', text: `the result of ${names} is rejected: ${reasonOf(error)}` });
      this.#reject(accepted, error);
      return false;
    } finally {
      for (const [peer, failure] of senders.failures) await this.#noteFailure(peer, failure);
    }
  }

  /** Guests keep their results, so that a trusted machine's proves them wrong. */
  #reject({ decider: { peer, owner } }: Accepted, error: Rejected): void {
    if (peer === LOCAL_PEER) throw error;
    this.#hasRejected = true;
    this.#job.needsTrusted = true;
    if (owner !== undefined) return;
    this.#job.results.delete(peer);
    this.#job.unable.add(peer);
  }

  async #noteFailure(peer: PeerId, { why, isWrong }: Failure): Promise<void> {
    const { ports, dispatcher, report } = this.#context;
    const party = this.#job.results.get(peer);
    const machine = this.#machines.get(peer);
    // A machine that is away keeps its result.
    if (party === undefined || (machine === undefined && !isWrong)) return;
    const failures = (this.#failures.get(peer) ?? 0) + 1;
    this.#failures.set(peer, failures);
    if (machine !== undefined) dispatcher.rest(machine);
    if (isWrong) await banGuest(party, why, report, ports);
    else if (failures < FAILURES_MAX) return;
    report({ type: 'notice', text: `the files of ${party.name} are not used: ${why}` });
    this.#job.results.delete(peer);
    this.#job.parts.shares.set(peer, 0);
    // A trusted machine that has lost its files starts again.
    if (party.owner !== undefined || isWrong) this.#job.unable.add(peer);
    this.#failures.delete(peer);
    await machine?.forget(this.#plan.id).catch(() => undefined);
  }

  async #noteCollected({ decider, right }: Accepted, delivery: Delivery): Promise<Makers> {
    const { ports } = this.#context;
    const outputs = delivery.outputs.map(({ sha256 }) => sha256);
    const comparisons = await settleGuests(this.#job, decider, outputs, ports);
    await countResults([...this.#job.results.values()], decider, ports);
    const makers = {
      // A guest is named only if it has asked for that.
      names: right.map(({ owner, name, credit }) => (owner ? (credit ?? 'a guest') : name)),
      seconds: decider.result.seconds,
      comparisons,
    };
    // The record is in the release's folder, which other tools may upload as a whole.
    const names = makers.names.map((_, index) => machineLabel(index));
    await ports.undoLog?.noteFile(this.#plan.outDir, this.#plan.stateFile);
    this.#collected = { delivery, makers: { ...makers, names } };
    await this.#writeState();
    return makers;
  }

  /** A machine that is away keeps its files until `quantd clean`, or for a month. */
  async #forget(): Promise<void> {
    const { shares, id } = this.#job.parts;
    const machines = [...shares.keys()].flatMap((peer) => this.#machines.get(peer) ?? []);
    shares.clear();
    const forgotten = machines.map((machine) => ({
      machine,
      done: machine.forget(id).catch(() => undefined),
    }));
    // Nothing waits for another machine.
    await forgotten.find(({ machine }) => machine.peer === LOCAL_PEER)?.done;
  }

  #noteShare(share: number): void {
    if (share < 1 && this.#context.ports.clock.now() - this.#writtenMs < STATE_WRITTEN_MS) return;
    // Without it, another machine may start the run again.
    this.#writeState().catch(() => undefined);
  }

  #writeState(): Promise<void> {
    const { clock, openFolder } = this.#context.ports;
    const { shares } = this.#job.parts;
    // The first progress is written at once.
    if ([...shares.values()].some((share) => share > 0)) this.#writtenMs = clock.now();
    return this.#writing.run(() => {
      const collected = this.#collected;
      const state: SpreadState = {
        ...this.#plan.state,
        shares: Object.fromEntries(shares),
        collected,
      };
      return openFolder(this.#plan.outDir).write(this.#plan.stateFile, encodeJson(state));
    });
  }

  /** Only trusted members are in the network that it serves. */
  #textProvider(): BlobProvider {
    return {
      read: async (_, blob, offset, bytes) => {
        if (blob.kind !== 'assigned' || blob.run !== this.#plan.id) return undefined;
        if (!this.#plan.texts.has(blob.fileDigest)) return undefined;
        const found = await this.#readText(blob.fileDigest, blob.offset + offset, bytes);
        return found.length === bytes ? found : undefined;
      },
    };
  }

  async #readText(sha256: string, offset = 0, bytes = Infinity): Promise<Uint8Array> {
    const file = await this.#context.ports.openFile(this.#plan.texts.get(sha256) ?? '');
    return await readBytes(file, Math.min(offset, file.bytes), bytes).finally(() => file.close());
  }
}
