/**
 * Held assembly: one output that this machine writes for a coordinator.
 *
 *   map, pulled and checked ──▶ Assembler ◀── extents, pulled from their makers
 *        └──▶ state, taken ──▶ … ──▶ seal: verified, named ──▶ pulled whole ──▶ end
 *
 * It only answers: the coordinator resends unanswered messages. If this process dies, the next one
 * continues with the durable extents. Read next: assembler.ts.
 */

import { fromHex } from '../../../proto/bytes.ts';
import { reasonOf } from '../../../proto/fault.ts';
import { mostOf } from '../../../proto/peer-codec.ts';
import type {
  Assemble,
  AssemblyDisown,
  AssemblyPhase,
  AssemblyTake,
  AssemblyTaken,
  FormerPlace,
  PeerId,
  RunId,
  TakenExtent,
} from '../../../proto/peer-messages.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import {
  assemblyMapBytes,
  type MappedOutput,
  readAssemblyMap,
} from '../../core/plan/assembly-map.ts';
import { type OutputExtentIndex, outputExtentIndex } from '../../core/plan/extent-list.ts';
import type { Clock, Kernels, Network } from '../../ports.ts';
import { Assembler, COMMIT_BYTES } from '../outputs/assembler.ts';
import { extentBits } from '../outputs/extent-bits.ts';
import type { Credit } from '../shared/credit.ts';
import { TaskGroup } from '../shared/task-group.ts';
import { tryAgain } from '../shared/try-again.ts';
import { findHeld, moveHeld } from './former-outputs.ts';
import type { ReleaseFolders } from './release-folders.ts';
import { pullNamed } from './source-pieces.ts';

/** An extent that the coordinator wants in the output. */
interface WantedExtent extends TakenExtent {
  readonly extent: OutputExtentIndex;
}

export interface AssemblyPorts {
  readonly network: Network;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly folders: ReleaseFolders;
  /** An extent that this machine has made itself, as long as it is in memory. */
  readonly own: (run: RunId, unit: string, bytes: number) => Uint8Array | undefined;
  /** Memory for extents between their maker and the disk. */
  readonly memory: Credit;
}

// Extents arrive one by one; a sync for each would take longer than making them.
const COMMIT_IDLE_MS = 200;
const VERIFIED_SAY_MS = 1000;
const TAKEN_MAX = mostOf('AssemblyTaken', 'written');
const PULL_TRIES = { attempts: 3, pauseMs: 1000 };
// More than a coordinator sends for one output at a time; it resends what is not answered.
const TAKING_MAX = 8192;

export class HeldAssembly {
  readonly coordinator: PeerId;
  readonly claim: Assemble;
  readonly #ports: AssemblyPorts;
  readonly #stop = new AbortController();
  /** The coordinator hears of every failure. */
  readonly #busy = new TaskGroup((error) => this.decline(error));
  /** By extent: the serial number of a pull that runs or has failed. */
  readonly #taking = new Map<OutputExtentIndex, number>();
  readonly #failed = new Map<OutputExtentIndex, number>();
  #opening: number;
  #phase: 'opening' | AssemblyPhase = 'opening';
  #output: MappedOutput | undefined;
  #assembler: Assembler | undefined;
  #closeFolder: (() => Promise<void>) | undefined;
  #isCommitting = false;
  #cancelCommit: () => void = () => undefined;
  #verifiedBytes = 0;
  #verifiedSaidMs = 0;
  #digest: Uint8Array | undefined;
  #declined: string | undefined;
  #ending: Promise<void> | undefined;
  #erasing: Promise<void> | undefined;

  constructor(claim: Assemble, coordinator: PeerId, ports: AssemblyPorts) {
    this.claim = claim;
    this.coordinator = coordinator;
    this.#ports = ports;
    this.#opening = claim.opening;
  }

  get run(): string {
    return this.claim.run;
  }

  /** Bytes of its header and the places of its extents. */
  get mapBytes(): number {
    return assemblyMapBytes(this.claim.headerBytes, this.claim.extentCount);
  }

  get isOver(): boolean {
    return this.#phase === 'declined' || this.#phase === 'ended';
  }

  /** Whether the output has ended since this opening. */
  hasEnded(opening: number): boolean {
    return this.#phase === 'ended' && this.#opening === opening;
  }

  isAt(place: FormerPlace): boolean {
    return this.claim.release === place.release && this.claim.file === place.file;
  }

  isFor({ id, release, file }: Assemble): boolean {
    const own = this.claim;
    return hex(own.id) === hex(id) && own.release === release && own.file === file;
  }

  begin(): void {
    this.#busy.add(this.#open());
  }

  /** The coordinator has opened the output again: it first hears what is durable. */
  adopt(opening: number): void {
    this.#opening = opening;
    if (this.#phase === 'opening') return;
    this.#busy.add(this.#commit().then(() => this.#sayState()));
  }

  take({ opening, takes }: AssemblyTake): void {
    if (opening !== this.#opening || this.#phase !== 'open') return;
    const written: number[] = [];
    const stored: number[] = [];
    const failed: number[] = [];
    for (const each of takes) {
      const extent = outputExtentIndex(each.extent, this.claim.extentCount);
      if (extent === undefined) continue;
      const wanted = { ...each, extent };
      if (this.#isHeld(wanted)) {
        written.push(extent);
        if (this.#assembler?.hasExtent(extent) === true) stored.push(extent);
      } else if (this.#failed.get(extent) === each.serial) failed.push(each.serial);
      else this.#begin(wanted);
    }
    if (written.length + failed.length > 0) this.#sayTaken({ written, stored, failed });
  }

  /** Forgets the extent if it has been made again with other bytes. */
  #isHeld({ extent, digest }: WantedExtent): boolean {
    const held = this.#assembler?.heldDigest(extent);
    const isIt = held !== undefined && hex(held) === hex(digest);
    if (!isIt) this.#assembler?.forget([extent]);
    return isIt;
  }

  disown({ opening, extents }: AssemblyDisown): void {
    if (opening === this.#opening && this.#phase === 'open') this.#busy.add(this.#disown(extents));
  }

  async #disown(extents: readonly number[]): Promise<void> {
    await this.#commit();
    const stored = this.#assembler?.storedExtents() ?? [];
    const disowned = stored.filter((extent) => extents.includes(extent));
    this.#assembler?.forget(disowned);
    await this.#assembler?.disown(disowned);
  }

  seal(opening: number): void {
    if (opening !== this.#opening || this.#phase === 'opening') return;
    if (this.#phase === 'open') this.#busy.add(this.#seal());
    else this.#sayState();
  }

  /**
   * Ends the output and makes everything written durable, or deletes it with `erase`. A second call
   * resolves when that is done.
   * @param isSaid whether the coordinator hears of it
   */
  async end(erase: boolean, isSaid: boolean): Promise<void> {
    this.#ending ??= this.#end(erase);
    await this.#ending;
    const { release, file } = this.claim;
    if (erase) {
      this.#erasing ??= this.#ports.folders.remove(release, file);
      await this.#erasing;
    }
    if (isSaid) this.#sayState();
  }

  async #end(erase: boolean): Promise<void> {
    this.#phase = 'ended';
    this.#stop.abort(new Error('the assembly has ended'));
    await this.#busy.ended();
    try {
      if (!erase) await this.#assembler?.commit();
    } finally {
      await this.#close();
    }
  }

  async #open(): Promise<void> {
    const { sha256, folders } = this.#ports;
    const claim = this.claim;
    const { release, file, fileBytes, run } = claim;
    const output = readAssemblyMap(claim, await this.#pullMap(), sha256);
    this.#output = output;
    const former = await this.#findFormer(output);
    await folders.demandRoom({ release, file, bytes: fileBytes, run });
    const folder = await folders.open(release);
    this.#closeFolder = folder.close;
    if (former !== undefined) {
      const ports = { ...this.#ports, drain: this.#stop.signal };
      await moveHeld(output, former, folder.directory, ports);
    }
    this.#assembler = await Assembler.open(output, false, { directory: folder.directory, sha256 });
    if (this.#phase !== 'opening') return;
    this.#phase = 'open';
    this.#sayState();
  }

  /** @throws Error if the coordinator wants the output only where it has begun, and it has not begun here */
  async #findFormer(output: MappedOutput): Promise<FormerPlace | undefined> {
    const { formers = [], whereBegun, release, file } = this.claim;
    const { folders } = this.#ports;
    const former = await findHeld(output, formers, this.#ports);
    if (former !== undefined) {
      await folders.giveRoom(former, { release, file });
    } else if (whereBegun && !(await folders.has({ release, file }))) {
      throw new Error('it has no part of the output');
    }
    return former;
  }

  #pullMap(): Promise<Uint8Array> {
    const { run, map: digest } = this.claim;
    const blob = { kind: 'assembly-map', run, digest, bytes: this.mapBytes } as const;
    return pullNamed(this.#ports, [this.coordinator], blob, this.#stop.signal);
  }

  #begin(taken: WantedExtent): void {
    const { extent, serial } = taken;
    const isKnown = this.#taking.has(extent);
    if (!isKnown && this.#taking.size >= TAKING_MAX) return;
    this.#failed.delete(extent);
    // A repeated request gets its answer when the running pull ends.
    this.#taking.set(extent, serial);
    if (!isKnown) this.#busy.add(this.#fetch(taken));
  }

  async #fetch(taken: WantedExtent): Promise<void> {
    const { extent } = taken;
    const { memory } = this.#ports;
    const place = this.#output?.extents[extent];
    if (place === undefined) return;
    const giveBack = await memory.take(place.bytes);
    let isWritten = false;
    try {
      const into = new Uint8Array(place.bytes);
      if (await this.#pull(taken, place.unit, into)) {
        await this.#assembler?.write(extent, into, taken.digest);
        isWritten = true;
      }
    } finally {
      giveBack();
    }
    const serial = this.#taking.get(extent) ?? taken.serial;
    this.#taking.delete(extent);
    if (this.#stop.signal.aborted) return;
    if (isWritten) this.#sayTaken({ written: [extent] });
    else {
      this.#failed.set(extent, serial);
      this.#sayTaken({ failed: [serial] });
    }
    await this.#commitWhereDue();
  }

  /** False if the maker cannot be reached, or its bytes do not match the digest. */
  async #pull({ from, digest }: TakenExtent, unit: string, into: Uint8Array): Promise<boolean> {
    const { network, kernels, own, clock } = this.#ports;
    const { signal } = this.#stop;
    const { run } = this.claim;
    if (from === network.self) {
      const made = own(run, unit, into.length);
      if (made === undefined) return false;
      into.set(made);
      return hex(await kernels.sha256(into)) === hex(digest);
    }
    const blob = { kind: 'extent', run, unit, bytes: into.length } as const;
    const pull = async (): Promise<void> => {
      // It takes a moment to connect to a maker whose addresses have just arrived.
      if (!network.peers().some(({ peer }) => peer === from)) throw new Error('it is offline');
      await network.pull([from], blob, into, { signal });
      if (hex(await kernels.sha256(into)) !== hex(digest))
        throw new Error('its bytes do not match their digest');
    };
    return await tryAgain(pull, clock, signal, PULL_TRIES).then(
      () => true,
      () => false,
    );
  }

  /** Commits when enough has been written, or when nothing arrives any more. */
  async #commitWhereDue(): Promise<void> {
    this.#cancelCommit();
    while (!this.#isCommitting && (this.#assembler?.bytesPending ?? 0) >= COMMIT_BYTES) {
      this.#isCommitting = true;
      try {
        await this.#commit();
      } finally {
        this.#isCommitting = false;
      }
    }
    if (this.#stop.signal.aborted || this.#assembler?.bytesPending === 0) return;
    this.#cancelCommit = this.#ports.clock.after(COMMIT_IDLE_MS, () => {
      if (!this.#stop.signal.aborted) this.#busy.add(this.#commit());
    });
  }

  async #commit(): Promise<void> {
    const stored = (await this.#assembler?.commit()) ?? [];
    if (stored.length > 0) this.#sayTaken({ stored });
  }

  async #seal(): Promise<void> {
    const assembler = this.#assembler;
    if (assembler === undefined) return;
    this.#phase = 'verifying';
    this.#verifiedBytes = 0;
    await this.#commit();
    const isWhole = assembler.storedExtents().length === this.claim.extentCount;
    const lost = isWhole
      ? await assembler.verify(this.#noteVerified, this.#stop.signal)
      : undefined;
    if (this.#stop.signal.aborted) return;
    if (lost?.length === 0) {
      this.#digest = fromHex(await assembler.seal());
      this.#phase = 'sealed';
      this.#sayState();
      return;
    }
    this.#phase = 'open';
    this.#sayState('lost');
  }

  readonly #noteVerified = (bytes: number): void => {
    this.#verifiedBytes += bytes;
    const nowMs = this.#ports.clock.now();
    if (nowMs - this.#verifiedSaidMs < VERIFIED_SAY_MS) return;
    this.#verifiedSaidMs = nowMs;
    this.#sayState();
  };

  /** Tells the coordinator that the output cannot begin or continue. */
  decline(error: unknown): void {
    if (this.isOver) return;
    this.#declined = reasonOf(error);
    this.#phase = 'declined';
    this.#stop.abort(error);
    this.#sayState();
    this.#close().catch(() => undefined);
  }

  async #close(): Promise<void> {
    const closeFolder = this.#closeFolder;
    this.#closeFolder = undefined;
    await this.#assembler?.close();
    this.#assembler = undefined;
    this.#output = undefined;
    await closeFolder?.();
  }

  #sayTaken(taken: Partial<Pick<AssemblyTaken, 'written' | 'stored' | 'failed'>>): void {
    const { run, output } = this.claim;
    for (const [kind, numbers] of Object.entries(taken)) {
      for (let at = 0; at < numbers.length; at += TAKEN_MAX) {
        this.#ports.network.send(this.coordinator, {
          ...{ kind: 'assembly-taken', run, output, opening: this.#opening },
          ...{ written: [], stored: [], failed: [] },
          [kind]: numbers.slice(at, at + TAKEN_MAX),
        });
      }
    }
  }

  #sayState(phase: AssemblyPhase | 'opening' = this.#phase): void {
    if (phase === 'opening') return;
    const { run, output, extentCount, release, file } = this.claim;
    const isOpen = phase === 'open' || phase === 'lost';
    this.#ports.network.send(this.coordinator, {
      ...{ kind: 'assembly-state', run, output, opening: this.#opening, phase },
      stored: isOpen
        ? extentBits(this.#assembler?.storedExtents() ?? [], extentCount)
        : new Uint8Array(0),
      verifiedBytes: this.#verifiedBytes,
      ...(phase === 'sealed' && this.#digest !== undefined
        ? { digest: this.#digest, path: this.#ports.folders.path(release, file) }
        : {}),
      ...(this.#declined === undefined ? {} : { declined: this.#declined }),
    });
  }
}
