/**
 * Runs a whole model on the reference interpreter of layers (reference/interpreter.ts).
 *
 *   Model + token ids of a chunk ──▶ runChunk ──▶ hidden states, statistics, routing, logits
 *
 * It checks the lists of operations and DET-1.md against llama.cpp, and the native executor is compared with it.
 */

import { rowsOf } from '../../daemon/core/models/forward/lookups.ts';
import { ropeAnglesOf } from '../../daemon/core/models/forward/rope-angles.ts';
import type { ActivationRegister, Layer, Register } from '../../daemon/core/models/forward.ts';
import { assert } from '../../daemon/util/assert.ts';
import { interpretLayer, type LayerRun } from './interpreter.ts';
import type { Model } from './weights.ts';

export type { ChunkSums, LayerRun } from './interpreter.ts';

/** Numbers by register, (tokens, width). */
export type Registers = LayerRun['registers'];

export interface ChunkRun {
  /** What goes into layer 0. */
  readonly embedding: LayerRun;
  readonly layers: readonly LayerRun[];
  readonly head: LayerRun;
}

/** @param ids one chunk; the target of its last token is token 0 */
export function runChunk(model: Model, ids: Int32Array): ChunkRun {
  const { layers, head } = model.forward;
  const embedding = runEmbeddings(model, ids);
  const { runs, leaves } = runStage(model, { first: 0, end: layers.length }, embedding.registers);
  const targets = Float32Array.from(ids, (_, token) => ids[token + 1] ?? 0);
  const last = runLayer(model, head, new Map([...leaves, ['targets', targets]]));
  return { embedding, layers: runs, head: last };
}

/** The layers from `first` to before `end`. */
interface Range {
  readonly first: number;
  readonly end: number;
}

/**
 * @param given what crosses the cut in front of the stage, and what the input stage leaves for its layers
 * @returns beside the runs, what crosses the cut behind it
 */
export function runStage(
  model: Model,
  stage: Range,
  given: Registers,
): { readonly runs: readonly LayerRun[]; readonly leaves: Registers } {
  const { boundaries, layers, embedding } = model.forward;
  const state = new Map(pick(given, must(boundaries, stage.first)));
  const slices = embedding.slices && {
    ...embedding.slices,
    numbers: must(state, embedding.slices.from),
    held: { first: stage.first, end: layers.length },
  };
  const runs = layers.slice(stage.first, stage.end).map((layer, index) => {
    const first = stage.first + index;
    if (slices) state.set(slices.into, cutSlices(slices, { first, end: first + 1 }));
    const run = runLayer(model, layer, new Map([...given, ...state]));
    for (const [register, numbers] of pick(run.registers, layer.leaves)) {
      state.set(register, numbers);
    }
    return run;
  });
  const rest = { first: stage.end, end: layers.length };
  if (slices) state.set(slices.from, cutSlices(slices, rest));
  return { runs, leaves: new Map(pick(state, must(boundaries, stage.end))) };
}

function pick(from: Registers, wanted: readonly ActivationRegister[] | undefined) {
  return (wanted ?? []).map(({ register }) => [register, must(from, register)] as const);
}

interface Slices {
  /** (tokens, layers of `held`, width) */
  readonly numbers: Float32Array;
  readonly held: Range;
  readonly width: number;
}

/** Per-layer inputs of some of the layers. */
export function cutSlices({ numbers, held, width }: Slices, { first, end }: Range): Float32Array {
  const stride = (held.end - held.first) * width;
  const count = (end - first) * width;
  const start = (first - held.first) * width;
  const cut = new Float32Array((numbers.length / stride) * count);
  for (let token = 0; token < numbers.length / stride; token++) {
    const row = numbers.subarray(token * stride + start, token * stride + start + count);
    cut.set(row, token * count);
  }
  return cut;
}

/** Embeddings, and what is made of them before the first layer. */
export function runEmbeddings(model: Model, ids: Int32Array): LayerRun {
  const { lookups, layer } = model.forward.embedding;
  const given = new Map<Register, Float32Array>();
  for (const lookup of lookups) {
    const { into, table, factor } = lookup;
    const wanted = rowsOf(lookup, ids);
    const [width = 0] = table.shape;
    const values = must(model.values, table.tensor);
    const rows = new Float32Array(wanted.length * width);
    for (const [token, id] of wanted.entries()) {
      const row = values.subarray(id * width, (id + 1) * width);
      rows.set(
        row.map((value) => value * factor),
        token * width,
      );
    }
    given.set(into, rows);
  }
  return runLayer(model, layer, given);
}

/** @param given every register of the layer's `reads` and `inputs` */
export function runLayer(model: Model, layer: Layer, given: Registers): LayerRun {
  const inputs = [...layer.reads, ...layer.inputs];
  const [first] = inputs;
  assert(first !== undefined, 'a layer reads the hidden state');
  const positions = must(given, first.register).length / first.width;
  // Copies: operations work in place.
  const state = new Map(pick(given, inputs).map(([name, numbers]) => [name, numbers.slice()]));
  const tables = model.forward.tables.map((table) => ropeAnglesOf(table, positions));
  return interpretLayer({ layer, numbers: model.values, tables }, { chunks: 1, positions, state });
}

function must<Key, Value>(all: ReadonlyMap<Key, Value>, key: Key): Value;
function must<Value>(all: readonly Value[], key: number): Value;
function must<Value>(all: ReadonlyMap<unknown, Value> | readonly Value[], key: unknown): Value {
  const value = 'get' in all ? all.get(key) : all[Number(key)];
  assert(value !== undefined, `there is no ${key}`);
  return value;
}
