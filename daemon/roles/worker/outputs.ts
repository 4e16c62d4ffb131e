/**
 * Implements the methods by which this machine writes outputs for other machines' runs.
 *
 *   assemble ──▶ OpenOutput ◀── write, invalidate, confirm, seal      close ──▶ durable, or deleted      sealed bytes ──▶ pulls
 */

import type { Assemble, Close, OutputPlace, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { HeldOutputs, Methods, OfferedDisk, Work } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { every } from '../shared/interval.ts';
import { OpenOutput, type OutputPorts } from './open-output.ts';
import { ReleaseFolders } from './release-folders.ts';
import { SealedOutputs } from './sealed-outputs.ts';

export interface OutputsParts extends Omit<OutputPorts, 'folders' | 'memory'> {
  readonly outputs: HeldOutputs;
  readonly disk: OfferedDisk;
}

// Bytes of extents between their workers and the disk, for all outputs together.
const WRITE_BYTES_MAX = 96 * 1024 * 1024;
// The headers and the extent offsets of all open outputs; others go to another machine.
const MAP_BYTES_MAX = 512 * 1024 * 1024;
const READ_IDLE_MS = 60_000;

const keyOf = ({ release, file }: OutputPlace): string => `${release}/${file}`;

export class Outputs {
  readonly open = new Map<string, OpenOutput>();
  readonly #ports: OutputPorts;
  readonly #sealed: SealedOutputs;
  /** A file is opened or deleted only when it is closed. */
  readonly #turns = new KeyedMutex();

  readonly methods: Methods = {
    assemble: {
      most: 64,
      name: ({ output, id, arithmetic, download }) =>
        `${keyOf(output)} ${id.toHex()} ${arithmetic} ${download}`,
      run: (work) => this.#assemble(work),
    },
    write: { most: 8192, run: (work) => this.#of(work.caller, work.request).write(work) },
    invalidate: { most: 1024, run: (work) => this.#of(work.caller, work.request).invalidate(work) },
    confirm: { most: 1024, run: (work) => this.#of(work.caller, work.request).confirm(work) },
    seal: { most: 1024, run: (work) => this.#of(work.caller, work.request).seal(work) },
    close: { most: 1024, run: (work) => this.#close(work) },
  };

  constructor(parts: OutputsParts) {
    const folders = new ReleaseFolders(parts.outputs, parts.disk);
    this.#sealed = new SealedOutputs({ ...parts, folders });
    this.#ports = { ...parts, folders, memory: new Semaphore(WRITE_BYTES_MAX) };
  }

  /** Resolves when the outputs of earlier processes are counted, with the function that stops it. */
  async start(): Promise<() => Promise<void>> {
    const { network, clock, folders } = this.#ports;
    const stopClosing = every(clock, READ_IDLE_MS, () => void this.#sealed.closeIdle(READ_IDLE_MS));
    const stopServing = network.serve({
      read: async ({ role }, blob, offset, bytes) =>
        blob.kind === 'output' && role === 'coordinator'
          ? this.#sealed.read(blob, blob.offset + offset, bytes)
          : undefined,
    });
    await folders.begin();
    return () => {
      stopServing();
      stopClosing();
      return this.#sealed.closeIdle(0);
    };
  }

  #of(caller: PeerId, { output }: { output: OutputPlace }): OpenOutput {
    const open = this.open.get(keyOf(output));
    if (open?.work.caller !== caller) throw new Error('the output is not open');
    return open;
  }

  async #assemble(work: Work<Assemble>): Promise<void> {
    const { output, formers: previousPlaces } = work.request;
    // A run that was killed may have left the same output open.
    const closing = [...previousPlaces, output].map((place) => this.#end(work.caller, place));
    const [key, open] = [keyOf(output), new OpenOutput(work, this.#ports)];
    this.open.set(key, open);
    try {
      const bytes = [...this.open.values()].reduce((sum, { mapBytes }) => sum + mapBytes, 0);
      if (bytes > MAP_BYTES_MAX) throw new Error('it is already writing as many outputs as it can');
      await this.#turns.take(key, () => Promise.all(closing).then(() => open.run()));
    } finally {
      if (this.open.get(key) === open) this.open.delete(key);
    }
  }

  async #close({ caller, request: { output, erase }, answer }: Work<Close>): Promise<void> {
    await this.#end(caller, output, async () => {
      if (!erase) return;
      // A file that is deleted while it is open would keep its space.
      await this.#sealed.closeIdle(0);
      await this.#ports.folders.remove(output.release, output.file);
    });
    await answer({ kind: 'done' });
  }

  /** Closes the output if it is open, and does something before anybody opens it again. */
  #end(
    caller: PeerId,
    place: OutputPlace,
    then = async (): Promise<void> => undefined,
  ): Promise<void> {
    const open = this.open.get(keyOf(place));
    if (open && open.work.caller !== caller) throw new Error('another machine has the output open');
    open?.stop.abort(new Error('the output is closed'));
    return this.#turns.take(keyOf(place), then);
  }
}
