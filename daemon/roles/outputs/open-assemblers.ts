/**
 * Chooses a machine for each output of a plan, and opens the output there.
 *
 *   plan, existing files, free space ──▶ local or remote assemblers, those of an earlier run first
 *
 * An output that has started somewhere resumes there. New ones go to this machine's disk, or to all disks if
 * the user wants that; machines that refuse are left out. Read next: core/plan/output-placement.ts,
 * collect-outputs.ts (what happens to them in the end).
 */

import { FaultError } from '../../../proto/fault.ts';
import { mostOf } from '../../../proto/peer/peer-codec.ts';
import type { OutputPlace, PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import { RESERVE_BYTES } from '../../core/estimate/fit.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { placeOutputs } from '../../core/plan/output-placement.ts';
import type { Plan, PlannedOutput } from '../../core/plan/plan.ts';
import { heldName } from '../../core/plan/shards.ts';
import { Schedule } from '../../core/schedule/schedule.ts';
import type { Clock, Network, OutputDirectory } from '../../ports/index.ts';
import type { UndoPorts } from '../../ports/undo-log.ts';
import { assert } from '../../util/assert.ts';
import { Mutex } from '../../util/mutex.ts';
import { checkFreeSpace } from '../shared/free-space.ts';
import {
  isWorking,
  LOCAL_PEER,
  localOffer,
  type Offer,
  offerOf,
  plannedShares,
} from '../shared/offers.ts';
import { CONNECT_MS_MAX, waitForPeers } from '../shared/wait-for-peers.ts';
import { Assembler, type Checksums } from './assembler.ts';
import { assemblyFaults } from './assembly-faults.ts';
import { type Download, isWhole, type OutputAssembler } from './output-assembler.ts';
import type { PlacedBefore, PlacedOn, PlacementRecord } from './placement-record.ts';
import { type BegunThere, RemoteAssembler } from './remote-assembler.ts';
import { type TakenOver, type TakeOverPorts, takeOver } from './reuse-blocks.ts';

interface OpenAssemblersParts {
  readonly plan: Plan;
  readonly directory: OutputDirectory;
  readonly overwrite: boolean;
  /** Reuses blocks under another header; without it, such files are in the way. */
  readonly takingOver?: TakingOver;
  /** Undefined if this machine works alone: then it writes every output. */
  readonly spread?: SpreadParts;
  readonly sha256: Sha256;
  readonly checksums?: Checksums;
  readonly download?: Download | undefined;
  readonly onNotice?: ((text: string) => void) | undefined;
}

export interface TakingOver
  extends Pick<TakeOverPorts, 'progress' | 'drain' | 'memory' | 'keepsSealed'> {
  readonly onTaken: (taken: TakenOver) => void;
}

interface SpreadParts extends UndoPorts {
  readonly network: Network;
  readonly clock: Clock;
  /** The id of the run among machines, and of the plan's folder on them. */
  readonly run: RunId;
  readonly release: RunId;
  readonly record: PlacementRecord;
  /** Machines that have outputs of other plans. */
  readonly placedBefore: readonly PlacedBefore[];
  /** Whether new outputs go to all machines; otherwise to this one. */
  readonly isWanted: boolean;
  /** Whether sealed outputs stay on their machines; then this one needs no space for them. */
  readonly keepsOutputsRemote: boolean;
  readonly offer: Offer;
  /** Set if the source is streamed: the space that this machine needs for it. The others store none of it. */
  readonly workBytes?: number | undefined;
  /** A notice for the user, who may be able to act in time. */
  readonly onNotice: (text: string) => void;
}

export interface OpenedAssemblers {
  /** One for each output of the plan, in its order; replaced when the output moves. */
  readonly assemblers: readonly OutputAssembler[];
  /** Outputs that other machines have now. */
  remotes(): readonly { readonly index: number; readonly remote: RemoteAssembler }[];
  /** Assemblers on machines that no longer need their output, because it is sealed here or has moved. */
  leftovers(): readonly RemoteAssembler[];
  /** Bytes of each machine's disk that outputs take. */
  readonly outputBytes: ReadonlyMap<PeerId, number>;
  close(): Promise<void>;
}

/** @throws FaultError if an output has no space, is in the way of another, or its machine is offline */
export async function openAssemblers(parts: OpenAssemblersParts): Promise<OpenedAssemblers> {
  const opening = new Opening(parts, await takeOverAll(parts));
  try {
    await opening.openKnown();
    await opening.openNew();
    return opening.opened();
  } catch (error) {
    await opening.close();
    throw error;
  }
}

/**
 * One at a time, so that only one output takes space twice.
 * @returns the SHA-256 of the files that are finished, by name
 */
async function takeOverAll(parts: OpenAssemblersParts): Promise<ReadonlyMap<string, string>> {
  const { plan, overwrite, takingOver } = parts;
  const finished = new Map<string, string>();
  if (overwrite || takingOver === undefined) return finished;
  for (const output of plan.outputs) {
    const taken = await takeOver(output, [], { ...parts, ...takingOver });
    if (taken === undefined) continue;
    const { sha256, ...reused } = taken;
    if (sha256 !== undefined) finished.set(output.file, sha256);
    if (reused.extents > 0) takingOver.onTaken(reused);
  }
  return finished;
}

/** By network and plan: the run that is writing its outputs on other machines, where a plan has one folder. */
const writers = new WeakMap<Network, Map<RunId, Opening>>();

class Opening {
  readonly #parts: OpenAssemblersParts;
  /** SHA-256 of files that have just been read back. */
  readonly #finished: ReadonlyMap<string, string>;
  /** What the run sees: an output that moves keeps its assembler until it has the next. */
  readonly #current: OutputAssembler[] = [];
  readonly #assemblers = new Map<number, OutputAssembler>();
  readonly #locals: Assembler[] = [];
  readonly #remotes = new Map<number, RemoteAssembler>();
  readonly #leftovers: RemoteAssembler[] = [];
  /** With those that are still opening. */
  readonly #called: RemoteAssembler[] = [];
  #isClosed = false;
  readonly #moves = new Mutex();
  /** Why machines have refused an output. */
  readonly #refusals = new Map<PeerId, string>();

  constructor(parts: OpenAssemblersParts, finished: ReadonlyMap<string, string>) {
    this.#parts = parts;
    this.#finished = finished;
  }

  opened(): OpenedAssemblers {
    const outputBytes = new Map<PeerId, number>();
    for (const { peer, output } of this.#remotes.values()) {
      outputBytes.set(peer, (outputBytes.get(peer) ?? 0) + output.layout.fileBytes);
    }
    for (const [index, assembler] of this.#assemblers) this.#current[index] = assembler;
    return {
      assemblers: this.#current,
      remotes: () =>
        [...this.#remotes]
          .sort(([a], [b]) => a - b)
          .map(([index, remote]) => {
            return { index, remote };
          }),
      leftovers: () => this.#leftovers,
      outputBytes,
      close: () => this.close(),
    };
  }

  /** @throws FaultError `underWay` if another run of this daemon writes the same outputs */
  #remote(index: number, output: PlannedOutput, on: PlacedOn): RemoteAssembler {
    const { spread, sha256, download } = this.#parts;
    assert(spread !== undefined, 'there are other machines');
    const byPlan = writers.get(spread.network) ?? new Map<RunId, Opening>();
    if ((byPlan.get(spread.release) ?? this) !== this)
      throw new FaultError(assemblyFaults.underWay);
    writers.set(spread.network, byPlan.set(spread.release, this));
    // One at a time: each move looks for a machine for every unplaced output.
    const move = (fault: FaultError) => this.#moves.run(() => this.#move(index, output, on, fault));
    return new RemoteAssembler(output, on, { ...spread, sha256, download, move });
  }

  async #move(
    index: number,
    output: PlannedOutput,
    from: PlacedOn,
    fault: FaultError,
  ): Promise<OutputAssembler> {
    const why = fault.detail.why ?? fault.message;
    this.#remotes.delete(index);
    this.#assemblers.delete(index);
    this.#refusals.set(from.peer, why);
    await this.#parts.spread?.record.remove(output);
    await this.openNew();
    const next = this.#assemblers.get(index);
    if (next === undefined) throw fault;
    this.#giveUp(index, output, from, why);
    this.#current[index] = next;
    return next;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#called.map((remote) => remote.end(false)));
    const { network, release = '' } = this.#parts.spread ?? {};
    const byPlan = network && writers.get(network);
    if (byPlan?.get(release) === this) byPlan.delete(release);
    await Promise.all(this.#locals.map((assembler) => assembler.close()));
  }

  /** Opens outputs that an earlier run has started or finished, here or on other machines. */
  async openKnown(): Promise<void> {
    const recorded: { index: number; output: PlannedOutput; on: PlacedOn }[] = [];
    const others: [number, PlannedOutput][] = [];
    for (const [index, output] of this.#parts.plan.outputs.entries()) {
      const { spread, overwrite } = this.#parts;
      // With `overwrite`, nobody waits for a machine that may never come back.
      if (overwrite) await spread?.record.remove(output);
      const on = await spread?.record.get(output);
      if (on === undefined || (await this.#isSealedHere(output))) {
        if (!(await this.#isNew(output))) await this.#openHere(index, output);
        else others.push([index, output]);
        if (on !== undefined) this.#leftovers.push(this.#remote(index, output, on));
      } else recorded.push({ index, output, on });
    }
    if (!this.#parts.overwrite) await this.#openPreviousOutputs(others);
    this.#noticeOffline(recorded.map(({ on }) => on));
    await Promise.all(
      recorded.map(async ({ index, output, on }) => {
        const previousPlaces = this.#previousOutputsOn(on.peer, output);
        await this.#openThere(index, output, on, { formers: previousPlaces, whereBegun: false });
        const why = this.#refusals.get(on.peer);
        if (!this.#remotes.has(index) && why !== undefined) this.#giveUp(index, output, on, why);
      }),
    );
  }

  async #openPreviousOutputs(outputs: readonly [number, PlannedOutput][]): Promise<void> {
    if (outputs.length === 0) return;
    const machines = await this.#machinesBefore();
    await Promise.all(
      outputs.map(([index, output]) => this.#openPrevious(index, output, machines)),
    );
  }

  /** Connected machines with outputs of other plans. A daemon that has just started waits for them. */
  async #machinesBefore(): Promise<readonly PlacedBefore[]> {
    const { spread, takingOver } = this.#parts;
    if (spread === undefined) return [];
    const { placedBefore, onNotice } = spread;
    const peers = placedBefore.map(({ peer }) => peer);
    const here = await waitForPeers(peers, spread, takingOver?.drain);
    // A record without a directory may belong to any other.
    const away = placedBefore.filter((on) => on.directory !== undefined && !here.has(on.peer));
    const names = away.map(({ name }) => name).join(', ');
    if (names !== '') {
      onNotice(`${names} is offline: rebuilding its outputs here; its copies stay there`);
    }
    return placedBefore.filter(({ peer }) => here.has(peer));
  }

  /** Resumes an output of another plan with the same blocks. */
  async #openPrevious(
    index: number,
    output: PlannedOutput,
    machines: readonly PlacedBefore[],
  ): Promise<void> {
    for (const on of machines) {
      const previousPlaces = this.#previousOutputsOn(on.peer, output);
      await this.#openThere(index, output, on, { formers: previousPlaces, whereBegun: true });
      const remote = this.#remotes.get(index);
      if (remote !== undefined) {
        this.#reportTaken(remote);
        return;
      }
      // The machine may still take other outputs.
      this.#refusals.delete(on.peer);
    }
  }

  #previousOutputsOn(machine: PeerId, { file }: PlannedOutput): readonly OutputPlace[] {
    const on = this.#parts.spread?.placedBefore.find(({ peer }) => peer === machine);
    const places = on?.releases.map((release) => ({ release, file: heldName(file) }));
    return places?.slice(0, mostOf('Assemble', 'formers')) ?? [];
  }

  #reportTaken(remote: RemoteAssembler): void {
    const { file, extents } = remote.output;
    const stored = remote.storedExtents();
    const bytes = stored.reduce((sum, extent) => sum + (extents[extent]?.bytes ?? 0), 0);
    const isWhole = stored.length === extents.length;
    const from = `${remote.name}: ${file}`;
    const reused = { file, from, extents: stored.length, bytes, isWhole };
    this.#parts.takingOver?.onTaken(reused);
  }

  #noticeOffline(recorded: readonly PlacedOn[]): void {
    const { network, onNotice } = this.#parts.spread ?? {};
    const here = new Set(network?.peers().map(({ peer }) => peer));
    const away = recorded.filter(({ peer }) => !here.has(peer)).map(({ name }) => name);
    if (away.length === 0) return;
    const names = [...new Set(away)].join(', ');
    onNotice?.(
      `${names} has outputs of this run and is offline: they will be rebuilt elsewhere in 2 minutes`,
    );
  }

  /** The machine cannot continue the output. If it comes back in time, it can delete what it has. */
  #giveUp(index: number, output: PlannedOutput, on: PlacedOn, why: string): void {
    this.#leftovers.push(this.#remote(index, output, on));
    this.#parts.spread?.onNotice(`rebuilding ${output.file} on another disk: ${why}`);
  }

  /** Opens outputs that have not begun anywhere, or cannot continue where they have. */
  async openNew(): Promise<void> {
    const { plan, spread } = this.#parts;
    for (;;) {
      const waiting = [...plan.outputs.entries()].filter(([index]) => !this.#assemblers.has(index));
      if (waiting.length === 0) break;
      const places = await this.#placesOf(waiting.map(([, output]) => output));
      await Promise.all(
        waiting.map(async ([index, output], at) => {
          const peer = places[at] ?? LOCAL_PEER;
          if (peer === LOCAL_PEER) await this.#openHere(index, output);
          else await this.#openThere(index, output, { peer, name: this.#nameOf(peer) });
        }),
      );
    }
    await this.#checkSpace(spread?.keepsOutputsRemote === true);
  }

  async #placesOf(waiting: readonly PlannedOutput[]): Promise<readonly string[]> {
    const { spread } = this.#parts;
    if (spread?.isWanted !== true) return waiting.map(() => LOCAL_PEER);
    const sizes = waiting.map(({ layout }) => ({ bytes: layout.fileBytes }));
    let places = placeOutputs(sizes, await this.#spaces(spread));
    if (places.includes(undefined)) {
      // A daemon that resumes a run may still be dialling the machines that have space.
      await new Promise<void>((resolve) => spread.clock.after(CONNECT_MS_MAX, resolve));
      places = placeOutputs(sizes, await this.#spaces(spread));
    }
    return places.map((peer, at) => {
      if (peer !== undefined) return peer;
      const refusals = [...this.#refusals].map(([each, why]) => `${this.#nameOf(each)}: ${why}`);
      throw new FaultError(assemblyFaults.noSpace, {
        file: waiting[at]?.file ?? '',
        why: [`${sizes[at]?.bytes} bytes are needed on one disk`, ...refusals].join('; '),
      });
    });
  }

  /** The space for outputs on each machine, without its share of the source; this machine first. */
  async #spaces({
    network,
    offer,
    workBytes,
  }: SpreadParts): Promise<{ peer: string; bytes: number }[]> {
    const { plan, directory } = this.#parts;
    const shares = workBytes === undefined ? sourceShares(plan, offer, network) : undefined;
    const others = network.peers().filter(({ peer }) => !this.#refusals.has(peer));
    const taken = (peer: string): number =>
      [...this.#remotes.values()].reduce(
        (sum, each) => sum + (each.peer === peer ? each.output.layout.fileBytes : 0),
        0,
      );
    const own = (await directory.freeBytes()) - RESERVE_BYTES - this.#bytesToWriteHere();
    return [
      { peer: LOCAL_PEER, bytes: Math.max(0, own - (workBytes ?? 0)) },
      ...others.map(({ peer, hello }) => {
        const share = shares?.get(peer) ?? 0;
        return { peer, bytes: Math.max(0, hello.diskBytes - share - taken(peer)) };
      }),
    ];
  }

  #bytesToWriteHere(): number {
    return this.#locals.reduce((sum, { output, isSealed, allocatedBytes }) => {
      return sum + (isSealed ? 0 : Math.max(0, output.layout.fileBytes - allocatedBytes));
    }, 0);
  }

  /** If outputs are collected, this machine needs space for all of them in the end. */
  async #checkSpace(keepsOutputsRemote: boolean): Promise<void> {
    const { directory } = this.#parts;
    const collected = [...this.#remotes.values()].reduce(
      (sum, { output }) => sum + (keepsOutputsRemote ? 0 : output.layout.fileBytes),
      0,
    );
    const needed = this.#bytesToWriteHere() + collected;
    checkFreeSpace(directory.path, needed, await directory.freeBytes());
  }

  #nameOf(peer: PeerId): string {
    const peers = this.#parts.spread?.network.peers() ?? [];
    return peers.find((each) => each.peer === peer)?.hello.name ?? peer;
  }

  async #stateOf(output: PlannedOutput): Promise<string> {
    const { directory, overwrite } = this.#parts;
    if (overwrite) return 'new';
    const file = await directory.open(output.file, output.layout.fileBytes, { overwrite });
    await file.close();
    return file.state;
  }

  async #isNew(output: PlannedOutput): Promise<boolean> {
    return (await this.#stateOf(output)) === 'new';
  }

  /** An earlier run has collected the output, but was killed before it could record that. */
  async #isSealedHere(output: PlannedOutput): Promise<boolean> {
    const state = await this.#stateOf(output);
    return state === 'sealed' || state === 'foreign';
  }

  async #openHere(index: number, output: PlannedOutput): Promise<void> {
    const { directory, overwrite, sha256, checksums, download, onNotice } = this.#parts;
    const ports = { directory, sha256, checksums, download, onNotice };
    const assembler = await Assembler.open(output, overwrite, ports);
    const digest = this.#finished.get(output.file);
    if (digest !== undefined) assembler.wasRead(digest);
    this.#locals.push(assembler);
    this.#assemblers.set(index, assembler);
  }

  /**
   * Opens the output on a machine, or notes why that fails.
   * @param begun for an output that may have started there
   */
  async #openThere(
    index: number,
    output: PlannedOutput,
    on: PlacedOn,
    begun?: BegunThere,
  ): Promise<void> {
    const { spread } = this.#parts;
    if (spread === undefined) return;
    const isSuspect = await spread.record.isSuspect(output);
    // The machine may even have sealed its wrong blocks, and would then write no others.
    if (isSuspect) await this.#remote(index, output, on).end(true);
    await spread.record.set(output, on);
    if (this.#isClosed) throw new Error('the run is over');
    const remote = this.#remote(index, output, on);
    this.#called.push(remote);
    try {
      await remote.open(begun);
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      this.#refusals.set(on.peer, error.detail.why ?? error.message);
      await spread.record.remove(output);
      return;
    }
    if (isSuspect) {
      await remote.distrust();
      remote.forget([...output.extents.keys()]);
    }
    const placed = { ...remote.at, peer: on.peer, id: output.id.toHex() };
    await spread.undoLog?.noteRemote(placed, isWhole(remote));
    this.#remotes.set(index, remote);
    this.#assemblers.set(index, remote);
  }
}

/** The most source bytes that each connected machine would get. */
function sourceShares(plan: Plan, offer: Offer, network: Network): Map<PeerId, number> {
  const others = network.peers().filter(isWorking);
  // Machines get the most if they download it themselves.
  const schedule = new Schedule(plan, true);
  const peers = [localOffer(offer, plan), ...others.map((each) => offerOf(each, plan))];
  schedule.step({ kind: 'peers-joined', peers }, 0);
  const shares = plannedShares(plan, schedule, (peer) => peer);
  return new Map(shares.map(({ name, sourceBytes }) => [name, sourceBytes]));
}
