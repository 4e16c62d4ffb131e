/** Stores the intermediate results of a run in several windows, each with a checksum: they cannot cheaply be made again. */

import { FaultError } from '../../../proto/fault.ts';
import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { type Field, runId, type Sha256 } from '../../core/ids/unit-id.ts';
import type { DurableFiles, DurableFolders, Kernels } from '../../ports/index.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { checkedBody, isIntact } from '../shared/checksummed.ts';

export interface CheckedPorts {
  readonly measurements: DurableFolders;
  readonly kernels: Pick<Kernels, 'checksum'>;
  readonly sha256: Sha256;
}

// Node has four threads for files.
export const REMOVALS_AT_A_TIME = 4;

export class CheckedFiles {
  readonly #id: string;
  readonly #files: DurableFiles;
  readonly #ports: CheckedPorts;
  readonly #names: Set<string>;
  /** Two machines may deliver the same chunk. */
  readonly #writing = new KeyedMutex();

  private constructor(
    id: string,
    files: DurableFiles,
    names: readonly string[],
    ports: CheckedPorts,
  ) {
    this.#id = id;
    this.#files = files;
    this.#names = new Set(names);
    this.#ports = ports;
  }

  /** @param folder all that its contents depend on */
  static async open(folder: readonly Field[], ports: CheckedPorts): Promise<CheckedFiles> {
    const id = runId(ports.sha256, ['stream', ...folder]);
    const files = await ports.measurements.open(id);
    return new CheckedFiles(id, files, await files.list(), ports);
  }

  has(key: string): boolean {
    return this.#names.has(this.#nameOf(key));
  }

  /**
   * @param into receives the body, which saves a copy
   * @throws FaultError if the file is missing or damaged; then the folder is emptied, so that its work is redone
   */
  async read(key: string, into?: Uint8Array): Promise<Uint8Array> {
    const body = await this.#readBody(key, into).catch(() => undefined);
    if (body !== undefined) return body;
    await this.drop();
    const why = 'stored results of earlier layers are missing or damaged';
    throw new FaultError(systemFaults.gone, { why });
  }

  async #readBody(key: string, into: Uint8Array | undefined): Promise<Uint8Array | undefined> {
    const { measurements, kernels } = this.#ports;
    if (into === undefined) return checkedBody(await this.#files.read(this.#nameOf(key)), kernels);
    const head = new Uint8Array(DIGEST_BYTES);
    await measurements.readInto(this.#id, this.#nameOf(key), head, into);
    return (await isIntact(head, into, kernels)) ? into : undefined;
  }

  async write(key: string, body: Uint8Array): Promise<void> {
    const name = this.#nameOf(key);
    const head = await this.#ports.kernels.checksum(body);
    await this.#writing.take(name, () => this.#files.write(name, head, body));
    this.#names.add(name);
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
    const others = [...this.#names].filter((each) => !kept.has(each));
    await mapConcurrently(others, REMOVALS_AT_A_TIME, async (name) => {
      await this.#files.remove(name);
      this.#names.delete(name);
    });
  }

  async drop(): Promise<void> {
    this.#names.clear();
    await this.#files.drop();
  }

  #nameOf(key: string): string {
    return runId(this.#ports.sha256, [key]);
  }
}
