/** Locates and reads the downloaded ranges of files that are not complete, and notices if their bytes change on the disk. */

import { open } from 'node:fs/promises';
import { FaultError } from '../../../proto/fault.ts';
import { SourceTouched } from '../../../proto/source-changed.ts';
import type { PartialFiles } from '../../ports/index.ts';
import { fill } from '../disk/file-access.ts';
import { type FileWatch, watchFile } from '../disk/watch-file.ts';
import { system } from '../system/system.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubRange } from './hub-repository.ts';
import { stored } from './part-file.ts';

export interface FileRange extends HubRange {
  readonly file: string;
}

interface Place {
  readonly path: string;
  readonly offset: number;
}

interface Pin {
  readonly file: string;
  readonly look: FileWatch;
  readonly discard: () => Promise<void>;
}

export class PlacedRanges {
  readonly #pins = new Map<string, Pin>();
  readonly #byFile = new Map<string, (HubRange & { readonly place: Place })[]>();
  readonly #reading = new Set<Promise<void>>();

  /** @param place where the range's first byte is stored */
  add({ file, offset, bytes }: FileRange, place: Place): void {
    this.#byFile.getOrInsert(file, []).push({ offset, bytes, place });
  }

  /**
   * Call it when all bytes at a path are written, and before they are hashed. Until then the hash would find a change.
   * @param discard deletes them
   */
  async pin(file: string, path: string, discard: () => Promise<void>): Promise<void> {
    const look = watchFile(path);
    this.#pins.set(path, { file, look, discard });
    await look();
  }

  /** @throws FaultError QD-2514 if another program has written to the stored bytes of this file */
  async checkUnchanged(file: string): Promise<void> {
    for (const [path, pin] of this.#pins) if (pin.file === file) await this.#check(path);
  }

  async #check(path: string): Promise<void> {
    const pin = this.#pins.get(path);
    const state = await pin?.look();
    if (pin === undefined || state === 'unchanged' || this.#pins.get(path) !== pin) return;
    if (state === 'touched') throw new SourceTouched(pin.file);
    // Windows cannot delete a mapped file. The next run then finds the change by its digest.
    await pin.discard().catch(() => undefined);
    const why = 'it has changed on this disk since it was downloaded';
    throw new FaultError(hubFaults.digestMismatch, { file: pin.file, why });
  }

  locate({ file, offset, bytes }: FileRange): ReturnType<PartialFiles['locate']> {
    const around = this.#byFile
      .get(file)
      ?.findLast((each) => each.offset <= offset && offset + bytes <= each.offset + each.bytes);
    if (around === undefined) return undefined;
    const { path, offset: start } = around.place;
    return {
      path: system.toPortablePath(path),
      offset: start + offset - around.offset,
      checkUnchanged: () => this.#check(path),
    };
  }

  /** @returns false if no range has these bytes */
  async read(
    file: string,
    offset: number,
    into: Uint8Array,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const place = this.locate({ file, offset, bytes: into.length });
    if (place === undefined) return false;
    const reading = readAt(file, place, into, signal).finally(place.checkUnchanged);
    this.#reading.add(reading);
    await reading.finally(() => this.#reading.delete(reading));
    return true;
  }

  /** Forgets the ranges that start within this one. Resolves when their file can be renamed or deleted. */
  async remove({ file, offset, bytes }: FileRange): Promise<void> {
    const isOutside = (each: HubRange) => each.offset < offset || each.offset >= offset + bytes;
    const ranges = this.#byFile.get(file) ?? [];
    this.#byFile.set(file, ranges.filter(isOutside));
    await Promise.allSettled(this.#reading);
    for (const range of ranges) if (!isOutside(range)) this.#pins.delete(range.place.path);
  }
}

export function readAt(
  file: string,
  { path, offset }: Place,
  into: Uint8Array,
  signal?: AbortSignal,
): Promise<void> {
  return stored(file, async () => {
    const handle = await open(path, 'r');
    const bytes = await fill(handle, offset, into, signal).finally(() => handle.close());
    if (bytes < into.length)
      throw new FaultError(hubFaults.storeFailed, { file, why: 'it ends early' });
  });
}
