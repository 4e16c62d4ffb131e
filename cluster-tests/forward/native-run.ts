/**
 * Native run: a native model from tokens to logits, by micro-batches.
 *
 *   NativeModel + chunks of token ids ──▶ runNative ──▶ registers and group sums of every layer
 *                                     └──▶ observeNative ──▶ the same with all that is in between
 *   NativeModel ──▶ native ──▶ Runnable, for comparing with llama.cpp layer by layer
 */

import type {
  ActivationRegister,
  Forward,
  Layer,
  Register,
} from '../../daemon/core/models/forward.ts';
import { assert } from '../../daemon/util/assert.ts';
import type { Runnable } from '../reference/against-llama.ts';
import { type ChunkRun, cutSlices, type Registers } from '../reference/run-model.ts';
import {
  lookUp,
  type NativeModel,
  observe,
  runUbatch,
  type Ubatch,
  type UbatchRun,
} from './native-model.ts';

/** The model, carried out by the kernels, one chunk at a time. */
export function native(model: NativeModel): Runnable {
  const { embedding } = model.forward;
  return {
    forward: model.forward,
    runEmbeddings: async (ids) => {
      const ubatch = { chunks: 1, positions: ids.length };
      return observe(model, embedding.layer, ubatch, await lookUp(model, ids));
    },
    runLayer: (layer, given) => {
      const [hidden] = layer.reads;
      assert(hidden !== undefined, 'a layer reads the hidden state');
      const positions = (given.get(hidden.register)?.length ?? 0) / hidden.width;
      return observe(model, layer, { chunks: 1, positions }, given);
    },
  };
}

/** All that a run needs to go through its layers. */
interface Pass<Run> {
  readonly embedding: Run;
  readonly layers: readonly Run[];
  readonly head: Run;
}

/**
 * All chunks as one micro-batch, with all that is in between.
 *
 * @param chunks of one length; the target of the last token of each is token 0
 */
export async function observeNative(
  model: NativeModel,
  chunks: readonly Int32Array[],
): Promise<ChunkRun> {
  return pass(model, chunks, (layer, ubatch, given) => observe(model, layer, ubatch, given));
}

/** Group sums and registers of every layer, over micro-batches of at most `ubatchChunks` chunks. */
export async function runNative(
  model: NativeModel,
  chunks: readonly Int32Array[],
  ubatchChunks: number,
): Promise<Pass<UbatchRun>> {
  const sums = new Map<Layer, Uint8Array>();
  const ubatches: Pass<UbatchRun>[] = [];
  for (let first = 0; first < chunks.length; first += ubatchChunks) {
    const some = chunks.slice(first, first + ubatchChunks);
    const done = await pass(model, some, async (layer, ubatch, given) => {
      const run = await runUbatch(model, layer, ubatch, given, sums.get(layer));
      sums.set(layer, run.sums);
      return run;
    });
    ubatches.push(done);
  }
  const joined = (
    of: (done: Pass<UbatchRun>) => UbatchRun | undefined,
    layer: Layer,
  ): UbatchRun => {
    const runs = ubatches.map((done) => {
      const run = of(done);
      assert(run !== undefined, 'every micro-batch passes every layer');
      return run;
    });
    return joinUbatches(runs, layer);
  };
  const { embedding, layers, head } = model.forward;
  return {
    embedding: joined((done) => done.embedding, embedding.layer),
    layers: layers.map((layer, n) => joined((done) => done.layers[n], layer)),
    head: joined((done) => done.head, head),
  };
}

/** What the layer leaves of all micro-batches, one behind the other; the last has the sums of all. */
function joinUbatches(ubatches: readonly UbatchRun[], layer: Layer): UbatchRun {
  const last = ubatches.at(-1);
  assert(last !== undefined, 'there is a micro-batch');
  const registers = layer.leaves.map(({ register }): [Register, Float32Array] => {
    const parts = ubatches.map((ubatch) => ubatch.registers.get(register) ?? new Float32Array());
    const whole = new Float32Array(parts.reduce((sum, { length }) => sum + length, 0));
    let start = 0;
    for (const part of parts) {
      whole.set(part, start);
      start += part.length;
    }
    return [register, whole];
  });
  return { registers: new Map(registers), sums: last.sums };
}

async function pass<Run extends { readonly registers: Registers }>(
  model: NativeModel,
  chunks: readonly Int32Array[],
  run: (layer: Layer, ubatch: Ubatch, given: Registers) => Promise<Run>,
): Promise<Pass<Run>> {
  const { embedding, layers, head } = model.forward;
  const positions = chunks[0]?.length ?? 0;
  assert(
    chunks.every(({ length }) => length === positions),
    'chunks of a micro-batch have one length',
  );
  const ubatch = { chunks: chunks.length, positions };
  const begun = await run(embedding.layer, ubatch, await lookUp(model, ...chunks));
  const state = new Map(leavesOf(embedding.layer.leaves, begun.registers));
  const done: Run[] = [];
  for (const [n, layer] of layers.entries()) {
    giveSlices(model.forward, n, state);
    const next = await run(layer, ubatch, state);
    for (const [register, numbers] of leavesOf(layer.leaves, next.registers)) {
      state.set(register, numbers);
    }
    done.push(next);
  }
  const targets = chunks.flatMap((chunk) => Array.from(chunk, (_, at) => chunk[at + 1] ?? 0));
  state.set('targets', Float32Array.from(targets));
  return { embedding: begun, layers: done, head: await run(head, ubatch, state) };
}

/** Per-layer inputs of layer n, where there are any. */
function giveSlices(
  { embedding: { slices }, layers }: Forward,
  n: number,
  state: Map<Register, Float32Array>,
): void {
  if (slices === undefined) return;
  const numbers = state.get(slices.from);
  assert(numbers !== undefined, 'the embedding leaves the inputs of every layer');
  const held = { first: 0, end: layers.length };
  state.set(slices.into, cutSlices({ ...slices, numbers, held }, { first: n, end: n + 1 }));
}

function leavesOf(
  leaves: readonly ActivationRegister[],
  registers: Registers,
): [Register, Float32Array][] {
  return leaves.map(({ register }) => {
    const numbers = registers.get(register);
    assert(numbers !== undefined, `the layer leaves ${register}`);
    return [register, numbers];
  });
}
