/**
 * Keeps the results of unverified weights away from other runs, also after a crash.
 *
 *   hold ──▶ each folder and output is marked with the download's id before it is written ──▶ release removes the marks
 *
 * An output's mark is in its journal (core/plan/extent-journal.ts), so it follows the blocks to any other name or machine.
 * A run that opens a marked result deletes it, unless it continues that download, and so will verify it. Nothing has
 * to be cleaned up after a wrong download: its id is never used again.
 */

import { digestFields, type Sha256 } from '../../core/ids/unit-id.ts';
import type { DurableFiles, DurableFolders } from '../../ports/index.ts';
import type { Download, OutputAssembler } from '../outputs/output-assembler.ts';

interface QuarantinePorts {
  readonly measurements: DurableFolders;
  readonly sha256: Sha256;
}

// The files of a measurement are named by digests, and a folder deletes files with other names.
const FOLDER_MARK = 'fe'.repeat(32);

export class Quarantine {
  /** The run must store all its intermediate results through these folders. */
  readonly measurements: DurableFolders;
  readonly #ports: QuarantinePorts;
  readonly #findDownload: (() => Promise<string>) | undefined;
  /** The folders whose marks exist or are being written, by their ids. */
  readonly #marked = new Map<string, Promise<DurableFiles>>();
  /** The lists are live: an output that moves to another machine gets a new assembler. */
  readonly #outputs: (readonly OutputAssembler[])[] = [];
  #hasUnverifiedOutputs = false;
  #heldId: string | undefined;

  /** @param findDownload returns the id of the download that this run uses before it is verified, if it has one */
  constructor(ports: QuarantinePorts, findDownload?: () => Promise<string>) {
    this.#ports = ports;
    this.#findDownload = findDownload;
    this.measurements = { ...ports.measurements, open: (id) => this.#openFolder(id) };
  }

  /** The id of the download, while the run uses unverified weights. */
  get heldId(): string | undefined {
    return this.#heldId;
  }

  /** Whether anything that the run has made or opened still depends on unverified weights. */
  get isPending(): boolean {
    return this.#heldId !== undefined || this.#marked.size > 0 || this.#hasUnverifiedOutputs;
  }

  /** Call it before unverified weights are used. */
  async hold(): Promise<void> {
    this.#heldId = await this.#findDownload?.();
  }

  /** Call it when all weights that were used have matched. */
  async release(): Promise<void> {
    this.#heldId = undefined;
    this.#hasUnverifiedOutputs = false;
    for (const assembler of this.#outputs.flat()) await assembler.markVerified?.();
    for (const [key, marking] of this.#marked) {
      const files = await marking;
      await files.remove(FOLDER_MARK);
      this.#marked.delete(key);
    }
  }

  /** Outputs that are opened without it lose their unverified blocks. Undefined if this run continues no download. */
  async findDownload(): Promise<Download | undefined> {
    const id = await this.#findDownload?.();
    if (id === undefined) return undefined;
    return { id: digestFields(this.#ports.sha256, [id]).toHex(), isHeld: () => this.isPending };
  }

  /** Call it for outputs that have just been opened, so that `release` marks them as verified. */
  followOutputs(assemblers: readonly OutputAssembler[]): void {
    this.#outputs.push(assemblers);
    this.#hasUnverifiedOutputs ||= assemblers.some(({ isUnverified }) => isUnverified);
  }

  async #openFolder(id: string): Promise<DurableFiles> {
    const files = await this.#ports.measurements.open(id);
    const list = async () => (await files.list()).filter((name) => name !== FOLDER_MARK);
    const removeResults = async (): Promise<void> => {
      for (const name of await list()) await files.remove(name);
    };
    await this.#admit(id, files, removeResults);
    return {
      ...files,
      list,
      write: async (...file) => {
        await this.#write(id, files);
        await files.write(...file);
      },
      drop: async () => {
        // A crash must not leave results without their mark.
        if (this.#marked.has(id)) await removeResults();
        await files.drop();
        this.#marked.delete(id);
      },
    };
  }

  async #admit(key: string, files: DurableFiles, discard: () => Promise<void>): Promise<void> {
    const found = this.#marked.has(key) ? undefined : await files.read(FOLDER_MARK);
    if (found === undefined) return;
    if (new TextDecoder().decode(found) === (await this.#findDownload?.())) {
      this.#marked.set(key, Promise.resolve(files));
    } else {
      await discard();
      await files.remove(FOLDER_MARK);
    }
  }

  async #write(key: string, files: DurableFiles): Promise<void> {
    if (this.#heldId === undefined) return;
    const id = new TextEncoder().encode(this.#heldId);
    const marking = this.#marked.getOrInsertComputed(key, () =>
      files.write(FOLDER_MARK, id).then(() => files),
    );
    await marking;
  }
}

/** Guards the folders of a command that continues no download. */
export function withoutUnverified<Ports extends QuarantinePorts>(ports: Ports): Ports {
  return { ...ports, measurements: new Quarantine(ports).measurements };
}
