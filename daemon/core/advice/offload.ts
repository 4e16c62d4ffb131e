/**
 * Predicts how llama.cpp's `--fit` splits a file between a graphics card and RAM.
 *
 *   model + tensor types ──▶ parts, in the order in which they go to the card ──▶ placeFile ──▶ Placement
 *
 * cluster-tests/offload/ compares the result with llama.cpp's.
 */

import type { Offload } from '../../../proto/events/score.ts';
import { DRIVER_BYTES, MARGIN_BYTES } from '../../../proto/reports/computer.ts';
import type { GpuMemory } from '../../../proto/requests/requests.ts';
import { isOfExperts, layerOf, outputTensor, tokenEmbedding } from '../models/categories.ts';
import {
  BATCH_TOKENS,
  contextOf,
  FITS_CONTEXT,
  hostOverheadBytes,
  layerStateBytes,
  lazyBytes,
  loadedLayers,
  numberAt,
  PER_LAYER_TABLE,
  type Sized,
  type TensorTypes,
  tensorSizes,
} from './memory.ts';

const MIB = 1024 ** 2;
// A smaller cache holds too few experts to be worth a command.
const EXPERT_CACHE_BYTES_MIN = 256 * MIB;
// In a split model, each side needs about this much for the activations that they exchange.
const EXCHANGE_BYTES = 64 * MIB;

/** The nominal bytes per second of an RTX 3060, and of two channels of DDR4-3200. */
export const BANDWIDTH = { vram: 360e9, ram: 51e9 } as const;

interface Tensor {
  readonly name: string;
  readonly bytes: number;
}

/** `--fit` moves a part as a whole. */
interface Part {
  /** This includes a layer's KV cache or recurrent state. */
  readonly bytes: number;
  /** Each token reads this many bytes of weights. */
  readonly activeBytes: number;
}

/** The card holds these shares of the experts' bytes, and of the other layer and output bytes. */
export interface CardShares {
  readonly experts: number;
  readonly dense: number;
}

export interface Placement {
  readonly shares: CardShares;
  readonly offload: Offload;
  /** The file could grow by this much and still fit; negative if it does not fit. */
  readonly spareBytes: number;
  /** The time to read a token's weights at `BANDWIDTH`. Only ratios of it are meaningful. */
  readonly readSeconds: number;
}

export function placeFile(model: Sized, types: TensorTypes, memory: GpuMemory): Placement {
  const context = memory.context ?? contextOf(model, FITS_CONTEXT);
  const { tableBytes, dense, experts } = splitIntoParts(
    model,
    types,
    layerStateBytes(model, context, memory.cacheType),
  );
  const parts = [...dense, ...experts];
  const buffers = computeBuffers(model, context, experts);
  // llama.cpp puts the encoders on the card as a whole.
  const { encoderBytes = 0 } = model;
  const usable = memory.vramBytes - DRIVER_BYTES - MARGIN_BYTES - encoderBytes;
  const spareVram = usable - buffers.whole.gpuBytes - sumBytes(parts);
  const isSplit = spareVram < 0;
  const buffer = isSplit ? buffers.split : buffers.whole;
  const onCard = takeWithin(parts, usable - buffer.gpuBytes);
  const inRam = parts.slice(onCard.length);
  const hostBytes = hostOverheadBytes(model, context, memory.cacheType);
  const cache = {
    mebibytes: Math.floor((usable - buffers.split.gpuBytes - sumBytes(dense)) / MIB),
    ramBytes: sumBytes(experts) + tableBytes + buffers.split.cpuBytes + hostBytes,
  };
  const canCache =
    isSplit &&
    cache.mebibytes * MIB >= EXPERT_CACHE_BYTES_MIN &&
    cache.ramBytes <= (memory.ramBytes ?? Number.POSITIVE_INFINITY);
  const offload = {
    gpuBytes: sumBytes(onCard) + buffer.gpuBytes + encoderBytes,
    cpuBytes: sumBytes(inRam) + tableBytes + buffer.cpuBytes,
    vramBytes: memory.vramBytes,
    isSplit,
    driverBytes: DRIVER_BYTES,
    marginBytes: MARGIN_BYTES,
    hostBytes,
    expertCache: canCache && experts.length > 0 ? cache : undefined,
  };
  const readSeconds = sumActive(onCard) / BANDWIDTH.vram + sumActive(inRam) / BANDWIDTH.ram;
  const shares = {
    experts: sumBytes(onCard.slice(dense.length)) / (sumBytes(experts) || 1),
    dense: sumBytes(onCard.slice(0, dense.length)) / sumBytes(dense),
  };
  if (memory.ramBytes === undefined) return { offload, shares, readSeconds, spareBytes: spareVram };
  const spareRam = memory.ramBytes - offload.cpuBytes - offload.hostBytes;
  // Free VRAM cannot make up for missing RAM, since the input tables never go to the card.
  const spareBytes = spareRam < 0 ? spareRam : spareRam + Math.max(0, spareVram);
  return { offload, shares, readSeconds, spareBytes };
}

/** The value of `--fits`, in whole GiB, with which a file fits beside the card. */
export function neededRamGb({ cpuBytes, hostBytes }: Offload): number {
  return Math.ceil((cpuBytes + hostBytes) / 1024 ** 3);
}

/** The card takes the output, then the layers from the last one down, then their experts from the first one up. */
function splitIntoParts(model: Sized, types: TensorTypes, stateBytes: readonly number[]) {
  const layers = loadedLayers(model).map((): Tensor[] => []);
  const head: Tensor[] = [];
  const tables: Tensor[] = [];
  const isTied = !types.some(([name]) => name === outputTensor);
  for (const tensor of tensorSizes(model, types)) {
    const layer = layerOf(tensor.name);
    if (layer !== undefined) layers[layer]?.push(tensor);
    else if (tensor.name === tokenEmbedding || tensor.name === PER_LAYER_TABLE) tables.push(tensor);
    else head.push(tensor);
    if (isTied && tensor.name === tokenEmbedding) head.push(tensor);
  }
  const denseLayers = layers.map((tensors, layer): Part => {
    const weights = sumBytes(tensors.filter(({ name }) => !isOfExperts(name)));
    return { bytes: weights + (stateBytes[layer] ?? 0), activeBytes: weights };
  });
  const activeShare =
    (numberAt(model, 'expert_used_count') ?? 1) / (numberAt(model, 'expert_count') || 1);
  const experts = layers.flatMap((tensors) =>
    tensors
      .filter(({ name }) => isOfExperts(name))
      .sort((a, b) => expertRank(a) - expertRank(b))
      .map(({ bytes }): Part => ({ bytes, activeBytes: activeShare * bytes })),
  );
  const output: Part = { bytes: sumBytes(head), activeBytes: sumBytes(head) };
  return {
    tableBytes: sumBytes(tables) - lazyBytes(model, types),
    dense: [output, ...denseLayers.toReversed()],
    experts,
  };
}

function expertRank({ name }: Tensor): number {
  return ['ffn_up', 'ffn_gate', 'ffn_down'].findIndex((kind) => name.includes(kind));
}

/** These formulas are fitted to what llama.cpp reserves with flash attention and one slot. */
function computeBuffers(model: Sized, context: number, experts: readonly Part[]) {
  const at = (key: string): number => numberAt(model, key) ?? 0;
  const batchBytes = (width: number): number => 4 * BATCH_TOKENS * width;
  const hidden = at('embedding_length');
  const mask = 2 * BATCH_TOKENS * context;
  const host = mask + batchBytes(4 * hidden);
  const expertWidth = Math.max(2 * hidden, 3 * at('expert_feed_forward_length'));
  const width = Math.max(3 * at('feed_forward_length'), at('expert_used_count') * expertWidth);
  const whole = { gpuBytes: host + batchBytes(width), cpuBytes: host };
  // For a prompt, experts in RAM are copied to the card one tensor at a time. Nemotron's take the space of two.
  const copies = model.shape.architecture.startsWith('nemotron_h') ? 2 : 1;
  const largest = experts.reduce((most, { bytes }) => Math.max(most, bytes), 0);
  const split = {
    gpuBytes: Math.max(whole.gpuBytes, mask + EXCHANGE_BYTES + copies * largest),
    cpuBytes: host + EXCHANGE_BYTES,
  };
  return { whole, split };
}

function takeWithin(parts: readonly Part[], budget: number): readonly Part[] {
  let used = 0;
  for (const [index, { bytes }] of parts.entries()) {
    used += bytes;
    if (used > budget) return parts.slice(0, index);
  }
  return parts;
}

function sumBytes(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

function sumActive(parts: readonly Part[]): number {
  return parts.reduce((sum, { activeBytes }) => sum + activeBytes, 0);
}
