/**
 * Finds the channels of a model that can be scaled without changing its function.
 *
 *   Forward of any family ──▶ channelGroupsOf ──▶ ChannelGroup[] ──▶ importance/channel-scales.ts
 *
 * A channel qualifies if one weight produces it linearly and only matmuls read it: behind a norm, or between the
 * up and down projections of a gated FFN. Whatever this file does not know is left alone. The groups of a family
 * decide the bytes of scaled outputs.
 */

import { layerOf } from '../categories.ts';
import type { Forward, Layer, Operation, Register, TensorName, Weight } from '../forward.ts';

export interface ChannelGroup {
  readonly channels: number;
  /** How many sets of channels there are, each with scales of its own: the experts, else 1. */
  readonly sets: number;
  /** The weight of a norm, or a matrix whose rows from `firstRow` on produce the channels. */
  readonly producer: { readonly tensor: TensorName; readonly firstRow?: number };
  /** The matrices whose columns read them. */
  readonly readers: readonly TensorName[];
}

/** What one operation has written into a register. */
interface Value {
  readonly writer: Operation;
  readonly inputs: ReadonlyMap<Register, Value>;
  /** `undefined` stands for the later layers. */
  readonly readers: (Operation | undefined)[];
}

// With any other field, such as a bias or a limit, an operation may not be linear in the channels.
const LINEAR_FIELDS: Partial<Record<Operation['kind'], string>> = {
  norm: 'width weight epsilon',
  product: 'weight',
  take: 'run first width',
  gate: 'gate up activation',
  experts:
    'routing used gateUp down activation statistics gateBias upBias downBias gateScale upScale gateCap upCap',
};
// All others may also read `into`.
const OVERWRITING = new Set(['norm', 'product', 'take', 'gate', 'experts', 'add', 'attention']);
// `clamped` and `situ` also limit the up projection, and `relu2` squares it.
const LINEAR_IN_UP = new Set(['gelu', 'silu', 'sigmoid', 'identity', 'tanh']);

/** @param tensors all of the model */
export function channelGroupsOf(
  { embedding, layers, head }: Forward,
  tensors: readonly TensorName[],
): ChannelGroup[] {
  const uses = new Map<string, number>();
  const named = [embedding.layer, ...layers, head].flatMap(({ operations }) =>
    operations.flatMap((operation) => Object.values(operation)),
  );
  for (const name of [...named, ...embedding.lookups.map(({ table }) => table.tensor)]) {
    if (typeof name === 'string') uses.set(name, (uses.get(name) ?? 0) + 1);
  }
  // llama.cpp may give a norm's output to a tensor that the forward pass leaves out, such as an indexer's.
  const passed = new Set(
    [embedding.layer, ...layers].flatMap(({ weights }) => weights.flatMap(tensorsOf)),
  );
  const partial = new Set(tensors.filter((name) => !passed.has(name)).map(layerOf));
  return layers
    .flatMap(groupsOf)
    .filter(
      ({ producer }) => producer.firstRow !== undefined || !partial.has(layerOf(producer.tensor)),
    )
    .filter(({ producer, readers }) =>
      [producer.tensor, ...readers].every((tensor) => (uses.get(tensor) ?? 1) === 1),
    );
}

function groupsOf(layer: Layer): ChannelGroup[] {
  const weights = new Map(layer.weights.map((weight) => [weight.tensor, weight]));
  return valuesOf(layer).flatMap((value): ChannelGroup | [] => {
    const { writer } = value;
    if (!isKnown(writer)) return [];
    if (writer.kind === 'experts') return expertNeurons(writer, weights) ?? [];
    const produced =
      writer.kind === 'norm' && writer.weight !== undefined
        ? { channels: writer.width, producer: { tensor: writer.weight } }
        : neuronsOf(value, weights);
    const readers = produced && matmulsOf(value, produced.channels, weights);
    return produced && readers ? { ...produced, sets: 1, readers } : [];
  });
}

function isKnown(operation: Operation): boolean {
  const fields = ['kind', 'into', 'from', ...(LINEAR_FIELDS[operation.kind]?.split(' ') ?? [])];
  return Object.entries(operation).every(([key, set]) => set === undefined || fields.includes(key));
}

/** Every register that it may read is among them. */
function namesRead(operation: Operation): string[] {
  const skipped = ['kind', ...(OVERWRITING.has(operation.kind) ? ['into'] : [])];
  return Object.entries(operation).flatMap(([key, name]) =>
    typeof name === 'string' && !skipped.includes(key) ? name : [],
  );
}

function valuesOf({ operations, leaves }: Layer): Value[] {
  const values: Value[] = [];
  const current = new Map<Register, Value>();
  for (const operation of operations) {
    const inputs = new Map<Register, Value>();
    for (const register of namesRead(operation)) {
      const value = current.get(register);
      value?.readers.push(operation);
      if (value !== undefined) inputs.set(register, value);
    }
    if (!('into' in operation)) continue;
    const value = { writer: operation, inputs, readers: [] };
    values.push(value);
    current.set(operation.into, value);
  }
  for (const { register } of leaves) current.get(register)?.readers.push(undefined);
  return values;
}

type Weights = ReadonlyMap<TensorName, Weight>;

const tensorsOf = ({ tensor, joined }: Weight): TensorName[] =>
  joined === undefined ? [tensor] : [tensor, joined];

/** Undefined unless nothing else reads the value. */
function matmulsOf({ readers }: Value, channels: number, weights: Weights) {
  const tensors: TensorName[] = [];
  for (const reader of readers) {
    if (reader?.kind === 'collect') continue;
    if (reader?.kind !== 'product' && reader?.kind !== 'experts') return undefined;
    const weight = weights.get(reader.kind === 'product' ? reader.weight : reader.gateUp);
    if (!isKnown(reader) || weight?.shape[0] !== channels) return undefined;
    tensors.push(...tensorsOf(weight));
  }
  return tensors.length > 0 ? tensors : undefined;
}

/** The rows of the up projection, which may be fused with the gate's. */
function neuronsOf({ writer, inputs }: Value, weights: Weights) {
  if (writer.kind !== 'gate' || !LINEAR_IN_UP.has(writer.activation)) return undefined;
  const up = inputs.get(writer.up);
  if (up?.readers.length !== 1 || !isKnown(up.writer)) return undefined;
  const taken = up.writer.kind === 'take' ? up.writer : undefined;
  const whole = taken ? up.inputs.get(taken.from) : up;
  if (whole?.writer.kind !== 'product' || !isKnown(whole.writer)) return undefined;
  const weight = weights.get(whole.writer.weight);
  const [, rows = 0] = weight?.shape ?? [];
  const { first = 0, width = rows } = taken ?? {};
  const isApart = (other: Operation | undefined): boolean =>
    other === taken ||
    (other?.kind === 'take' &&
      other.run === rows &&
      (other.first >= first + width || other.first + other.width <= first));
  if (taken && !(taken.run === rows && whole.readers.every(isApart))) return undefined;
  return weight && rowsOf(weight, first, width);
}

function expertNeurons(experts: Extract<Operation, { kind: 'experts' }>, weights: Weights) {
  const [gateUp, down] = [weights.get(experts.gateUp), weights.get(experts.down)];
  if (!gateUp || !down || experts.upBias || !LINEAR_IN_UP.has(experts.activation)) return undefined;
  const [channels = 0, , sets = 1] = down.shape;
  const produced = rowsOf(gateUp, channels, channels);
  return gateUp.shape[1] === 2 * channels && produced
    ? { ...produced, sets, readers: [down.tensor] }
    : undefined;
}

/** A joined weight has two halves. */
function rowsOf({ tensor, joined, shape }: Weight, firstRow: number, channels: number) {
  if (joined === undefined) return { channels, producer: { tensor, firstRow } };
  const isSecond = firstRow === channels && shape[1] === 2 * channels;
  return isSecond ? { channels, producer: { tensor: joined, firstRow: 0 } } : undefined;
}
