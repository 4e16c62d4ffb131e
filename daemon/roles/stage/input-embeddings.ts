/**
 * Computes the input embeddings, and the inputs that later layers take from the tokens.
 *
 *   token ids ──▶ embedding rows ──▶ activations before layer 0, per-layer inputs, targets
 *
 * Only the coordinator has the tokens and the embeddings, whose rows it reads from the source.
 */

import { checkRows, rowsOf } from '../../core/models/forward/lookups.ts';
import { countedOf, type MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { Forward, Register } from '../../core/models/forward.ts';
import { roundedOf } from '../../core/score/passes.ts';
import type { ForwardKernels, PlacedWeight, PreparedLayer } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { borrowBuffer, returnBuffer } from '../../util/buffer-pool.ts';
import { gather } from './stage-io.ts';

export interface InputEmbeddingsParts {
  readonly forward: Forward;
  readonly model: MeasuredModel;
  /** The token ids of a chunk. */
  readonly tokens: (chunk: number) => Int32Array;
  /** The embeddings of a chunk: in a pass through several files, those of its file. */
  readonly findEmbedding: (chunk: number) => EmbeddingWeights;
  readonly kernels: ForwardKernels;
  /** If a file is scored: what the source's pass has listed for a chunk. */
  readonly reference?: ((chunk: number) => Promise<Float32Array>) | undefined;
}

export interface EmbeddingWeights {
  readonly embedding: Forward['embedding'];
  /** Resolves when a weight is on this machine, with its location. */
  readonly locate: (tensor: string) => Promise<PlacedWeight>;
}

type Registers = ReadonlyMap<Register, Float32Array>;

interface Begun {
  readonly registers: Promise<Registers>;
  /** 0 until the registers exist. */
  bytes: number;
}

// Several stages ask for the same chunk at different times; an evicted one is computed again.
const CACHE_BYTES = 64 * 1024 * 1024;

export class InputEmbeddings {
  readonly #parts: InputEmbeddingsParts;
  readonly #begun = new Map<number, Begun>();
  readonly #layers = new Map<Forward['embedding'], Promise<PreparedLayer>>();
  #bytes = 0;

  constructor(parts: InputEmbeddingsParts) {
    this.#parts = parts;
  }

  /** The registers of the boundary before layer 0, in its order. */
  async state(chunk: number): Promise<readonly Float32Array[]> {
    const registers = await this.#begin(chunk);
    const cut = this.#parts.model.boundaries[0] ?? [];
    return cut.map(({ register }) => {
      const numbers = registers.get(register);
      assert(numbers !== undefined, `the embedding leaves ${register}`);
      return numbers;
    });
  }

  /** Writes the same into a blob. Unless later layers need this chunk's embeddings too, they are computed in place. */
  async readState(chunk: number, blob: Uint8Array): Promise<void> {
    const { model, forward } = this.#parts;
    if (forward.layers.some(({ inputs }) => inputs.length > 0))
      return blob.set(gather(await this.state(chunk)));
    const placed = new Map<Register, Float32Array>();
    let offset = blob.byteOffset;
    for (const { register, width } of model.boundaries[0] ?? []) {
      const numbers = new Float32Array(blob.buffer, offset, model.positions * width);
      placed.set(register, numbers);
      offset += numbers.byteLength;
    }
    await this.#make(chunk, placed);
  }

  /** The inputs of a layer, in their order. */
  async inputs(layer: number, chunk: number): Promise<readonly Float32Array[]> {
    const { model, forward } = this.#parts;
    const inputs = model.layers[layer]?.inputs ?? [];
    // The head comes after the model's own layers, and compares with the following tokens.
    if (layer >= forward.layers.length) {
      return await Promise.all(
        inputs.map(({ width }, at) =>
          at === 0 ? this.#targets(chunk) : this.#reference(chunk, width),
        ),
      );
    }
    const { slices } = forward.embedding;
    if (inputs.length === 0) return [];
    const registers = await this.#begin(chunk);
    return inputs.map(({ register, width }) => {
      const isSlice = register === slices?.into;
      const whole = registers.get(isSlice ? slices.from : register);
      assert(whole !== undefined, `the embedding leaves ${register}`);
      return isSlice ? cutSlice(whole, width, layer, model.positions) : whole;
    });
  }

  close(): void {
    for (const prepared of this.#layers.values()) {
      prepared.then((layer) => layer.close()).catch(() => undefined);
    }
    this.#begun.clear();
  }

  async #reference(chunk: number, width: number): Promise<Float32Array> {
    const { reference, model } = this.#parts;
    assert(reference !== undefined, 'a head that compares has a reference');
    const all = new Float32Array(model.positions * width);
    all.set(await reference(chunk), countedOf(model).first * width);
    return all;
  }

  #targets(chunk: number): Float32Array {
    const tokens = this.#parts.tokens(chunk);
    return Float32Array.from(tokens, (_, at) => tokens[at + 1] ?? 0);
  }

  #begin(chunk: number): Promise<Registers> {
    const known = this.#begun.get(chunk);
    if (known !== undefined) return known.registers;
    const begun: Begun = { registers: this.#make(chunk), bytes: 0 };
    this.#begun.set(chunk, begun);
    begun.registers.then(
      (registers) => this.#keep(begun, registers),
      () => this.#begun.delete(chunk),
    );
    return begun.registers;
  }

  /** Drops the oldest chunks if there are too many, but none that is still being computed. */
  #keep(begun: Begun, registers: Registers): void {
    for (const { byteLength } of registers.values()) begun.bytes += byteLength;
    this.#bytes += begun.bytes;
    for (const [chunk, oldest] of this.#begun) {
      if (this.#bytes <= CACHE_BYTES) break;
      if (oldest === begun || oldest.bytes === 0) continue;
      this.#begun.delete(chunk);
      this.#bytes -= oldest.bytes;
    }
  }

  /** @param placed memory for some of the registers */
  async #make(chunk: number, placed?: Registers): Promise<Registers> {
    const { model, kernels, tokens, findEmbedding } = this.#parts;
    const { embedding, locate } = findEmbedding(chunk);
    const { lookups, layer } = embedding;
    const ids = tokens(chunk);
    const positions = ids.length;
    const registers = new Map<Register, Float32Array>();
    for (const { register, width } of [...layer.reads, ...layer.leaves]) {
      registers.set(register, placed?.get(register) ?? new Float32Array(positions * width));
    }
    for (const lookup of lookups) {
      const { into, table, factor } = lookup;
      const rows = registers.get(into);
      assert(rows !== undefined, `the embedding reads ${into}`);
      const isRounded = roundedOf(model, chunk, [table]).length > 0;
      await kernels.embed(await locate(table.tensor), rowsOf(lookup, ids), factor, rows, isRounded);
      checkRows(lookup, ids, rows);
    }
    if (layer.operations.length > 0) {
      const prepared = await this.#prepare({ embedding, locate });
      const scratch = borrowBuffer(prepared.scratchBytes(1, positions));
      await prepared.run({ chunks: 1, positions, state: registers, scratch });
      returnBuffer(scratch);
    }
    return registers;
  }

  #prepare({ embedding, locate }: EmbeddingWeights): Promise<PreparedLayer> {
    const { layer } = embedding;
    const prepared =
      this.#layers.get(embedding) ??
      Promise.all(layer.weights.map((weight) => locate(weight.tensor))).then((placed) =>
        this.#parts.kernels.prepareLayer(layer, placed, []),
      );
    this.#layers.set(embedding, prepared);
    return prepared;
  }
}

/** The numbers [layer · width, (layer + 1) · width) of every token. */
function cutSlice(
  whole: Float32Array,
  width: number,
  layer: number,
  positions: number,
): Float32Array {
  const stride = whole.length / positions;
  const slice = new Float32Array(positions * width);
  for (let position = 0; position < positions; position++) {
    const start = position * stride + layer * width;
    slice.set(whole.subarray(start, start + width), position * width);
  }
  return slice;
}
