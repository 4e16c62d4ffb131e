/**
 * World model: a small checkpoint in memory, its calibration, and what must come out of it.
 *
 *   CheckpointSpec ──▶ loadModel ──▶ WorldModel      chunks, bad chunks ──▶ expectedMatrix
 *
 * The expectation is made chunk by chunk and layer by layer in a plain loop: it knows of no groups,
 * micro-batches, stages or machines.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import type { Checkpoint } from '../../daemon/core/checkpoint/checkpoint.ts';
import { type GramSpan, splitGram } from '../../daemon/core/importance/gram.ts';
import type { MatrixEntry } from '../../daemon/core/importance/importance-matrix.ts';
import type { MeasuredLayer } from '../../daemon/core/importance/measured.ts';
import { gramOffset, sumsBytes } from '../../daemon/core/importance/statistics.ts';
import { describeModel, forwardOf } from '../../daemon/core/models/families.ts';
import type { Model } from '../../daemon/core/models/family.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import type { Forward } from '../../daemon/core/models/forward.ts';
import { weightSources } from '../../daemon/core/plan/layer-source.ts';
import type { Layer, Source, Weight } from '../../daemon/ports/index.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { assert } from '../../daemon/util/assert.ts';
import { joinBytes } from '../../proto/encoding/bytes.ts';
import { measuredEntries } from '../imatrix/measured-entries.ts';
import { addGram, finishGram } from '../reference/finish-gram.ts';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';
import { makeScratch } from '../support/quantd.ts';
import { embedRows, mixAll, NUMBER_TOKEN, passLayer } from './fakes/forward.ts';
import { sha256Hex } from './sha256.ts';

/** The shortest chunk that a request may ask for. */
export const CHUNK_TOKENS = 16;

// Seven layers of both kinds, with per-layer embeddings and keys and values that later layers share:
// the hardest cuts there are.
const spec: CheckpointSpec = {
  name: 'world',
  seed: 1,
  dtype: 'BF16',
  shards: 2,
  vocabulary: 320,
  hidden: 32,
  layers: 'SFSSFSF',
  heads: 2,
  kvHeads: 1,
  globalKvHeads: null,
  headDim: 32,
  globalHeadDim: 64,
  keysAreValues: false,
  dense: 32,
  perLayer: { width: 32, sharedLayers: 2, doubleWide: false },
};

export interface WorldModel {
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly fileDigests: ReadonlyMap<string, string>;
  readonly checkpoint: Checkpoint;
  readonly model: Model;
  readonly forward: Forward;
  /** What weights are mixed to, by the first of them: they are the same in every seed. */
  readonly mixed: Map<string, number>;
  /** As of FakeForwardParts. */
  readonly salt: number;
}

let loaded: Promise<WorldModel> | undefined;

/** The same for all seeds. */
export function worldModel(): Promise<WorldModel> {
  loaded ??= loadModel();
  return loaded;
}

/** Generates the checkpoint and reads it into memory. */
async function loadModel(): Promise<WorldModel> {
  const scratch = await makeScratch('measured-model');
  try {
    await writeCheckpoint(scratch.path, spec);
    const files = new Map(
      readdirSync(scratch.path).map((file) => {
        return [file, new Uint8Array(readFileSync(join(scratch.path, file)))];
      }),
    );
    const { checkpoint } = await openCheckpoint(sourceOf(files));
    const fileDigests = new Map([...files].map(([file, bytes]) => [file, sha256Hex(bytes)]));
    const model = describeModel(checkpoint, 'world');
    return {
      files,
      fileDigests,
      checkpoint,
      model,
      forward: forwardOf(checkpoint),
      mixed: new Map(),
      salt: 0,
    };
  } finally {
    await scratch.remove();
  }
}

function sourceOf(files: ReadonlyMap<string, Uint8Array>): Source {
  return {
    list: async () => [...files].map(([file, { length }]) => ({ file, bytes: length })),
    read: async (file, offset, into) => {
      into.set(files.get(file)?.subarray(offset, offset + into.length) ?? []);
    },
    digest: async () => '',
    checkUnchanged: async () => undefined,
    close: async () => undefined,
  };
}

/** Ids of all chunks, one after the other: each carries its number. */
export function calibrationIds(chunks: number): Int32Array {
  return Int32Array.from({ length: chunks * CHUNK_TOKENS }, (_, at) => {
    const chunk = Math.floor(at / CHUNK_TOKENS);
    return at % CHUNK_TOKENS === NUMBER_TOKEN ? chunk : (7 * at + 3) % spec.vocabulary;
  });
}

/** Which layer of the model a layer is, by the names of its weights; −1 in front of them all. */
export function layerNumber({ weights }: Layer): number {
  for (const { tensor } of weights) {
    const number = /^blk\.(\d+)\./.exec(tensor)?.[1];
    if (number !== undefined) return Number(number);
  }
  return -1;
}

/** The matrix of these chunks without those that are left out. */
export function expectedMatrix(
  world: WorldModel,
  chunks: number,
  leftOut: ReadonlySet<number>,
): string {
  return spell(expectedEntries(world, chunks, leftOut), chunks - leftOut.size);
}

export function expectedEntries(
  world: WorldModel,
  chunks: number,
  leftOut: ReadonlySet<number>,
): MatrixEntry[] {
  return measuredEntries(expectedSums(world, { from: 0, to: chunks }, leftOut, undefined));
}

/** The digests of the finished Gram matrices. Their groups of 16 chunks are added in order. */
export function expectedGram(
  world: WorldModel,
  chunks: number,
  leftOut: ReadonlySet<number>,
): string {
  const total = expectedSums(world, { from: 0, to: 0 }, leftOut, true);
  for (let from = 0; from < chunks; from += 16) {
    const group = expectedSums(world, { from, to: Math.min(chunks, from + 16) }, leftOut, true);
    for (const [layer, { statistics, bytes }] of total.entries()) {
      const at = gramOffset(statistics);
      addGram(bytes.subarray(at), group[layer]?.bytes.subarray(at) ?? new Uint8Array(0));
    }
  }
  const matrices = total.flatMap(({ statistics, bytes }) => splitGram(statistics, bytes));
  return String(
    matrices.flatMap((each) =>
      each.matrices.map((spans) => sha256Hex(joinBytes(spans.map(finishSpan)))),
    ),
  );
}

function finishSpan(span: GramSpan): Uint8Array {
  const square = new Uint8Array(2 * span.width ** 2);
  finishGram({ ...span, square });
  return square;
}

function expectedSums(
  world: WorldModel,
  { from, to: chunks }: { readonly from: number; readonly to: number },
  leftOut: ReadonlySet<number>,
  moments: true | undefined,
): MeasuredLayer[] {
  const { forward, model } = world;
  const { bos } = vocabularyOf(model);
  const head = { perplexity: false, output: false, signed: true, moments } as const;
  const { layers } = measuredModel(forward, CHUNK_TOKENS, head);
  const sums = layers.map(({ statistics }) => new Uint8Array(sumsBytes(statistics)));
  const prepared = layers.map((layer) => ({ layer, weights: weightsOf(world, layer.weights) }));
  const ids = calibrationIds(chunks);
  for (let chunk = from; chunk < chunks; chunk++) {
    if (leftOut.has(chunk)) continue;
    const tokens = ids.slice(chunk * CHUNK_TOKENS, (chunk + 1) * CHUNK_TOKENS);
    if (bos !== undefined) tokens[0] = bos;
    const state = inputStageOf(world, tokens);
    for (const [index, each] of prepared.entries()) {
      takeInputs(world, each.layer, index, state);
      passLayer(each, state, CHUNK_TOKENS, sums[index]);
    }
  }
  return layers.map(({ statistics }, index) => ({
    statistics,
    bytes: sums[index] ?? new Uint8Array(0),
  }));
}

/** A matrix as text, to compare. */
export function spell(entries: ReturnType<typeof measuredEntries>, chunks: number): string {
  const numbers = entries.map(({ name, sums, counts }) => {
    const { buffer, byteOffset, byteLength } = sums;
    return `${name} ${sha256Hex(new Uint8Array(buffer, byteOffset, byteLength))} ${counts}`;
  });
  return [`${chunks} chunks`, ...numbers].join('\n');
}

function inputStageOf(world: WorldModel, tokens: Int32Array): Map<string, Float32Array> {
  const { lookups, layer } = world.forward.embedding;
  const state = new Map<string, Float32Array>();
  const space = (register: string, width: number): Float32Array => {
    const numbers = state.get(register) ?? new Float32Array(tokens.length * width);
    state.set(register, numbers);
    return numbers;
  };
  for (const { register, width } of [...layer.reads, ...layer.leaves]) space(register, width);
  for (const { into, table } of lookups) {
    embedRows(weightsOf(world, [table]), tokens, state.get(into) ?? new Float32Array(0));
  }
  const embedding = { layer, weights: weightsOf(world, layer.weights) };
  if (layer.operations.length > 0) passLayer(embedding, state, tokens.length, undefined);
  for (const { register, width } of world.forward.layers.flatMap((each) => each.leaves)) {
    space(register, width);
  }
  return state;
}

/** The layer's slice of the per-layer inputs, under the name that the layer has for it. */
function takeInputs(
  { forward }: WorldModel,
  layer: Layer,
  index: number,
  state: Map<string, Float32Array>,
): void {
  const { slices } = forward.embedding;
  if (slices === undefined || layer.inputs.length === 0) return;
  const whole = state.get(slices.from);
  assert(whole !== undefined, 'the embedding leaves the per-layer inputs');
  const stride = whole.length / CHUNK_TOKENS;
  const slice = new Float32Array(CHUNK_TOKENS * slices.width);
  for (let token = 0; token < CHUNK_TOKENS; token++) {
    const start = token * stride + index * slices.width;
    slice.set(whole.subarray(start, start + slices.width), token * slices.width);
  }
  state.set(slices.into, slice);
}

/** The bytes of these weights in the source, mixed in their order. */
function weightsOf(
  { files, model, fileDigests, mixed, salt }: WorldModel,
  weights: readonly Weight[],
): number {
  const known = mixed.get(weights[0]?.tensor ?? '');
  if (known !== undefined) return known ^ salt;
  const tensors = new Map(model.tensors.map((tensor) => [tensor.name, tensor]));
  const pieces = weightSources(weights, tensors, fileDigests).flatMap((each) => each.pieces);
  const found = mixAll(
    pieces.map(({ file, offset, bytes }) => {
      const content = files.get(file);
      assert(content !== undefined, `the checkpoint has ${file}`);
      return content.subarray(offset, offset + bytes);
    }),
  );
  mixed.set(weights[0]?.tensor ?? '', found);
  return found ^ salt;
}
