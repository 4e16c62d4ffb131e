/**
 * Plans the GGUF of an adapter alone, which llama.cpp loads with `--lora`.
 *
 *   the updates of a merge + the GGUF tensors of the base ──▶ planAdapterGguf ──▶ a pair of factors for each tensor
 *
 * A tensor's byte ranges tell which stored rows it has, so the factors follow each family's own conversion.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { SourceTensor } from '../checkpoint/checkpoint.ts';
import { familyOf, normalizeTensors } from '../models/families.ts';
import type { ModelTensor } from '../models/family.ts';
import { correctConfig, endsOf, saysTied } from '../models/infer-config.ts';
import { textConfig } from '../models/kit/hparams.ts';
import { tensorRows } from '../models/row-groups.ts';
import { formOf } from '../models/stored-form.ts';
import { plainName } from '../models/tensor-sources.ts';
import type { BaseModel } from './base-tensors.ts';
import { loraFaults } from './faults.ts';
import {
  countColumns,
  countElements,
  type Factor,
  type MergedTensor,
  type Update,
} from './merged-tensor.ts';

const EMBEDDING = 'token_embd.weight';
// A factor is built in memory, as F32.
const ELEMENTS_MAX = 2 ** 28;

/** Rows of a GGUF tensor, before its heads are interleaved, that get consecutive rows of an update. */
interface Span {
  readonly update: Update;
  readonly firstRow: number;
  readonly rows: number;
  readonly updateRow: number;
  /** Several updates of one matrix, such as a fused gate and up, take separate ranges of its rank. */
  readonly firstRank: number;
}

export interface FactorPair {
  readonly target: ModelTensor;
  readonly rank: number;
  readonly spans: readonly Span[];
}

/** A tensor of the file. */
export interface GgufFactor {
  readonly name: string;
  /** Fastest dimension first. */
  readonly shape: readonly number[];
  readonly pair: FactorPair;
  /** `left` has entries for each row of the target, `right` for each column. */
  readonly side: 'left' | 'right';
}

/** The name without its layer and suffix, as LoraRules.applied lists it. */
export const tensorKind = (name: string): string => name.replace(/^blk\.\d+\.|\.weight$/g, '');

export function needsMerge(
  { file, name }: Pick<SourceTensor, 'file' | 'name'>,
  why: string,
): FaultError {
  return new FaultError(loraFaults.needsMerge, { file, tensor: name, why });
}

/**
 * @param changed the tensors that training has changed
 * @throws FaultError QD-2237 with the first change that llama.cpp would not apply
 */
export function planAdapterGguf(base: BaseModel, changed: readonly MergedTensor[]) {
  const { family, tensors } = describeBase(base);
  const isTied = !tensors.some(({ name }) => name === 'output.weight');
  for (const tensor of changed) checkPlainLora(tensor, isTied);
  const byName = new Map(changed.map((tensor) => [tensor.base.name, tensor]));
  const pairs = tensors.flatMap((target) => planPair(target, byName) ?? []);
  for (const {
    target,
    spans: [span],
  } of pairs) {
    if (span === undefined || family.lora?.applied?.includes(tensorKind(target.name))) continue;
    const why = `llama.cpp may not apply factors for ${target.name} correctly`;
    throw needsMerge(span.update.right.tensor, why);
  }
  const placed = new Set(pairs.flatMap(({ spans }) => spans.map(({ update }) => update)));
  const lost = changed.flatMap(({ updates }) => updates).find((update) => !placed.has(update));
  if (lost !== undefined) throw needsMerge(lost.right.tensor, 'it is not part of the text model');
  return { architecture: family.architecture, factors: pairs.flatMap(listFactors) };
}

/** Needs neither the tokenizer nor any weight. */
function describeBase(base: BaseModel) {
  const parts = { ...base, ...normalizeTensors(base, base.config) };
  const ends = endsOf(parts);
  const isTied = ends.head === undefined || saysTied(base.config);
  const { config } = correctConfig(base.config, ends, { isTied, hasAnswers: true });
  const checkpoint = {
    ...parts,
    config,
    generationConfig: undefined,
    tokenizer: {},
    tokenizerConfig: {},
    chatTemplates: [],
  };
  const family = familyOf(checkpoint);
  // llama.cpp does not load MTP layers for plain generation, and then refuses their factors.
  const layers = Number(textConfig(config)['num_hidden_layers']);
  const isMtp = ({ name }: ModelTensor) => Number(/^blk\.(\d+)/.exec(name)?.[1]) >= layers;
  return {
    family,
    tensors: family.tensors(checkpoint).filter((tensor) => !isMtp(tensor)),
  };
}

function checkPlainLora(
  { name, saved, replacements, updates }: MergedTensor,
  isTied: boolean,
): void {
  const whole = saved ?? replacements[0]?.from;
  if (whole !== undefined)
    throw needsMerge(whole, 'the format cannot hold saved modules or trained tokens');
  for (const { magnitudes, left, right } of updates) {
    if (magnitudes !== undefined)
      throw needsMerge(magnitudes.tensor, 'the format cannot hold DoRA');
    if (left === undefined) throw needsMerge(right.tensor, 'the format cannot hold biases');
    if (isTied && /(?:embed_tokens|lm_head)\.weight$/.test(plainName(name))) {
      throw needsMerge(right.tensor, "the base model's embedding and head are one tensor");
    }
  }
}

function planPair(
  target: ModelTensor,
  changed: ReadonlyMap<string, MergedTensor>,
): FactorPair | undefined {
  const found = findSpans(target, changed);
  const factor = found[0]?.update.right.tensor;
  if (factor === undefined) return undefined;
  const { groups, run, ...otherSteps } = formOf(target) ?? {};
  if (Object.keys(otherSteps).length > 0) {
    throw needsMerge(factor, `quantd cannot rearrange factors for ${target.name}`);
  }
  const { columns, rowsPerSlice, slices } = tensorRows(target.shape);
  const ranks = new Array<number>(slices).fill(0);
  const firstRanks = new Map<Update, number>();
  const spans = found.map((span) => {
    const slice = Math.floor(span.firstRow / rowsPerSlice);
    const firstRank = firstRanks.getOrInsertComputed(span.update, () => ranks[slice] ?? 0);
    ranks[slice] = Math.max(ranks[slice] ?? 0, firstRank + span.update.rank);
    return { ...span, firstRank };
  });
  const rank = Math.max(...ranks);
  if (slices * rank * Math.max(columns, rowsPerSlice) > ELEMENTS_MAX) {
    throw needsMerge(
      factor,
      `a factor of ${target.name} would have more than ${ELEMENTS_MAX} elements`,
    );
  }
  return { target, rank, spans };
}

function findSpans({ source }: ModelTensor, changed: ReadonlyMap<string, MergedTensor>) {
  const spans: Omit<Span, 'firstRank'>[] = [];
  let bytesBefore = 0;
  for (const part of source.kind === 'checkpoint' ? source.parts : []) {
    const { base = part, updates = [] } = changed.get(part.saved?.name ?? part.name) ?? {};
    const rowBytes = (base.bytes / countElements(base.shape)) * countColumns(base.shape);
    const partRow = (part.offset - base.offset) / rowBytes;
    for (const update of updates) {
      const start = Math.max(partRow, update.firstRow);
      const rows = Math.min(partRow + part.bytes / rowBytes, update.firstRow + update.rows) - start;
      const firstRow = bytesBefore / rowBytes + start - partRow;
      if (rows > 0) spans.push({ update, firstRow, rows, updateRow: start - update.firstRow });
    }
    bytesBefore += part.bytes;
  }
  return spans;
}

function listFactors(pair: FactorPair): GgufFactor[] {
  const { target, rank } = pair;
  const [columns = 1, rows = 1, ...experts] = target.shape;
  const [a, b] = [`${target.name}.lora_a`, `${target.name}.lora_b`];
  const left = { pair, side: 'left', shape: [rank, rows, ...experts] } as const;
  // The embedding's rows are looked up, not multiplied.
  return target.name === EMBEDDING
    ? [
        { ...left, name: a },
        { pair, side: 'right', shape: [rank, columns], name: b },
      ]
    : [
        { pair, side: 'right', shape: [columns, rank, ...experts], name: a },
        { ...left, name: b },
      ];
}

/** Each update's scale goes into its left factor, since the file has only one alpha. */
export function buildFactor(
  { pair, side, shape }: GgufFactor,
  values: ReadonlyMap<SourceTensor, Float32Array>,
): Float32Array {
  const { target, rank, spans } = pair;
  const { columns, rowsPerSlice } = tensorRows(target.shape);
  const built = new Float32Array(countElements(shape));
  const copy = (
    factor: Factor,
    entry: number,
    count: number,
    scale: number,
    to: number,
    step: number,
  ) => {
    const from = values.get(factor.tensor) ?? [];
    const start = factor.start + entry * factor.step;
    for (let j = 0; j < count; j++)
      built[to + j * step] = scale * (from[start + j * factor.rankStep] ?? Number.NaN);
  };
  const [columnStep, rankStep] = target.name === EMBEDDING ? [rank, 1] : [1, columns];
  for (const { update, firstRow, rows, updateRow, firstRank } of spans) {
    if (side === 'left' && update.left !== undefined) {
      for (let row = 0; row < rows; row++) {
        const to = placeRow(target, firstRow + row) * rank + firstRank;
        copy(update.left, updateRow + row, update.rank, Math.fround(update.scale), to, 1);
      }
      continue;
    }
    const start = Math.floor(firstRow / rowsPerSlice) * rank * columns + firstRank * rankStep;
    for (let column = 0; column < columns; column++) {
      copy(
        update.right,
        column,
        update.rank,
        1,
        start + placeColumn(target, column) * columnStep,
        rankStep,
      );
    }
  }
  return built;
}

function placeRow({ headRows }: ModelTensor, row: number): number {
  if (headRows === undefined) return row;
  return row - (row % headRows) + interleave(row % headRows, headRows, 2);
}

function placeColumn(target: ModelTensor, column: number): number {
  const { groups = 1, run = 1 } = formOf(target) ?? {};
  const [columns = 1] = target.shape;
  return interleave(Math.floor(column / run), columns / run, groups) * run + (column % run);
}

/** The position of one of `count` items after their groups have been interleaved. */
function interleave(item: number, count: number, groups: number): number {
  const size = count / groups;
  return (item % size) * groups + Math.floor(item / size);
}
