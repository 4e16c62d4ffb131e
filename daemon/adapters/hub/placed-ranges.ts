/** Locates and reads the downloaded ranges of files that are not complete. */

import { open } from 'node:fs/promises';
import { FaultError } from '../../../proto/fault.ts';
import { fill } from '../disk/file-access.ts';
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

export class PlacedRanges {
  readonly #byFile = new Map<string, (HubRange & { readonly place: Place })[]>();
  readonly #reading = new Set<Promise<void>>();

  /** @param place where the range's first byte is stored */
  add({ file, offset, bytes }: FileRange, place: Place): void {
    const ranges = this.#byFile.get(file) ?? [];
    ranges.push({ offset, bytes, place });
    this.#byFile.set(file, ranges);
  }

  locate({ file, offset, bytes }: FileRange): Place | undefined {
    const around = this.#byFile
      .get(file)
      ?.findLast((each) => each.offset <= offset && offset + bytes <= each.offset + each.bytes);
    if (around === undefined) return undefined;
    const { path, offset: start } = around.place;
    return { path: system.toPortablePath(path), offset: start + offset - around.offset };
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
    const reading = readAt(file, place, into, signal);
    this.#reading.add(reading);
    await reading.finally(() => this.#reading.delete(reading));
    return true;
  }

  /** Forgets the ranges that start within this one. Resolves when their file can be renamed or deleted. */
  async remove({ file, offset, bytes }: FileRange): Promise<void> {
    const isOutside = (each: HubRange) => each.offset < offset || each.offset >= offset + bytes;
    this.#byFile.set(file, this.#byFile.get(file)?.filter(isOutside) ?? []);
    await Promise.allSettled(this.#reading);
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
