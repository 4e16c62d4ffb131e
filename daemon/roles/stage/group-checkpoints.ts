/**
 * Checkpoints a group's progress through this machine's layers, so that it can resume after an interruption.
 *
 *   between two layers, every half minute ──▶ the store ──▶ the next lease for the same chunks starts there
 *
 * The sums of the layers before are stored already (stage-runner.ts).
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { DIGEST_BYTES, type RunId } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import type { FragmentStore } from '../../ports/index.ts';
import { checksum } from '../../util/checksum.ts';
import { gather, type StageIo, scatter } from './stage-io.ts';
import type { StageResult, StageRunner, StageTask } from './stage-runner.ts';

export interface BegunPorts {
  readonly store: FragmentStore;
  readonly sha256: Sha256;
}

export interface GroupTask extends StageTask {
  readonly group: number;
  /** The end of a window, where the activations are stored anyway. */
  readonly storedAt?: number | undefined;
}

interface Reached {
  readonly boundary: number;
  /** The activations of each chunk at that point. */
  readonly states: Map<number, Uint8Array<ArrayBuffer>>;
}

// A machine has two leases at a time, and the activations of two more may wait for the next machine.
const GROUPS_MAX = 4;
const BOUNDARY_BYTES = 4;
const HEAD_BYTES = BOUNDARY_BYTES + DIGEST_BYTES;

export class BegunGroups {
  readonly #run: RunId;
  readonly #model: MeasuredModel;
  readonly #ports: BegunPorts;

  constructor(run: RunId, model: MeasuredModel, ports: BegunPorts) {
    this.#run = run;
    this.#model = model;
    this.#ports = ports;
  }

  /** Runs a lease, resuming from the checkpoint of an interrupted lease for the same chunks if there is one. */
  async run(
    runner: StageRunner,
    task: GroupTask,
    io: Omit<StageIo, 'reached'>,
    signal: AbortSignal,
  ): Promise<StageResult> {
    const reached: StageIo['reached'] = async (boundary, states) => {
      if (boundary !== task.storedAt) await this.#keep(task, boundary, states);
    };
    const begun = await this.#find(task);
    if (begun === undefined) return await runner.run(task, { ...io, reached }, signal);
    const { boundary, states } = begun;
    if (boundary === task.to) {
      for (const [chunk, { buffer }] of states) {
        await io.keepState(boundary, chunk, [new Float32Array(buffer)]);
      }
      return { bad: [], computeMs: 0 };
    }
    const readState: StageIo['readState'] = async (_, chunk, into) => {
      scatter(states.get(chunk) ?? new Uint8Array(0), into);
      states.delete(chunk);
    };
    const rest = { ...task, from: boundary };
    const { bad } = await runner.run(rest, { ...io, readState, reached }, signal);
    // How long the whole lease takes is unknown.
    return { bad, computeMs: 0 };
  }

  /** Deletes all: the sums of every group are stored. */
  async drop(): Promise<void> {
    const { store } = this.#ports;
    for (let slot = 0; slot < GROUPS_MAX; slot++) await store.remove(this.#run, this.#key(slot));
  }

  async #keep(
    { group, chunks }: GroupTask,
    boundary: number,
    states: Parameters<StageIo['reached']>[1],
  ): Promise<void> {
    const { store } = this.#ports;
    const parts = states.map(gather);
    const head = new Uint8Array(HEAD_BYTES);
    new DataView(head.buffer).setUint32(0, boundary, true);
    head.set(this.#digest(chunks, boundary, parts), BOUNDARY_BYTES);
    // If the disk is full, an interruption just costs more.
    await store.put(this.#run, this.#key(group), head, ...parts).catch(() => undefined);
  }

  async #find({ group, from, to, chunks, collect }: GroupTask): Promise<Reached | undefined> {
    const { store } = this.#ports;
    const read = async (
      offset: number,
      bytes: number,
    ): Promise<Uint8Array<ArrayBuffer> | undefined> => {
      const into = new Uint8Array(bytes);
      const isThere = await store.readPart(this.#run, this.#key(group), offset, into);
      return isThere ? into : undefined;
    };
    const head = await read(0, HEAD_BYTES);
    if (head === undefined) return undefined;
    const boundary = new DataView(head.buffer).getUint32(0, true);
    const isInside = boundary > from && boundary <= to;
    if (!isInside || [...collect].some((layer) => layer < boundary)) return undefined;
    const { boundaries, positions } = this.#model;
    const bytes = stateBytes(boundaries[boundary] ?? [], positions);
    const states: Reached['states'] = new Map();
    for (const chunk of chunks) {
      const state = await read(HEAD_BYTES + states.size * bytes, bytes);
      if (state === undefined) return undefined;
      states.set(chunk, state);
    }
    const digest = this.#digest(chunks, boundary, [...states.values()]);
    // Ignore a checkpoint for other chunks, or one torn by a power cut.
    return digest.toHex() === head.subarray(BOUNDARY_BYTES).toHex()
      ? { boundary, states }
      : undefined;
  }

  #digest(chunks: readonly number[], boundary: number, states: readonly Uint8Array[]): Uint8Array {
    const name = new TextEncoder().encode(`${boundary}: ${chunks.join()}`);
    return this.#ports.sha256(joinBytes([...states.map(checksum), name]));
  }

  #key(group: number): string {
    return this.#ports.sha256(new TextEncoder().encode(`begun/${group % GROUPS_MAX}`)).toHex();
  }
}
