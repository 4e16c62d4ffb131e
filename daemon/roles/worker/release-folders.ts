/**
 * Manages the folders of outputs that this machine stores for others, and their disk space.
 *
 *   release ──▶ one open folder for all its outputs here      bytes ──▶ within the offered disk
 *
 * An output reserves its whole length from its first byte until it is deleted, so that it can always
 * be finished.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { OutputPlace } from '../../../proto/peer/peer-messages.ts';
import { RESERVE_BYTES } from '../../core/estimate/fit.ts';
import type { HeldOutputs, OfferedDisk, OutputDirectory } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { outputFaults } from '../shared/faults.ts';

interface OpenFolder {
  readonly directory: Promise<OutputDirectory>;
  count: number;
}

export class ReleaseFolders {
  readonly #outputs: HeldOutputs;
  readonly #disk: OfferedDisk;
  readonly #open = new Map<string, OpenFolder>();
  /** A folder cannot be opened until its last user has released the lock, nor while it is being deleted. */
  readonly #turns = new KeyedMutex();
  /** By release and file: the bytes that each output reserves. */
  #taken: Promise<Map<string, number>> | undefined;

  constructor(outputs: HeldOutputs, disk: OfferedDisk) {
    this.#outputs = outputs;
    this.#disk = disk;
  }

  path(release: string, file: string): string {
    return this.#outputs.path(release, file);
  }

  /** Outputs of earlier processes reserve their space first. */
  async begin(): Promise<void> {
    await this.#counted();
  }

  #counted(): Promise<Map<string, number>> {
    this.#taken ??= this.#readTaken();
    return this.#taken;
  }

  async #readTaken(): Promise<Map<string, number>> {
    const taken = new Map<string, number>();
    for (const { release, file, bytes } of await this.#outputs.list()) {
      const key = `${release}/${file}`;
      taken.set(key, (taken.get(key) ?? 0) + bytes);
      this.#disk.reserve(bytes);
    }
    return taken;
  }

  /**
   * Reserves space for a file.
   * @param wanted `run`: this run's own unfinished files are not deleted for it
   * @throws FaultError if the offer or the disk has too little space
   */
  async requireSpace(wanted: {
    readonly release: string;
    readonly file: string;
    readonly bytes: number;
    readonly run: string;
  }): Promise<void> {
    const { release, file, bytes, run } = wanted;
    const taken = await this.#counted();
    const key = `${release}/${file}`;
    const more = bytes - (taken.get(key) ?? 0);
    if (more <= 0) return;
    // Reserved at once, so that two outputs cannot both get the same space.
    taken.set(key, bytes);
    this.#disk.reserve(more);
    if (await this.#hasSpace(release, run, more)) return;
    this.#disk.reserve(-more);
    taken.set(key, bytes - more);
    throw new FaultError(outputFaults.notEnoughDisk, { file, why: `${bytes} bytes are needed` });
  }

  async #hasSpace(release: string, run: string, bytes: number): Promise<boolean> {
    if (!(await this.#disk.makeSpace(run, 0))) return false;
    const folder = await this.open(release);
    try {
      return bytes + RESERVE_BYTES <= (await folder.directory.freeBytes());
    } finally {
      await folder.close();
    }
  }

  /** The folder of a release, shared by everybody who has it open. */
  async open(release: string): Promise<{ directory: OutputDirectory; close: () => Promise<void> }> {
    const folder = this.#open.get(release) ?? {
      directory: this.#turns.take(release, () => this.#outputs.open(release)),
      count: 0,
    };
    folder.count++;
    this.#open.set(release, folder);
    const close = async (): Promise<void> => {
      if (--folder.count > 0) return;
      this.#open.delete(release);
      await this.#turns.take(release, async () => (await folder.directory).close());
    };
    try {
      return { directory: await folder.directory, close };
    } catch (error) {
      if (--folder.count === 0) this.#open.delete(release);
      throw error;
    }
  }

  /** Whether this machine has a part of the output. */
  async has({ release, file }: OutputPlace): Promise<boolean> {
    return (await this.#counted()).has(`${release}/${file}`);
  }

  /** Gives the space of one output to another, which takes over its blocks. */
  async giveSpace(from: OutputPlace, to: OutputPlace): Promise<void> {
    const taken = await this.#counted();
    const [own, others] = [from, to].map(({ release, file }) => `${release}/${file}`);
    const bytes = taken.get(own ?? '') ?? 0;
    taken.set(others ?? '', (taken.get(others ?? '') ?? 0) + bytes);
    taken.set(own ?? '', 0);
  }

  /** Deletes a closed output, and frees its space. */
  async remove(release: string, file: string): Promise<void> {
    await this.#turns.take(release, () => this.#outputs.remove(release, file));
    const taken = await this.#taken;
    const key = `${release}/${file}`;
    this.#disk.reserve(-(taken?.get(key) ?? 0));
    taken?.delete(key);
  }
}
