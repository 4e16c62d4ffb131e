/** Stores the intermediate results of a run in several windows, each with a checksum: they cannot cheaply be made again. */

import { FaultError } from '../../../proto/fault.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { type Field, runId, type Sha256 } from '../../core/ids/unit-id.ts';
import type { DurableFiles, DurableFolders, Kernels } from '../../ports/index.ts';
import { addChecksum, checkedBody } from '../shared/checksummed.ts';

export interface CheckedPorts {
  readonly measurements: DurableFolders;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly sha256: Sha256;
}

export class CheckedFiles {
  readonly #files: DurableFiles;
  readonly #ports: CheckedPorts;
  readonly #names: Set<string>;

  private constructor(files: DurableFiles, names: readonly string[], ports: CheckedPorts) {
    this.#files = files;
    this.#names = new Set(names);
    this.#ports = ports;
  }

  /** @param folder all that its contents depend on */
  static async open(folder: readonly Field[], ports: CheckedPorts): Promise<CheckedFiles> {
    const files = await ports.measurements.open(runId(ports.sha256, ['stream', ...folder]));
    return new CheckedFiles(files, await files.list(), ports);
  }

  has(key: string): boolean {
    return this.#names.has(this.#nameOf(key));
  }

  /** @throws FaultError if the file is missing or damaged; then the folder is emptied, so that its work is redone */
  async read(key: string): Promise<Uint8Array> {
    const file = await this.#files.read(this.#nameOf(key));
    const body = await checkedBody(file, (bytes) => this.#ports.kernels.sha256(bytes));
    if (body !== undefined) return body;
    await this.drop();
    const why = 'stored results of earlier layers are missing or damaged';
    throw new FaultError(systemFaults.gone, { why });
  }

  async write(key: string, body: Uint8Array): Promise<void> {
    await this.#files.write(this.#nameOf(key), addChecksum([body]));
    this.#names.add(this.#nameOf(key));
  }

  /** @param missing the value if there is no such file */
  async readJson<Value>(key: string, missing: Value): Promise<Value> {
    return this.has(key) ? JSON.parse(new TextDecoder().decode(await this.read(key))) : missing;
  }

  writeJson(key: string, value: unknown): Promise<void> {
    return this.write(key, new TextEncoder().encode(JSON.stringify(value)));
  }

  async remove(key: string): Promise<void> {
    await this.#files.remove(this.#nameOf(key));
    this.#names.delete(this.#nameOf(key));
  }

  /** Deletes all other files. */
  async keepOnly(keys: readonly string[]): Promise<void> {
    const kept = new Set(keys.map((key) => this.#nameOf(key)));
    for (const name of [...this.#names].filter((each) => !kept.has(each))) {
      await this.#files.remove(name);
      this.#names.delete(name);
    }
  }

  async drop(): Promise<void> {
    this.#names.clear();
    await this.#files.drop();
  }

  #nameOf(key: string): string {
    return runId(this.#ports.sha256, [key]);
  }
}
