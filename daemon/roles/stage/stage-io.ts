/**
 * Defines the input and output of a stage: its registers, and how those at a boundary are serialized.
 *
 *   registers of a boundary, (positions × width) each ──▶ one blob a chunk ──▶ registers
 *
 * binary32, little endian, register after register as the boundary lists them.
 */

import { numberBytes } from '../../core/importance/weights.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { ActivationRegister, Register } from '../../core/models/forward.ts';
import { borrowBuffer, returnBuffer } from '../../util/buffer-pool.ts';

/** Reads and stores the activations of a lease. Registers are those of the boundary, in its order. */
export interface StageIo {
  readState(
    boundary: number,
    chunk: number,
    into: readonly Float32Array[],
    signal: AbortSignal,
  ): Promise<void>;
  /** Reads the inputs that a layer takes from the tokens themselves. */
  readInputs(
    layer: number,
    chunk: number,
    into: readonly Float32Array[],
    signal: AbortSignal,
  ): Promise<void>;
  /** The registers are used again once this has resolved. */
  keepState(boundary: number, chunk: number, from: readonly Float32Array[]): Promise<void>;
  /**
   * Called periodically between two layers with the registers of each chunk, if all have passed the layers
   * before and their sums are stored: an interrupted lease can resume there.
   */
  reached(boundary: number, states: readonly (readonly Float32Array[])[]): Promise<void>;
  /** The lease may read its input at once, but computes only when this has resolved. */
  readonly turn?: Promise<unknown> | undefined;
  /** Called when at most the last layer is still arriving. */
  onLastWeights?(): void;
  /** Called with the number of chunks that have passed one more layer, unless it only replays them. */
  passed(chunks: number): void;
  /** Allocates a layer's sums in a mapped file, where they do not count against the offered memory. */
  pagedSums?: ((layer: number, bytes: number) => Promise<Uint8Array>) | undefined;
  /** Stores a layer's sums over all chunks of the lease. Their buffer is reused once this has resolved. */
  keepSums(layer: number, sums: Uint8Array): Promise<void>;
}

/** The layers [from, to) of a pass, which start and end at activations on the coordinator's disk. */
export interface PassWindow {
  readonly from: number;
  readonly to: number;
  /** Resolves when the window before it has stored a chunk's activations, and rejects if that window fails. */
  awaitInput(chunk: number): Promise<void>;
  /** The activations before `from`, unless that is the first layer. */
  readInput(chunk: number, into: Uint8Array): Promise<unknown>;
  /** The activations before `to`, unless that is the end. */
  writeOutput(chunk: number, state: Uint8Array): Promise<void>;
  hasOutput(chunk: number): boolean;
}

/** Copies a blob into its registers. */
export function scatter(blob: Uint8Array, into: readonly Float32Array[]): void {
  let at = 0;
  for (const numbers of into) {
    numberBytes(numbers).set(blob.subarray(at, at + numbers.byteLength));
    at += numbers.byteLength;
  }
}

/** Has `read` fill the blob of these registers; a single register is filled in place. */
export async function readInto(
  registers: readonly Float32Array[],
  read: (blob: Uint8Array) => Promise<unknown>,
): Promise<void> {
  const [only] = registers;
  if (registers.length === 1 && only !== undefined) return void (await read(numberBytes(only)));
  const blob = borrowBuffer(registers.reduce((sum, { byteLength }) => sum + byteLength, 0));
  await read(blob);
  scatter(blob, registers);
  returnBuffer(blob);
}

/** The registers as one blob; a single register is not copied. */
export function gather(from: readonly Float32Array[]): Uint8Array {
  const [only] = from;
  if (from.length === 1 && only !== undefined) return numberBytes(only);
  const blob = new Uint8Array(from.reduce((sum, { byteLength }) => sum + byteLength, 0));
  let at = 0;
  for (const numbers of from) {
    blob.set(numberBytes(numbers), at);
    at += numbers.byteLength;
  }
  return blob;
}

/** Each layer has its own numbers under the same name. */
export function inputName(layer: number, register: Register): Register {
  return `${layer}/${register}`;
}

/** The inputs of a layer under their names in a micro-batch. */
export function inputsOf({ layers }: MeasuredModel, index: number): ActivationRegister[] {
  const inputs = layers[index]?.inputs ?? [];
  return inputs.map(({ register, width }) => ({ register: inputName(index, register), width }));
}

/** All registers that a micro-batch has in memory on its way through these layers. */
export function stageRegisters(
  model: MeasuredModel,
  indexes: readonly number[],
): ActivationRegister[] {
  const widths = new Map<Register, number>();
  // Activations that only a later stage needs are read at one boundary and passed on at the other.
  const [from = 0] = indexes;
  const to = (indexes.at(-1) ?? 0) + 1;
  for (const { register, width } of [
    ...(model.boundaries[from] ?? []),
    ...(model.boundaries[to] ?? []),
  ]) {
    widths.set(register, width);
  }
  for (const index of indexes) {
    const { reads = [], leaves = [] } = model.layers[index] ?? {};
    for (const { register, width } of [...reads, ...leaves, ...inputsOf(model, index)]) {
      widths.set(register, width);
    }
  }
  return [...widths].map(([register, width]) => ({ register, width }));
}
