/**
 * Estimates the memory for the forward pass of a layer, before its weights are available.
 *
 *   Layer + tokens + threads ──▶ scratchBytesMost ──▶ bytes that are enough
 *
 * The executor reports the exact amount once it has the weights (kernels/cpu/executor/executor.cpp). This mirrors
 * its buffers, each at the maximum over all instruction sets, so the result is an upper bound.
 */

import { planRegisters } from '../models/forward/registers.ts';
import { spansOf } from '../models/forward/with-gram.ts';
import type { Layer, Operation, Weight } from '../models/forward.ts';

interface UbatchSize {
  readonly chunks: number;
  /** Tokens per chunk. */
  readonly positions: number;
  readonly threads: number;
}

const FLOAT_BYTES = 4;
const POINTER_BYTES = 8;
// Tokens that are packed together, and those of the widest panel.
const SPAN_TOKENS = 256;
const PANEL_TOKENS_MAX = 32;
// In integers: the tokens of a span without and with AMX, and the bytes of a block of 256 columns.
const INTEGER_SPAN_TOKENS = [240, 256];
const INTEGER_BLOCK_BYTES = { I8: 320, I16: 576 };
// Queries of a block of attention, the tiles beside them, and the numbers after each of its rows.
const QUERIES = 64;
const SCORE_STRIDE = 80;
const ATTENTION_TILES = 65_536;
// An upper bound on the keys past the last token that a tile of scores may reach.
const SPARE_KEYS = 512;
// Rows of a batch of experts, and the experts of a batch whose last panel is a short one.
const BATCH_ROWS = 1024;
const SHORT_PANELS = 64;
// A large team has larger batches, and packs several chunks for a Gram matrix.
const THREAD_ROWS = 256;
const BATCH_ROWS_MAX = 8192;
const THREADS_PER_GRAM_CHUNK = 2;
// Logits of a token at a time.
const LOGIT_BLOCK = 256;
// Every buffer starts on a cache line, and kernels write whole lines past the end of their output.
const ALIGNMENT_BYTES = 65_536;

export const SCRATCH_EXCESS_MAX = 1.5;

/** At least the prepared layer's `scratchBytes`, and less than SCRATCH_EXCESS_MAX times that. */
export function scratchBytesMost(layer: Layer, size: UbatchSize): number {
  const { chunks, positions, threads } = size;
  const tokens = chunks * positions;
  const of = layer.operations.map((operation) => operationBytes(operation, layer, size));
  const most = (part: keyof Parts): number => Math.max(0, ...of.map((parts) => parts[part]));
  return (
    FLOAT_BYTES * registerWidth(layer) * tokens +
    threads * (POINTER_BYTES * (positions + 2 * SPAN_TOKENS) + 2048) +
    most('packed') +
    threads * (most('logits') + most('attention')) +
    most('experts') +
    gramScratch(layer, size) +
    ALIGNMENT_BYTES
  );
}

// The search for a micro-batch size asks about every layer many times.
const registerWidths = new WeakMap<Layer, number>();

function registerWidth(layer: Layer): number {
  const width = registerWidths.get(layer) ?? planRegisters(layer).width;
  registerWidths.set(layer, width);
  return width;
}

/** The packed chunks of the widest span. */
function gramScratch(
  { statistics, precision = 'I16' }: Layer,
  { chunks, positions, threads }: UbatchSize,
): number {
  const spans = statistics.flatMap(({ moments, columns, headWidth, span }) =>
    moments ? spansOf(columns, headWidth ?? span) : [],
  );
  if (spans.length === 0) return 0;
  const blocks = 128 * Math.ceil(Math.max(...spans) / 128) * Math.ceil(positions / 256);
  const packedChunks = Math.min(chunks, Math.ceil(threads / THREADS_PER_GRAM_CHUNK));
  return 2 * packedChunks * blocks * INTEGER_BLOCK_BYTES[precision];
}

interface Parts {
  readonly packed: number;
  readonly logits: number;
  readonly attention: number;
  readonly experts: number;
}

const nothing: Parts = { packed: 0, logits: 0, attention: 0, experts: 0 };

function operationBytes(operation: Operation, layer: Layer, size: UbatchSize): Parts {
  const tokens = size.chunks * size.positions;
  switch (operation.kind) {
    case 'product':
      return { ...nothing, packed: packedBytes(tokens, packingOf(layer, operation.weight)) };
    case 'loss': {
      const logits = FLOAT_BYTES * Math.min(SPAN_TOKENS, tokens) * LOGIT_BLOCK;
      const packed = packedBytes(tokens, packingOf(layer, operation.weight));
      return { ...nothing, packed, logits };
    }
    case 'compare': {
      const round = Math.min(
        SPAN_TOKENS,
        operation.first ? tokens : Math.ceil(tokens / 2) + size.chunks,
      );
      const side = (tensor: string): number =>
        packingOf(layer, tensor).bytes(round) + FLOAT_BYTES * round * LOGIT_BLOCK;
      return { ...nothing, logits: side(operation.weight) + side(operation.sourceWeight) };
    }
    case 'attention': {
      const scores = (size.positions + SPARE_KEYS) * SCORE_STRIDE;
      const [relativeWidth = 0] = weightOf(layer, operation.distances ?? '')?.shape ?? [];
      const distances = relativeWidth * (size.positions + 2 * QUERIES);
      const attention =
        FLOAT_BYTES * (QUERIES * operation.width + scores + distances + ATTENTION_TILES);
      return { ...nothing, attention };
    }
    case 'experts':
      return { ...nothing, experts: expertsBytes(operation, layer, size) };
    default:
      return nothing;
  }
}

/** How the input of a weight is packed. */
interface Packing {
  readonly spanTokens: readonly number[];
  readonly bytes: (tokens: number) => number;
}

function packingOf(layer: Layer, tensor: string): Packing {
  const { shape: [columns = 0] = [], isKeptF32 } = weightOf(layer, tensor) ?? {};
  if (layer.precision !== undefined && !isKeptF32) {
    const tokenBytes = Math.ceil(columns / 256) * INTEGER_BLOCK_BYTES[layer.precision];
    const bytes = (tokens: number): number => tokens * tokenBytes;
    return { spanTokens: INTEGER_SPAN_TOKENS, bytes };
  }
  // A number takes four bytes where it is multiplied in binary32.
  const bytes = (tokens: number): number =>
    FLOAT_BYTES * Math.ceil(tokens / PANEL_TOKENS_MAX) * PANEL_TOKENS_MAX * (columns + 2);
  return { spanTokens: [SPAN_TOKENS], bytes };
}

/** Whole spans. */
function packedBytes(tokens: number, { spanTokens, bytes }: Packing): number {
  const spans = spanTokens.map((span) => Math.min(span, tokens));
  return Math.max(...spans.map((span) => Math.ceil(tokens / span) * bytes(span)));
}

function expertsBytes(
  { gateUp, down, used }: Extract<Operation, { kind: 'experts' }>,
  layer: Layer,
  { chunks, positions, threads }: UbatchSize,
): number {
  const [inner = 0, hidden = 0, experts = 1] = weightOf(layer, down)?.shape ?? [];
  const assignments = chunks * positions * used;
  const teamRows = Math.min(THREAD_ROWS * threads, BATCH_ROWS_MAX);
  const rows = Math.min(Math.max(BATCH_ROWS, teamRows, positions), assignments);
  const short = Math.min(SHORT_PANELS, experts);
  const packed = (tensor: string): number => {
    const packing = packingOf(layer, tensor);
    return packedBytes(rows, packing) + short * packing.bytes(PANEL_TOKENS_MAX);
  };
  const [, gateUpRows = 0] = weightOf(layer, gateUp)?.shape ?? [];
  const numbers = rows * (gateUpRows + inner + hidden);
  // Token and row of each, cells of experts and chunks, pairs and segments of a batch.
  const places = 8 * assignments + 64 * (experts * chunks + rows);
  return FLOAT_BYTES * numbers + packed(gateUp) + packed(down) + places;
}

function weightOf({ weights }: Layer, tensor: string): Weight | undefined {
  return weights.find((weight) => weight.tensor === tensor);
}
