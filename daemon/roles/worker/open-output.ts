/**
 * Writes one output on this machine for a coordinator.
 *
 *   map, pulled and checked ──▶ Assembler ◀── extents, pulled from their workers ──▶ durable ──▶ sealed
 *
 * It is open as long as the call `assemble` lasts. The file stays on the disk. Read next: outputs/assembler.ts.
 */

import type {
  Assemble,
  Confirm,
  ExtentBlob,
  Invalidate,
  Seal,
  Verified,
  Write,
} from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  assemblyMapBytes,
  type MappedOutput,
  readAssemblyMap,
} from '../../core/plan/assembly-map.ts';
import { type OutputExtentIndex, outputExtentIndex } from '../../core/plan/extent-list.ts';
import type { Clock, Kernels, Links, Work } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import type { Semaphore } from '../../util/semaphore.ts';
import { TaskGroup } from '../../util/task-group.ts';
import { Assembler, COMMIT_BYTES } from '../outputs/assembler.ts';
import { extentBits, setBits } from '../outputs/extent-bits.ts';
import { every } from '../shared/interval.ts';
import { pullChecked, retry } from '../shared/retry.ts';
import { findHeld, moveHeld } from './previous-outputs.ts';
import type { ReleaseFolders } from './release-folders.ts';

export interface OutputPorts {
  readonly network: Links;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly folders: ReleaseFolders;
  /** An extent that this machine has made itself, as long as it is in memory. */
  readonly own: (blob: ExtentBlob) => Uint8Array | undefined;
  /** Memory for extents between their worker and the disk. */
  readonly memory: Semaphore;
}

// Extents arrive one by one; a sync for each would take longer than making them.
const COMMIT_IDLE_MS = 200;
const PROGRESS_MS = 1000;
// The coordinator can pass the extent on instead.
const PULL_TRIES = { attempts: 3, pauseMs: 1000 };

export class OpenOutput {
  readonly work: Work<Assemble>;
  readonly mapBytes: number;
  /** Closes the output before its call is released. */
  readonly stop = new AbortController();
  readonly #signal: AbortSignal;
  readonly #ports: OutputPorts;
  readonly #busy = new TaskGroup((error) => this.stop.abort(error));
  readonly #turns = new KeyedMutex();
  readonly #opened: Deferred<Assembler>;
  /** Resolves when the latest call has been sent what is on the disk; nothing is answered before. */
  #listed: Promise<Assembler>;
  #output: MappedOutput | undefined;
  #cancelCommit: (() => void) | undefined;
  /** It continues when a link ends. */
  #sealing: Promise<Verified> | undefined;
  #verifiedBytes = 0;

  constructor(work: Work<Assemble>, ports: OutputPorts) {
    this.work = work;
    this.mapBytes = assemblyMapBytes(work.request.headerBytes, work.request.extentCount);
    this.#ports = ports;
    this.#signal = AbortSignal.any([work.signal, this.stop.signal]);
    this.#opened = new Deferred(this.#signal);
    this.#listed = this.#list();
    work.onCall = () => {
      this.#listed = this.#list();
    };
  }

  /** Rejects with the reason for closing, when all that was written is durable. */
  async run(): Promise<void> {
    const { sha256, folders } = this.#ports;
    const { caller, request } = this.work;
    const {
      run,
      output: place,
      map: digest,
      formers: previousPlaces,
      whereBegun,
      fileBytes,
    } = request;
    const blob = { kind: 'assembly-map', run, digest, bytes: this.mapBytes } as const;
    const map = await pullChecked(this.#ports, [caller], blob, digest, this.#signal);
    const output = readAssemblyMap(request, map, sha256);
    const download = request.download === undefined ? undefined : { id: request.download };
    const previous = await findHeld(output, previousPlaces, this.#ports);
    if (previous !== undefined) await folders.giveSpace(previous, place);
    else if (whereBegun && !(await folders.has(place)))
      throw new Error('it has no part of the output');
    await folders.requireSpace({ ...place, bytes: fileBytes, run });
    const { directory, close } = await folders.open(place.release);
    try {
      if (previous)
        await moveHeld(output, previous, directory, {
          ...this.#ports,
          download,
          drain: this.#signal,
        });
      const assembler = await Assembler.open(output, false, { directory, sha256, download });
      this.#output = output;
      this.#opened.resolve(assembler);
      await new Deferred(this.#signal).promise.catch(() => this.#busy.ended());
      this.#cancelCommit?.();
      await assembler.commit().finally(() => assembler.close());
      throw this.#signal.reason;
    } finally {
      await close();
    }
  }

  async write({ request, signal, answer }: Work<Write>): Promise<void> {
    const until = AbortSignal.any([signal, this.#signal]);
    const isWritten = await this.#use((assembler) =>
      this.#turns.take(String(request.extent), () => this.#write(assembler, request, until)),
    );
    const released = answer({ kind: 'write', isWritten });
    // If the extent was durable already, no commit will name it.
    const extent = request.extent as OutputExtentIndex;
    if (isWritten && (await this.#listed).hasExtent(extent)) this.#report([extent]);
    await released;
  }

  async invalidate({ request, answer }: Work<Invalidate>): Promise<void> {
    await this.#use(async (assembler) => {
      await this.#commit(assembler);
      if (this.#sealing !== undefined) return;
      const wrong = setBits(request.extents, assembler.output.extents);
      assembler.forget(wrong);
      await assembler.invalidate(wrong);
    });
    await answer({ kind: 'done' });
  }

  async confirm({ answer }: Work<Confirm>): Promise<void> {
    await this.#use((assembler) => assembler.markVerified());
    await answer({ kind: 'done' });
  }

  async seal({ part, answer }: Work<Seal>): Promise<void> {
    const report = (): void => part({ kind: 'seal', bytes: this.#verifiedBytes });
    this.#sealing ??= this.#use((assembler) => this.#seal(assembler));
    await answer(await this.#sealing.finally(every(this.#ports.clock, PROGRESS_MS, report)));
  }

  /** The file stays open until `work` has ended, and is closed if it fails. */
  #use<Result>(
    work: (assembler: Assembler) => Promise<Result>,
    after = this.#listed,
  ): Promise<Result> {
    const done = after.then((assembler) => {
      this.#signal.throwIfAborted();
      return work(assembler);
    });
    this.#busy.add(done);
    return done;
  }

  #list(): Promise<Assembler> {
    return this.#use(async (assembler) => {
      await assembler.commit();
      this.#report(assembler.storedExtents(), true, assembler.isUnverified);
      return assembler;
    }, this.#opened.promise);
  }

  #report(extents: readonly OutputExtentIndex[], isAll = false, isUnverified = false): void {
    const stored = extentBits(extents, this.work.request.extentCount);
    if (isAll || extents.length > 0)
      this.work.part({ kind: 'assemble', stored, isAll, isUnverified });
  }

  async #commit(assembler: Assembler): Promise<void> {
    this.#report(await assembler.commit());
  }

  async #write(assembler: Assembler, write: Write, signal: AbortSignal): Promise<boolean> {
    const { memory, clock } = this.#ports;
    const { run, extentCount, download } = this.work.request;
    const extent = outputExtentIndex(write.extent, extentCount);
    const place = extent === undefined ? undefined : this.#output?.extents[extent];
    if (extent === undefined || place === undefined) return false;
    if (write.isUnverified && download === undefined) throw new Error('it names no download');
    if ((assembler.heldDigest(extent) ?? new Uint8Array()).toHex() === write.digest.toHex())
      return true;
    if (this.#sealing !== undefined) throw new Error('the output is sealed with different bytes');
    assembler.forget([extent]);
    const giveBack = await memory.take(place.bytes);
    try {
      const blob = { kind: 'extent', run, unit: place.unit, bytes: place.bytes } as const;
      const content = await this.#pull(write, blob, signal).catch(() => undefined);
      if (content === undefined) return false;
      await assembler.write(extent, content, write.digest, { isUnverified: write.isUnverified });
    } finally {
      giveBack();
    }
    this.#cancelCommit?.();
    const idleMs = assembler.bytesPending >= COMMIT_BYTES ? 0 : COMMIT_IDLE_MS;
    this.#cancelCommit = clock.after(idleMs, () => void this.#use(() => this.#commit(assembler)));
    return true;
  }

  async #pull({ from, digest }: Write, blob: ExtentBlob, signal: AbortSignal): Promise<Uint8Array> {
    const { network, kernels, own, clock } = this.#ports;
    const into = new Uint8Array(blob.bytes);
    const pull = async (): Promise<void> => {
      if (from === network.self) into.set(own(blob) ?? []);
      // It takes a moment to connect to a worker whose addresses have just arrived.
      else if (!network.peers().some(({ peer }) => peer === from)) throw new Error('it is offline');
      else await network.pull([from], blob, into, { signal });
      if ((await kernels.sha256(into)).toHex() !== digest.toHex())
        throw new Error('it sent different bytes');
    };
    await retry(pull, clock, signal, PULL_TRIES);
    return into;
  }

  async #seal(assembler: Assembler): Promise<Verified> {
    const { extentCount, output, fileBytes } = this.work.request;
    const isWhole = (): boolean => assembler.storedExtents().length === extentCount;
    const count = (bytes: number): void => {
      this.#verifiedBytes += bytes;
    };
    this.#verifiedBytes = 0;
    await assembler.markVerified();
    await this.#commit(assembler);
    if (isWhole() && (await assembler.verify(count, this.#signal)).length === 0) {
      const path = this.#ports.folders.path(output.release, output.file);
      return {
        kind: 'seal',
        bytes: fileBytes,
        digest: Uint8Array.fromHex(await assembler.seal()),
        path,
      };
    }
    this.#sealing = undefined;
    return { kind: 'seal', bytes: 0, stored: extentBits(assembler.storedExtents(), extentCount) };
  }
}
