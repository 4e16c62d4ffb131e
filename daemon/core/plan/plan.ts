/**
 * Plans every unit of a run, with its id and the offset of its result in each output.
 *
 *   Model + outputs (types, layouts) + file digests ──▶ planRun ──▶ Plan ──▶ schedule/schedule.ts
 *
 * A task is a row group in all the types wanted of it: one read, every output made from it. An extent is one
 * unit's result; outputs that want the same type of a tensor share the extent.
 */

import type { SelfTests } from '../../../proto/self-tests.ts';
import { assert } from '../../util/assert.ts';
import { type BlockTypeName, rowBytes } from '../gguf/block-types.ts';
import type { GgufLayout } from '../gguf/layout.ts';
import { type Field, outputId, type Sha256, type UnitId } from '../ids/unit-id.ts';
import {
  type ChannelFactors,
  ChannelScales,
  type Digested,
  GRID_TYPE,
  SCALED,
  type TensorScaling,
} from '../importance/channel-scales.ts';
import {
  type GramOf,
  type HeadGram,
  hasMassiveInput,
  type InputGram,
  isRefinable,
  REFINED,
} from '../importance/gram.ts';
import { sliceOf, type TensorImportance, usesImportance } from '../importance/importance.ts';
import { MEANS_SPAN } from '../importance/means.ts';
import { numberBytes } from '../importance/weights.ts';
import { tokenEmbedding } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import type { ChannelGroup } from '../models/forward/channel-groups.ts';
import {
  cutRowGroups,
  type RowGroup,
  sourceType,
  tensorRows,
  uncut,
} from '../models/row-groups.ts';
import {
  type OutputExtentIndex,
  type OutputExtents,
  outputExtents,
  type TaskExtentIndex,
  type TaskExtents,
  taskExtents,
} from './extent-list.ts';
import { factorFields, quantizeUnit, sourceFields } from './quantize-unit.ts';
import { byPlace, bySource } from './task-order.ts';
import { affineTypes, blocksArithmetic, FAR_VALUES, hasFaintColumns } from './used-kernels.ts';

/** One output's choice of types for the model's tensors. */
export interface OutputRequest {
  /** File name of the finished output. */
  readonly file: string;
  readonly layout: GgufLayout;
  /** The type of each tensor, by name. */
  readonly types: ReadonlyMap<string, BlockTypeName>;
  /** Whether its blocks are refined, wherever type and Gram matrices allow it. */
  readonly isRefined?: boolean;
  readonly isScaled?: boolean;
  /** Whether its Q4_0 blocks keep a grid that the weights were trained for. */
  readonly keepsGrid?: boolean;
  /** The importance of its token embeddings, in place of that of other outputs. */
  readonly tied?: TensorImportance;
}

/** The index of an extent in an output. */
export interface Placement {
  readonly output: number;
  readonly extent: OutputExtentIndex;
}

export interface Extent {
  readonly unit: UnitId;
  readonly type: BlockTypeName;
  readonly isRefined?: boolean;
  readonly keepsGrid?: boolean;
  readonly bytes: number;
  readonly placements: readonly Placement[];
}

export interface Task {
  readonly tensor: ModelTensor;
  readonly group: RowGroup;
  readonly columns: number;
  /** How much each column counts; only where one of the extents depends on it. */
  readonly importance?: Digested;
  /** The channel scales of this matrix, if it has any. */
  readonly factors?: ChannelFactors;
  /** Only where an extent is refined. They are large: whoever runs the task gets their values. */
  readonly moments?: InputGram & { readonly values?: Uint8Array };
  /** In their place, the mean of each column's input. */
  readonly means?: Digested | undefined;
  /** Gram matrices of the queries and keys that are rounded by heads. */
  readonly headGram?: HeadGram & { readonly values?: Uint8Array };
  readonly extents: TaskExtents<Extent>;
  /** Source and result bytes that are in memory while the task runs. */
  readonly memoryBytes: number;
}

/** One extent of an output, in ascending order of its offset in the file. */
export interface OutputExtent {
  readonly unit: UnitId;
  readonly task: number;
  readonly offset: number;
  readonly bytes: number;
}

export interface PlannedOutput {
  readonly file: string;
  readonly layout: GgufLayout;
  readonly extents: OutputExtents<OutputExtent>;
  /** Digest of the header, of the file's length and of every unit id: equal ids mean equal bytes. */
  readonly id: Uint8Array;
  /** As `blocksArithmetic`, for its blocks; not part of its id. */
  readonly arithmetic?: string;
  /** The seed of its draft, if a streamed run may have written one; see draft-output.ts. */
  readonly draft?: Uint8Array | undefined;
}

export interface Plan {
  /** In the order of PlanRequest. */
  readonly tasks: readonly Task[];
  readonly outputs: readonly PlannedOutput[];
  /** To be read, each byte once. */
  readonly sourceBytes: number;
  /** SHA-256 of each source file, lower-case hex. */
  readonly fileDigests: ReadonlyMap<string, string>;
}

export type TaskOrder = 'outputs' | 'source';

export interface PlanRequest {
  readonly tensors: readonly ModelTensor[];
  /**
   * Those to plan, if not all: a run plans each window when it gets there. The outputs' ids then leave out their
   * headers, which have megabytes.
   */
  readonly part?: readonly ModelTensor[];
  readonly outputs: readonly OutputRequest[];
  /** SHA-256 of each source file, lower-case hex. */
  readonly fileDigests: ReadonlyMap<string, string>;
  /** By tensor name; tensors without an entry have no importance. */
  readonly importance?: ReadonlyMap<string, TensorImportance>;
  readonly gramOf?: GramOf;
  /** Called only if an output is scaled. */
  readonly channels?: () => readonly ChannelGroup[];
  readonly sha256: Sha256;
  /** Of this program; needed to continue outputs. */
  readonly selfTests?: Pick<SelfTests, 'types'>;
  /**
   * The task order. By default it follows the outputs, so that each is read back while it grows and little is
   * left for the end. It follows the source if its files are being hashed at the same time, so that what is
   * read is already in memory or downloaded.
   */
  readonly order?: TaskOrder;
  /**
   * A sketch is enough for an estimate, and cannot be run: it lacks the ids and channel scales, which take most of
   * the time to plan. It has either the tasks of the run, or one task for each tensor.
   */
  readonly sketch?: 'tasks' | 'tensors';
}

/** Blocks for seconds with a large model; the daemon runs `planning` in turns instead. */
export function planRun(request: PlanRequest): Plan {
  for (const steps = planning(request); ;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

/** Yields after each tensor and each output. */
export function* planning(request: PlanRequest): Generator<void, Plan> {
  const tasks: DraftTask[] = [];
  const channels = request.outputs.some(({ isScaled }) => isScaled)
    ? request.channels?.()
    : undefined;
  const scales = channels && new ChannelScales({ ...request, channels });
  for (const tensor of request.part ?? request.tensors) {
    const parts = byImportance(tensor, request).flatMap((part) => byScaling(tensor, part, scales));
    for (const part of parts) {
      for (const task of draftTasks(tensor, part)) tasks.push(task);
    }
    yield;
  }
  tasks.sort(request.order === 'source' ? bySource : byPlace(request.outputs));
  const taken = extentsByOutput(tasks, request.outputs);
  const arithmeticOf = arithmeticFor(tasks, request);
  const outputs: PlannedOutput[] = [];
  for (const [index, output] of request.outputs.entries()) {
    const placed = placeExtents(output, index, taken.get(output) ?? [], request);
    outputs.push({ ...placed, arithmetic: arithmeticOf(output) });
    yield;
  }
  const sourceBytes = tasks.reduce((sum, task) => sum + rangeBytes(task.group), 0);
  return { tasks, outputs, sourceBytes, fileDigests: request.fileDigests };
}

/** A task has one importance, so outputs that weight a tensor differently get tasks of their own. */
function byImportance({ name }: ModelTensor, request: PlanRequest): PlanRequest[] {
  const weighing = request.outputs.filter(({ tied }) => tied !== undefined);
  const tied = weighing[0]?.tied;
  if (name !== tokenEmbedding || tied === undefined) return [request];
  const own = { ...request, outputs: weighing, importance: new Map([[name, tied]]) };
  const outputs = request.outputs.filter((output) => !output.tied && output.types.has(name));
  return outputs.length === 0 ? [own] : [own, { ...request, outputs }];
}

type ScaledRequest = PlanRequest & { readonly scaling?: TensorScaling | undefined };

/** The same goes for outputs that scale it differently. */
function byScaling(
  { name }: ModelTensor,
  request: PlanRequest,
  scales: ChannelScales | undefined,
): ScaledRequest[] {
  if (scales === undefined) return [request];
  const parts = new Map<string | undefined, ScaledRequest>();
  for (const output of request.outputs.filter(({ types }) => types.has(name))) {
    const scaling = output.isScaled ? scales.scalingOf(name, output.types) : undefined;
    const outputs = [...(parts.get(scaling?.key)?.outputs ?? []), output];
    parts.set(scaling?.key, { ...request, outputs, scaling });
  }
  return [...parts.values()];
}

/** The bytes to read for a row group: none for generated numbers. */
function rangeBytes({ ranges }: RowGroup): number {
  return ranges.reduce((sum, { bytes }) => sum + bytes, 0);
}

interface DraftTask extends Task {
  /** The outputs that take its extents, and what each takes. */
  readonly taken: ReadonlyMap<OutputRequest, Blocks>;
  /** Whether some of its columns have next to no importance. */
  readonly isFaint: boolean;
  readonly extents: TaskExtents<Omit<Extent, 'placements'> & { placements: readonly Placement[] }>;
}

/** The tasks of a tensor. Those of one matrix share what they can, since a plan has up to a million. */
function draftTasks(tensor: ModelTensor, request: ScaledRequest): DraftTask[] {
  const { rowsPerSlice } = tensorRows(tensor.shape, tensor.headRows);
  const drafts: ((group: RowGroup) => DraftTask)[] = [];
  const cut = request.sketch === 'tensors' ? uncut : cutRowGroups;
  return cut(tensor).map((group) => {
    // A row group is in one slice, so it has one weight for each column.
    const matrix = Math.floor(group.rowStart / rowsPerSlice);
    drafts[matrix] ??= drafting(tensor, matrix, request);
    return drafts[matrix](group);
  });
}

/** Makes the tasks of a matrix, with every type that any output wants of its rows; not yet placed in the outputs. */
function drafting(
  tensor: ModelTensor,
  matrix: number,
  request: ScaledRequest,
): (group: RowGroup) => DraftTask {
  const { outputs, sha256 } = request;
  const { columns } = tensorRows(tensor.shape, tensor.headRows);
  const factors = request.sketch ? undefined : request.scaling?.of(matrix);
  const entry = request.importance?.get(tensor.name);
  const [slice, meansSlice] = [sliceOf(entry, matrix), sliceOf(entry?.means, matrix)];
  const { digest, span, heads } =
    request.gramOf?.(tensor.originalName ?? tensor.name, columns, matrix) ?? {};
  // The weights do not change copied or rounded blocks, so they must not change their ids.
  const weightsOf = ({ type }: Blocks): Uint8Array | undefined =>
    isMadeWithImportance(type, sourceType(tensor)) ? slice?.digest : undefined;
  // A sketch comes before the calibration, so its weights would show nothing.
  const measured = request.sketch ? undefined : slice?.weights;
  const hasGram = (digest ?? meansSlice) !== undefined;
  const mayRefine = hasGram && !(measured && hasMassiveInput(tensor.name, measured));
  const { wanted, taken } = listBlocks(outputs, tensor, mayRefine);
  const importance = slice && wanted.some(weightsOf) ? toDigested(slice) : undefined;
  const refines = wanted.some(({ isRefined }) => isRefined);
  const moments = refines && digest ? { digest, span } : undefined;
  const means = refines && meansSlice ? toDigested(meansSlice) : undefined;
  const headGram = moments && heads;
  const isFaint = Boolean(importance && measured && hasFaintColumns(measured));
  return (group) => {
    const inputs = !request.sketch && [
      ...inputFields(tensor, group, request),
      ...factorFields(factors),
    ];
    const extents = wanted.map((blocks) => {
      const { type, isRefined, keepsGrid } = blocks;
      const unit =
        inputs &&
        quantizeUnit(sha256, {
          tensor: tensor.name,
          group,
          columns,
          type,
          inputs,
          headRows: tensor.headRows,
          importance: weightsOf(blocks),
          ...(isRefined && { moments: digest, means: means?.digest }),
          headGram,
          keepsGrid,
        });
      const bytes = group.rows * rowBytes(type, columns);
      return {
        unit: unit || NO_UNIT,
        type,
        isRefined,
        bytes,
        placements: UNPLACED,
        ...(keepsGrid && { keepsGrid }),
      };
    });
    const memoryBytes = extents.reduce((sum, extent) => sum + extent.bytes, group.sourceBytes);
    return {
      tensor,
      group,
      columns,
      extents: taskExtents(extents),
      memoryBytes,
      importance,
      moments,
      taken,
      isFaint,
      ...(factors && { factors }),
      ...(means && { means }),
      ...(headGram && { headGram }),
    };
  };
}

function toDigested({ weights, digest }: NonNullable<ReturnType<typeof sliceOf>>): Digested {
  return { values: weights, digest };
}

/** Undefined if the task's Gram matrices have the usual spans, or if it has none. */
export function gramSpanOf({
  moments,
  means,
}: Pick<Task, 'moments' | 'means'>): number | undefined {
  return means ? MEANS_SPAN : moments?.span;
}

/** The distinct blocks that the outputs want of a tensor, and which output takes which. */
function listBlocks(outputs: readonly OutputRequest[], tensor: ModelTensor, mayRefine: boolean) {
  const wanted: Blocks[] = [];
  const taken = new Map<OutputRequest, Blocks>();
  for (const output of outputs) {
    const blocks = blocksOf(output, tensor, mayRefine);
    if (blocks === undefined) continue;
    taken.set(output, blocks);
    if (!wanted.some((other) => isAlike(other, blocks))) wanted.push(blocks);
  }
  return { wanted, taken };
}

const UNPLACED: readonly Placement[] = [];
const NO_UNIT = '' as UnitId;

type Blocks = Pick<Extent, 'type' | 'isRefined' | 'keepsGrid'>;

const isAlike = (a: Blocks, b: Blocks): boolean =>
  a.type === b.type && a.isRefined === b.isRefined && a.keepsGrid === b.keepsGrid;

/** What an output wants of a tensor. Blocks that are copied stay as they are. */
function blocksOf(
  output: OutputRequest,
  tensor: ModelTensor,
  mayRefine: boolean,
): Blocks | undefined {
  const type = output.types.get(tensor.name);
  if (type === undefined) return undefined;
  if (type === sourceType(tensor)) return { type };
  const isRefined = mayRefine && output.isRefined && isRefinable(type);
  const keepsGrid = output.keepsGrid && type === GRID_TYPE;
  return {
    type,
    ...(isRefined && { isRefined }),
    ...(keepsGrid && { keepsGrid }),
  };
}

/** Whether the weights of a tensor's columns change the blocks of `type` made of `source`. */
export function isMadeWithImportance(type: BlockTypeName, source: BlockTypeName): boolean {
  return usesImportance(type) && type !== source;
}

/** The inputs of a unit besides its parameters: leaves of the source, or the numbers themselves. */
function inputFields(tensor: ModelTensor, group: RowGroup, request: PlanRequest): Field[] {
  if (tensor.source.kind === 'generated') {
    return ['generated', request.sha256(numberBytes(tensor.source.values))];
  }
  const pieces = group.ranges.map((range) => ({
    ...range,
    fileDigest: digestOf(request.fileDigests, range.file),
  }));
  return sourceFields(tensor, pieces);
}

/** The digest of a file that a plan needs. */
export function digestOf(digests: ReadonlyMap<string, string>, file: string): string {
  const digest = digests.get(file);
  assert(digest !== undefined, `no digest of ${file}`);
  return digest;
}

interface TakenExtent {
  readonly extent: DraftTask['extents'][TaskExtentIndex];
  readonly task: number;
  readonly of: DraftTask;
}

/** In one pass, since each part of a split output takes few of the tasks. */
function extentsByOutput(tasks: readonly DraftTask[], outputs: readonly OutputRequest[]) {
  const taken = new Map(outputs.map((output): [OutputRequest, TakenExtent[]] => [output, []]));
  for (const [task, of] of tasks.entries()) {
    for (const [output, blocks] of of.taken) {
      const extent = of.extents.find((each) => isAlike(each, blocks));
      if (extent !== undefined) taken.get(output)?.push({ extent, task, of });
    }
  }
  return taken;
}

/** Gives every extent that `output` takes its offset, and records the placement in the task. */
function placeExtents(
  output: OutputRequest,
  index: number,
  taken: readonly TakenExtent[],
  { sha256, sketch, part }: PlanRequest,
): PlannedOutput {
  const starts = new Map(output.layout.tensors.map((tensor) => [tensor.name, tensor.offset]));
  const placed = taken.map(({ extent, task, of: { tensor, group, columns } }) => {
    const start = starts.get(tensor.name);
    assert(start !== undefined, `the layout of ${output.file} has no ${tensor.name}`);
    return { extent, task, offset: start + group.rowStart * rowBytes(extent.type, columns) };
  });
  placed.sort((a, b) => a.offset - b.offset);
  const extents = outputExtents(placed).map(({ extent, task, offset }, position) => {
    // Unlike `push`, this reserves no spare space.
    extent.placements = extent.placements.concat({ output: index, extent: position });
    return { unit: extent.unit, task, offset, bytes: extent.bytes };
  });
  const { file, layout } = output;
  const header = part ? new Uint8Array() : layout.header;
  const id = sketch ? new Uint8Array() : outputId(sha256, header, layout.fileBytes, extents);
  return { file, layout, extents: outputExtents(extents), id };
}

/** `PlannedOutput.arithmetic` for the outputs of these tasks. */
function arithmeticFor(tasks: readonly DraftTask[], { sha256, selfTests }: PlanRequest) {
  const read = new Set(tasks.map(({ tensor }) => sourceType(tensor)));
  const faint = new Set(tasks.flatMap(({ tensor, isFaint }) => (isFaint ? tensor.name : [])));
  return ({ types, isRefined, keepsGrid }: OutputRequest): string | undefined => {
    const hasFarValues = [...faint].some((name) => affineTypes.has(types.get(name) ?? ''));
    return blocksArithmetic(sha256, selfTests?.types ?? {}, [
      ...types.values(),
      ...read,
      ...(hasFarValues ? [FAR_VALUES] : []),
      ...(isRefined ? [REFINED] : []),
      ...(keepsGrid ? [SCALED] : []),
    ]);
  };
}
