/**
 * The native forward pass, which implements the `ForwardKernels` and `TuningKernels` ports.
 *
 *   Layer + placed weights ──▶ prepareLayer ──▶ PreparedLayer ──▶ run(ubatch) ──▶ activations, sums, bad chunks
 *
 * The addon uses indexes: here registers, weights, statistics and tables get their numbers. Read
 * next: kernels/addon/layer-spec.h, which checks them.
 */

import { FaultError } from '../../../proto/fault.ts';
import { registerFields, weightFields } from '../../../proto/operations.ts';
import type {
  Layer,
  LayerJob,
  Operation,
  PlacedWeight,
  PlanRegisters,
  RopeAngles,
  SizeScratch,
  UbatchSize,
  Weight,
  WeightPiece,
} from '../../ports/index.ts';
import type { LayerNumbers, TunedLayer, TuningKernels } from '../../ports/tuning.ts';
import {
  type MappedWeight,
  type MappedWeights,
  type OpenMemoryFile,
  selectRows,
  storeComputed,
} from './computed-weights.ts';
import { kernelFaults } from './kernel-faults.ts';
import {
  cancellable,
  construct,
  fromAddon,
  type KernelOptions,
  selfTestOnce,
  systemError,
  type Ticketed,
} from './kernels.ts';

interface ForwardOptions extends KernelOptions {
  readonly planRegisters: PlanRegisters;
}

/** The functions of kernels/addon/forward-pass.h. */
interface NativeForward {
  readonly info: { readonly isa: string; readonly isas: readonly string[]; threads: number };
  prepare(layer: object): Ticketed<number>;
  scratchBytes(layer: number, chunks: number, positions: number): number;
  run(job: object): Ticketed<number[]>;
  runTuned(job: object): Ticketed<number[]>;
  release(layer: number): void;
  unload(): Promise<void>;
  embed(job: object): Promise<void>;
  cancel(ticket: number): void;
  /** The name of an operation that gives wrong bits, if there is one. */
  selfTest(): string | undefined;
  close(): void;
}

/** The port, and more that only adapters use. */
export interface ForwardAddon extends TuningKernels {
  /** All instruction sets that were built and that this CPU supports. */
  readonly isas: readonly string[];
  prepareLayer(...wanted: Parameters<TuningKernels['prepareLayer']>): Promise<AddonLayer>;
  /** How a graphics card would run the layer within so much memory; undefined if it cannot. It needs no weights. */
  planOnGpu(layer: Layer, limits: GpuLayerLimits): GpuLayerPlan | undefined;
}

export interface AddonLayer extends TunedLayer {
  /** The arguments with which a graphics card runs the micro-batch on this layer's weights. */
  describe(job: LayerJob): [forward: object, job: object];
}

interface GpuLayerLimits {
  readonly chunks: number;
  readonly positions: number;
  readonly budgetBytes: number;
}

interface GpuLayerPlan {
  readonly sliceChunks: number;
  readonly bytes: number;
}

/**
 * Starts a thread pool, which does not keep the process alive. Throws the environment faults of
 * kernel-faults.ts. After `close`, running and later calls reject.
 */
export function loadForward({ planRegisters, ...options }: ForwardOptions): ForwardAddon {
  const native = construct<NativeForward>('ForwardKernels', options);
  const { isa, isas, threads } = native.info;
  selfTestOnce(native);
  const openMemoryFile = fromAddon(options.addonPath, 'openMemoryFile') as OpenMemoryFile;
  const loading = { openMemoryFile, threads };
  return {
    isa,
    isas,
    threads,
    sizeScratch: loadScratchSizes({ ...options, isa, planRegisters }),
    prepareLayer: async (layer, weights, tables, signal) => {
      const named = nameNumbers(layer, weights, planRegisters);
      const stored = await storeComputed(weights, { ...loading, signal });
      try {
        const spec = specOf(layer, stored.weights, tables, named);
        const number = await cancellable(native, signal, () => native.prepare(spec));
        return preparedLayer(native, number, layer, named, stored);
      } catch (error) {
        stored.close();
        throw loadFault(error, weights);
      }
    },
    planOnGpu: (layer, limits) => {
      const plan = fromAddon(options.addonPath, 'planGpuLayer') as (
        ...asked: [layer: object, limits: GpuLayerLimits]
      ) => GpuLayerPlan | undefined;
      return plan(shapesOf(layer, limits.positions, planRegisters), limits);
    },
    embed: async (table, tokens, factor, into, isRounded) => {
      const { selected, rows } = selectRows(table, tokens);
      const stored = await storeComputed([selected], loading);
      try {
        const [spec] = stored.weights.map(weightSpec);
        await native.embed({ table: spec, tokens: rows, factor, into, isRounded });
      } catch (error) {
        throw loadFault(error, [table]);
      } finally {
        stored.close();
      }
    },
    unload: () => native.unload(),
    close: () => native.close(),
  };
}

/** Asks the executor, and starts no threads. */
export function loadScratchSizes({
  addonPath,
  isa = process.env['QUANTD_ISA'],
  planRegisters,
}: Omit<ForwardOptions, 'threads'>): SizeScratch {
  type Sizes = (size: UbatchSize) => number;
  const open = fromAddon(addonPath, 'openScratchSizes') as (layer: object, isa?: string) => Sizes;
  const opened = new WeakMap<Layer, Sizes>();
  return (layer, size) => {
    const sizes = opened.get(layer) ?? open(shapesOf(layer, 1, planRegisters), isa);
    opened.set(layer, sizes);
    return sizes(size);
  };
}

function preparedLayer(
  native: NativeForward,
  number: number,
  layer: Layer,
  { states, weight }: Numbers,
  stored: MappedWeights,
): AddonLayer {
  const inOrder = (state: LayerJob['state']): Float32Array[] =>
    states.map((register) => {
      const numbers = state.get(register);
      if (numbers === undefined) throw new TypeError(`no data for the register ${register}`);
      return numbers;
    });
  const pass = async (start: () => Ticketed<number[]>, signal?: AbortSignal): Promise<number[]> => {
    try {
      return await cancellable(native, signal, start);
    } catch (error) {
      if (!(error instanceof Error && 'shrunk' in error)) throw error;
      const file = layer.weights[0]?.tensor ?? '';
      throw new FaultError(kernelFaults.weightUnreadable, { tensor: file, why: error.message });
    }
  };
  const tunedJob = (positions: number, values: LayerNumbers, gradients?: LayerNumbers): object => ({
    ...{ layer: number, chunks: 1, positions },
    state: inOrder(values.state),
    gradients: gradients && inOrder(gradients.state),
    factors: stored.weights.map(({ weight: { tensor } }) => ({
      values: values.factors.get(tensor),
      gradients: gradients?.factors.get(tensor),
    })),
  });
  const numbered = ({ state, rounded, ...job }: LayerJob): object => ({
    ...job,
    layer: number,
    state: inOrder(state),
    rounded: rounded?.map(weight),
  });
  return {
    scratchBytes: (chunks, positions) => native.scratchBytes(number, chunks, positions),
    describe: (job) => [native, numbered(job)],
    run: async (job, signal) => {
      const ubatch = numbered(job);
      return { bad: await pass(() => native.run(ubatch), signal) };
    },
    forward: async (positions, values, signal) => {
      await pass(() => native.runTuned(tunedJob(positions, values)), signal);
    },
    backward: async (positions, values, gradients, signal) => {
      await pass(() => native.runTuned(tunedJob(positions, values, gradients)), signal);
    },
    close: () => {
      stored.close();
      native.release(number);
    },
  };
}

/** The addon's number for each name. */
interface Numbers {
  /** Registers that every micro-batch has, in order; they come before all others. */
  readonly states: readonly string[];
  readonly widths: readonly { readonly width: number; readonly at?: number }[];
  readonly scratchWidth: number;
  register(name: string): number;
  weight(name: string): number;
}

function nameNumbers(
  layer: Layer,
  weights: readonly PlacedWeight[],
  planRegisters: PlanRegisters,
): Numbers {
  const states = new Map<string, number>();
  for (const { register, width } of [...layer.reads, ...layer.leaves, ...layer.inputs]) {
    if ((states.get(register) ?? width) !== width) {
      throw new TypeError(`the register ${register} has two widths`);
    }
    states.set(register, width);
  }
  const plan = planRegisters(layer);
  const own = [...plan.places].filter(([register]) => !states.has(register));
  const registers = indexes([...states.keys(), ...own.map(([register]) => register)]);
  const tensors = indexes(weights.map(({ weight }) => weight.tensor));
  return {
    states: [...states.keys()],
    widths: [
      ...[...states.values()].map((width) => ({ width })),
      ...own.map(([register, at]) => ({ width: layer.registers.get(register) ?? 0, at })),
    ],
    scratchWidth: plan.width,
    register: (name) => indexOf(registers, name, 'register'),
    weight: (name) => indexOf(tensors, name, 'weight'),
  };
}

const indexes = (names: readonly string[]): Map<string, number> =>
  new Map(names.map((name, index) => [name, index]));

function indexOf(numbers: ReadonlyMap<string, number>, name: string, what: string): number {
  const index = numbers.get(name);
  if (index === undefined) throw new TypeError(`there is no ${what} ${name}`);
  return index;
}

function specOf(
  layer: Layer,
  weights: readonly MappedWeight[],
  tables: readonly RopeAngles[],
  named: Numbers,
): object {
  return {
    registers: named.widths,
    scratchWidth: named.scratchWidth,
    precision: layer.precision,
    leaves: layer.leaves.map(({ register }) => named.register(register)),
    weights: weights.map(weightSpec),
    statistics: layer.statistics.map(
      ({ matrices, columns, moments, isSigned, headWidth, span }) => {
        return {
          matrices,
          columns,
          moments: moments?.matrices,
          signed: isSigned && 1,
          headWidth,
          span,
        };
      },
    ),
    ...numberTables(layer.operations, tables, named),
  };
}

/** The layer with weights and tables that have their shapes, but no numbers. */
function shapesOf(layer: Layer, positions: number, planRegisters: PlanRegisters): object {
  const weights = layer.weights.map(({ tensor, shape, isKeptF32, inputBlock }) => {
    const [, rows = 1, matrices = 1] = shape;
    const weight: Weight = { tensor, shape, isKeptF32, inputBlock, type: 'BF16' };
    return { weight, pieces: [{ path: '', offset: 0, rows: rows * matrices }] };
  });
  const tables: RopeAngles[] = [];
  for (const operation of layer.operations) {
    if (!('table' in operation) || operation.table === undefined) continue;
    const angles = new Float32Array((positions * (operation.rotated ?? operation.width)) / 2);
    tables[operation.table] = { cosine: angles, sine: angles };
  }
  return specOf(layer, weights, tables, nameNumbers(layer, weights, planRegisters));
}

/**
 * The operations with numbers, and their tables: a table has no width of its own, and a layer uses
 * one of the model's tables.
 */
function numberTables(
  operations: readonly Operation[],
  angles: readonly RopeAngles[],
  named: Numbers,
): object {
  const tables: (RopeAngles & { readonly pairs: number })[] = [];
  const numbered = operations.map((operation) => {
    const fields = numberOperation(operation, named);
    if (!('table' in operation) || operation.table === undefined) return fields;
    const table = angles[operation.table];
    if (table === undefined) throw new TypeError(`there is no table ${operation.table}`);
    const pairs = (operation.rotated ?? operation.width) / 2;
    const known = tables.findIndex(
      (other) => other.cosine === table.cosine && other.pairs === pairs,
    );
    if (known >= 0) return { ...fields, table: known };
    return { ...fields, table: tables.push({ ...table, pairs }) - 1 };
  });
  return { operations: numbered, tables };
}

/** The fields of an operation, with numbers in place of names. */
function numberOperation(operation: Operation, named: Numbers): object {
  const numbered = Object.entries(operation).map(([field, value]): [string, unknown] => {
    if (value === undefined) return [field, value];
    if (registerFields.includes(field)) return [field, named.register(String(value))];
    if (weightFields.includes(field)) return [field, named.weight(String(value))];
    return [field, value];
  });
  return Object.fromEntries(numbered);
}

function weightSpec({ weight, pieces }: MappedWeight): object {
  const [columns, rows = 1, matrices = 1, ...more] = weight.shape;
  if (more.length > 0) throw new TypeError(`${weight.tensor} has more than three dimensions`);
  const { type, isKeptF32, scaling, blocks, joinedBlocks, form, inputBlock } = weight;
  return {
    type,
    isKeptF32,
    columns,
    rows,
    matrices,
    pieces: pieces.filter(hasRows),
    factors: factorsOf(pieces),
    scaling,
    blocks,
    form,
    inputBlock,
    probeGain: weight.probeGain,
    joined: weight.joined && (joinedBlocks ?? blocks ?? type),
  };
}

const hasRows = ({ rows }: WeightPiece): boolean => rows > 0;

/** The locations of scale factors, with the rows that they belong to. */
function factorsOf(pieces: MappedWeight['pieces']): object[] {
  const factors: object[] = [];
  let [first, end] = [0, 0];
  for (const { rows, ...place } of pieces) {
    end += rows;
    if (rows > 0) continue;
    factors.push({ ...place, first, rows: end - first });
    first = end;
  }
  return factors;
}

/** Turns the addon's error into a fault, unless it is a bug. */
function loadFault(error: unknown, weights: readonly PlacedWeight[]): unknown {
  if (!(error instanceof Error) || !('weight' in error)) return error;
  const placed = weights[Number(error.weight)];
  if (placed === undefined) return error;
  const { tensor, shape } = placed.weight;
  if ('element' in error) {
    const element = Number(error.element);
    const [columns = 1, rows = 1, matrices = 1] = shape;
    const row = Math.floor(element / columns);
    const expert = matrices > 1 ? `, expert ${Math.floor(row / rows)}` : '';
    const why = `column ${element % columns}${expert}`;
    return new FaultError(kernelFaults.weightNotFinite, { tensor, row, why }, { cause: error });
  }
  const piece = placed.pieces.filter(hasRows)['piece' in error ? Number(error.piece) : 0];
  const file = piece !== undefined && 'path' in piece ? piece.path : '';
  const cause = systemError(error, file);
  if (cause === undefined) return error;
  return new FaultError(
    kernelFaults.weightUnreadable,
    { file, tensor, why: cause.message },
    { cause },
  );
}
