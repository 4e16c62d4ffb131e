/**
 * Determines a mix's size, name and allowed types before anything is measured.
 *
 *   sizes of the request + model ──▶ targetsOf ──▶ Target of each  (read next: choose-mix.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { hintOf } from '../../../proto/remedy.ts';
import {
  type GpuMemory,
  isMemoryLimit,
  type MemoryLimit,
  type MixSize,
} from '../../../proto/requests/requests.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { assert } from '../../util/assert.ts';
import { lazyBytes, PER_LAYER_TABLE } from '../advice/memory.ts';
import { spareBytes, VRAM_HINT } from '../advice/memory-limit.ts';
import { type CardShares, neededRamGb, placeFile } from '../advice/offload.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../gguf/block-types.ts';
import { GRID_TYPE } from '../importance/channel-scales.ts';
import { hasMeans, type Importance, type TensorImportance } from '../importance/importance.ts';
import { isOfExperts, layerOf, mayBeQuantized, tokenEmbedding } from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import type { Forward } from '../models/forward.ts';
import { mtpLayerNumbers } from '../models/from-gguf/drop-mtp.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { sourceType } from '../models/row-groups.ts';
import type { OutputPlan } from '../plan/outputs.ts';
import { suffixOf } from '../recipe/best.ts';
import { type Ftype, parseFtype } from '../recipe/ftypes.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import type { Steps } from '../recipe/steps.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { mixFaults } from './faults.ts';
import { isKnownKind } from './sensitivity-table.ts';
import { activeWeights, estimateActiveWeights, placedTime, SLOWDOWN_MAX } from './speed.ts';

export interface Mixing {
  readonly model: Model;
  /** Undefined if all mixes are estimated. */
  readonly forward: Forward | undefined;
  readonly importance: Importance;
  /** The machine that will run the mixes; absent for a CPU alone. */
  readonly gpu?: GpuMemory | undefined;
  /** The files of an output, as the run would write them. */
  readonly plan: (output: RecipeOutput) => readonly OutputPlan[];
}

/** A tensor whose type the search chooses. */
export interface FreeTensor {
  readonly tensor: ModelTensor;
  readonly importance: TensorImportance | undefined;
  /** The smallest first. */
  readonly types: readonly BlockTypeName[];
  /** Whether smaller types are left out, since some of its experts have hardly seen a token. */
  readonly isGuarded: boolean;
  /** Whether it must not get the type that keeps a 4-bit grid. */
  readonly excludesGrid?: boolean;
  /** The weights that one token is multiplied by. */
  readonly active: number;
}

export interface Target {
  readonly name: string;
  /** The ordinary type that is nearest in size. */
  readonly ftype: Ftype;
  /** The largest one that is no larger. */
  readonly plain: Ftype;
  /** Whether a table stands in for the probes. */
  readonly isEstimated: boolean;
  readonly refine: boolean;
  /** Whether its channels are scaled; only a refined mix's can be. */
  readonly scale: boolean;
  /** The total size of its files. */
  readonly bytes: number;
  /** The card that it is made for. */
  readonly gpu: GpuMemory | undefined;
  /** It must also fit this card and RAM, which depends on its types as well as its size. */
  readonly gpuLimit: GpuMemory | undefined;
  /** How much of the nearest ordinary type lies on the card; undefined without one. */
  readonly shares: CardShares | undefined;
  readonly free: readonly FreeTensor[];
  /** What a token may take in these tensors, as speed.ts counts it. */
  readonly timeMax: number;
  /** The types of matrices that no token passes, such as those of an MTP layer. */
  readonly fixed: ReadonlyMap<string, BlockTypeName>;
  readonly notices: readonly string[];
}

// Of two types with the same size, the first names the mix.
const NAMES =
  'Q8_0 Q6_K Q5_K_M Q5_K_S Q4_K_M Q4_K_S IQ4_XS Q3_K_M Q3_K_L Q3_K_S IQ3_XXS Q2_K IQ2_M IQ2_S IQ2_XS IQ2_XXS';
const WIDE_TYPES = ['Q2_K', 'Q3_K', 'IQ4_XS', 'Q4_K', 'Q5_K', 'Q6_K', 'Q8_0'] as const;
// Slow to quantize and to run, so only for files below Q3_K_S. They need importance.
const GRID_TYPES = ['IQ2_XXS', 'IQ2_XS', 'IQ2_S', 'IQ3_XXS', 'IQ3_S'] as const;
const NARROW_TYPES = ['IQ4_NL', 'Q4_1', 'Q5_0', 'Q5_1', 'Q8_0'] as const;
// People choose these for their hardware, so `--best` keeps them.
const KEPT_TYPES = ['Q4_0', 'Q4_1', 'IQ4_NL'];
// With fewer tokens an expert's importance is noise, as `coverage` events count it.
const SEEN_TOKENS = 32;
// From this type on, wrong importance does little harm.
const SAFE_TYPE = 'IQ4_XS';

// A size below this was typed without its unit.
const BARE_NUMBER_MAX = 100_000;

/** The share of its size that a mix may leave unused. */
export const SLACK = 0.005;

/**
 * For `inTurns`: with a large vocabulary, laying out all ordinary types takes seconds.
 * @throws FaultError if a size is out of reach, or two have one name
 */
export function* targetsOf(sizes: readonly MixSize[], mixing: Mixing): Generator<void, Target[]> {
  const ordinary: Ordinary[] = [];
  for (const name of NAMES.split(' ')) {
    ordinary.push(ordinaryOf(name, mixing));
    yield;
  }
  const targets: Target[] = [];
  for (const size of sizes) {
    const forward = size.estimated ? undefined : mixing.forward;
    targets.push(targetOf(size, ordinary, { ...mixing, forward }));
    yield;
  }
  const twice = targets.find(({ name }, at) => targets.findIndex((one) => one.name === name) < at);
  if (twice !== undefined) throw new FaultError(mixFaults.sameName, { why: twice.name });
  return targets;
}

interface Ordinary {
  readonly ftype: Ftype;
  readonly bytes: number;
  readonly types: ReadonlyMap<string, BlockTypeName>;
}

/** Bits per weight count the tensors alone, so the header is added. */
function fileBytesOf(
  size: { bytes: number } | { bitsPerWeight: number },
  { model, plan }: Mixing,
): number {
  if ('bytes' in size) return size.bytes;
  const weights = model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0);
  const files = plan({ name: 'Q8_0', ftype: parseFtype('Q8_0'), options: defaultOptions });
  const headerBytes = files.reduce((sum, { layout }) => sum + layout.dataStart, 0);
  return headerBytes + Math.floor((weights * size.bitsPerWeight) / 8);
}

function ordinaryOf(name: string, { plan }: Mixing, steps?: Steps): Ordinary {
  const ftype = parseFtype(name);
  const files = plan({ name: ftype.name, ftype, options: defaultOptions, ...steps });
  return { ftype, bytes: bytesOf(files), types: new Map(files.flatMap(({ types }) => [...types])) };
}

export function bytesOf(files: readonly OutputPlan[]): number {
  return files.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
}

/** The size of the file that a memory allows, with the tables of the largest ordinary type that fits. */
function fittingBytes(
  limit: MemoryLimit,
  bySize: readonly Ordinary[],
  { model }: Mixing,
): { readonly bytes: number; readonly below: Ordinary | undefined; readonly missingBytes: number } {
  const spares = bySize.map(({ bytes, types }) =>
    spareBytes(model, { bytes, types: [...types] }, limit),
  );
  const index = spares.findIndex((spare) => spare >= 0);
  const below = bySize[index];
  const bytes = below === undefined ? 0 : below.bytes + (spares[index] ?? 0);
  return { bytes, below, missingBytes: -(spares.at(-1) ?? 0) };
}

/** @param need what the smallest type lacks, such as "even IQ2_XXS needs 1 GiB more" */
function tooLittleMemory(need: string, limit: MemoryLimit, mixing: Mixing): FaultError {
  const { model } = mixing;
  if ('fitsBytes' in limit) {
    const why = `${need} memory than the ${sizeText(limit.fitsBytes)} that you gave`;
    const hasExperts = model.tensors.some(({ name }) => isOfExperts(name));
    const hint = `${hintOf(mixFaults.tooSmall)}; ${VRAM_HINT}`;
    return new FaultError(mixFaults.tooSmall, { why, ...(hasExperts && { hint }) });
  }
  const { offload } = placeFile(model, [...ordinaryOf('Q4_K_M', mixing).types], limit);
  const reserved = sizeText(offload.driverBytes + offload.marginBytes);
  const why =
    limit.ramBytes === undefined
      ? `${need} VRAM than the card has, after ${reserved} for the driver and llama.cpp's margin`
      : `${need} RAM than the ${sizeText(limit.ramBytes)} that you gave`;
  const hint = `repeat the command with --fits ${neededRamGb(offload)}GB: that much free RAM beside the card holds a file of Q4_K_M's size`;
  return new FaultError(mixFaults.tooSmall, { why, hint });
}

interface Sizing {
  /** The size of the file. */
  readonly asked: number;
  /** The largest ordinary type that fits: with its types the mix fits too. */
  readonly below: Ordinary;
  readonly notices: readonly string[];
}

/** @throws FaultError tooSmall, tooLarge */
function sizeMix(size: MixSize, bySize: readonly Ordinary[], mixing: Mixing): Sizing {
  const [largest, smallest] = [bySize[0], bySize.at(-1)];
  assert(largest !== undefined && smallest !== undefined, 'there are ordinary types');
  const isAbove = (bytes: number): boolean => largest.bytes < bytes * (1 - SLACK);
  if (isMemoryLimit(size)) {
    const { bytes, below, missingBytes } = fittingBytes(size, bySize, mixing);
    if (below === undefined) {
      const need = `even ${smallest.ftype.name} (${sizeText(smallest.bytes)}) needs ${sizeText(missingBytes)} more`;
      throw tooLittleMemory(need, size, mixing);
    }
    const roomy = isAbove(bytes) ? ['even Q8_0 fits this memory, so the mix has its size'] : [];
    return { asked: bytes, below, notices: roomy };
  }
  // Steps add keys to the header, which must not cost a file with kept types one of them.
  const scale = size.refine && keepsTypes(size) && !size.unscaled;
  const steps = { refine: isRefined(size, mixing), scale };
  const asked =
    'type' in size ? ordinaryOf(size.type, mixing, steps).bytes : fileBytesOf(size, mixing);
  const below = bySize.find(({ bytes }) => bytes <= asked);
  if (below === undefined) {
    const isBare = 'bytes' in size && asked < BARE_NUMBER_MAX;
    const wanted = isBare ? `${asked} bytes` : sizeText(asked);
    const hint =
      'give the size with a unit, and a point for decimals: --size 4.5GB (a comma separates sizes)';
    throw new FaultError(mixFaults.tooSmall, {
      why: `you asked for ${wanted}, but ${smallest.ftype.name} is ${sizeText(smallest.bytes)}`,
      ...(isBare && { hint }),
    });
  }
  if (isAbove(asked)) {
    const why = `${largest.ftype.name} is ${sizeText(largest.bytes)}`;
    throw new FaultError(mixFaults.tooLarge, { why });
  }
  return { asked, below, notices: [] };
}

function targetOf(size: MixSize, ordinary: readonly Ordinary[], mixing: Mixing): Target {
  const bySize = ordinary.toSorted((a, b) => b.bytes - a.bytes);
  const { asked, below, notices } = sizeMix(size, bySize, mixing);
  const bytes = Math.min(asked, bySize[0]?.bytes ?? asked);
  const off = (one: Ordinary): number => Math.abs(one.bytes - bytes);
  const nearest = ordinary.reduce((best, one) => (off(one) < off(best) ? one : best));
  const ftype = 'type' in size ? parseFtype(size.type) : nearest.ftype;
  const isSmall = ordinary.some((one) => one.ftype.name === 'Q3_K_S' && bytes < one.bytes);
  const active = activeWeightsOf(mixing);
  // A table that is read from the disk keeps its type: bytes that it gave up would take memory elsewhere.
  const isLazy = isMemoryLimit(size) && lazyBytes(mixing.model, [...below.types]) > 0;
  const kept = keepsTypes(size) ? ordinaryOf(ftype.name, mixing) : undefined;
  const searched = tensorsOf({ below: kept ?? below, isSmall, isLazy }, active, mixing);
  const tensors = kept ? keepTypes(searched, kept) : searched;
  const rival = kept ?? ordinary.find((one) => one.ftype.name === ftype.name) ?? nearest;
  const gpu =
    'vramBytes' in size
      ? {
          vramBytes: size.vramBytes,
          ramBytes: size.ramBytes,
          context: size.context,
          cacheType: size.cacheType,
        }
      : mixing.gpu;
  const placement = gpu && placeFile(mixing.model, [...rival.types], gpu);
  const shares = placement?.shares;
  // If the card holds a type alone, it must hold that type's mix too.
  const staysOnCard = gpu !== undefined && 'type' in size && !placement?.offload.isSplit;
  const cardLimit = staysOnCard
    ? { vramBytes: gpu.vramBytes, context: gpu.context, cacheType: gpu.cacheType }
    : undefined;
  return {
    name: ftype.name + suffixOf(size),
    ftype,
    plain: 'type' in size ? ftype : below.ftype,
    isEstimated: mixing.forward === undefined,
    refine: isRefined(size, mixing),
    scale: size.refine === true && !size.unscaled,
    bytes,
    gpu,
    gpuLimit: 'vramBytes' in size ? size : cardLimit,
    shares,
    notices,
    ...tensors,
    timeMax: timeLimit(rival, { bytes, shares, ...tensors }, active),
  };
}

function activeWeightsOf({ model, forward }: Mixing): Map<string, number> {
  return forward ? activeWeights(model, forward) : estimateActiveWeights(model);
}

type Tensors = Pick<Target, 'free' | 'fixed'>;

function isRefined({ refine, estimated }: MixSize, { importance }: Mixing): boolean {
  return refine === true || (estimated === true && hasMeans(importance));
}

function keepsTypes(size: MixSize): boolean {
  const isBest = size.refine === true || size.estimated === true;
  return isBest && 'type' in size && KEPT_TYPES.includes(parseFtype(size.type).name);
}

/** Leaves each tensor the type that names the plain file, and the larger one that it may have there. */
function keepTypes({ free, fixed }: Tensors, { ftype, types: plain }: Ordinary): Tensors {
  const kept = free.map((one) => {
    const types = [...new Set([ftype.type, plain.get(one.tensor.name) ?? ftype.type])];
    return { ...one, types, isGuarded: false, excludesGrid: ftype.type !== GRID_TYPE };
  });
  return { free: kept, fixed };
}

/** A mix that is larger than its rival may be slower by as much. */
function timeLimit(
  rival: Ordinary,
  { bytes, free, shares }: Pick<Target, 'bytes' | 'free' | 'shares'>,
  active: ReadonlyMap<string, number>,
): number {
  const searched = new Set(free.map(({ tensor }) => tensor.name));
  const slowdown = SLOWDOWN_MAX * Math.max(1, bytes / rival.bytes);
  return [...rival.types].reduce((sum, [name, type]) => {
    const time = (active.get(name) ?? 0) * placedTime(name, type, shares);
    return sum + time * (searched.has(name) ? slowdown : slowdown - 1);
  }, 0);
}

function tensorsOf(
  { below, isSmall, isLazy }: { below: Ordinary; isSmall: boolean; isLazy: boolean },
  active: ReadonlyMap<string, number>,
  mixing: Mixing,
): Tensors {
  const { model, importance: matrix } = mixing;
  const passed = listPassed(mixing);
  const free: FreeTensor[] = [];
  const fixed = new Map<string, BlockTypeName>();
  for (const tensor of model.tensors) {
    const { name, shape } = tensor;
    const ordinary = below.types.get(name);
    // The search may change a Q8_0 tensor even if the plain type would copy it.
    const isCopied = ordinary === sourceType(tensor) && ordinary !== 'Q8_0';
    if (ordinary === undefined || isCopied) continue;
    if (!mayBeQuantized(name, shape, model.shape)) continue;
    const isKept = isLazy && name === PER_LAYER_TABLE;
    if (isKept || !passed.has(name) || !blockTypes[ordinary].quantized) {
      fixed.set(name, ordinary);
      continue;
    }
    const importance = (name === tokenEmbedding && matrix.tied) || matrix.tensors.get(name);
    const own = freeTensor(tensor, importance, ordinary, isSmall);
    free.push({
      ...own,
      types: cautiousTypes(own, ordinary, mixing),
      active: active.get(name) ?? 0,
    });
  }
  return { free, fixed };
}

/** Without a probe, nothing says how few bits an unknown kind can bear, so it gets no fewer than in the ordinary type. */
function cautiousTypes(
  { tensor, types }: Pick<FreeTensor, 'tensor' | 'types'>,
  ordinary: BlockTypeName,
  { forward }: Mixing,
): readonly BlockTypeName[] {
  if (forward !== undefined || isKnownKind(tensor.name)) return types;
  return types.filter((type) => bitsOf(type) >= bitsOf(ordinary));
}

/** The tensors that a token passes. */
function listPassed({ model, forward }: Mixing): Set<string | undefined> {
  if (forward === undefined) return listEstimated(model);
  const { embedding, layers, head } = forward;
  const weights = [
    ...embedding.lookups.map(({ table }) => table),
    ...[...layers, head].flatMap((layer) => layer.weights),
  ];
  return new Set(weights.flatMap(({ tensor, joined }) => [tensor, joined]));
}

/** No token passes an MTP layer, and an unknown tensor outside the layers may be of any use. */
function listEstimated(model: Model): Set<string | undefined> {
  const drafting = mtpLayerNumbers(model);
  const names = model.tensors.map(({ name }) => name);
  return new Set(
    names.filter((name) => {
      const layer = layerOf(name);
      return layer === undefined ? isKnownKind(name) : !drafting.includes(layer);
    }),
  );
}

function freeTensor(
  tensor: ModelTensor,
  importance: TensorImportance | undefined,
  ordinary: BlockTypeName,
  isSmall: boolean,
): Omit<FreeTensor, 'active'> {
  const isWide = (tensor.shape[0] ?? 0) % blockTypes.Q4_K.blockElements === 0;
  const grids = isWide && isSmall && importance ? GRID_TYPES : [];
  const all = [...grids, ...(isWide ? WIDE_TYPES : NARROW_TYPES)];
  const isUnseen = isOfExperts(tensor.name) && (importance?.tokensMin ?? SEEN_TOKENS) < SEEN_TOKENS;
  const least = isUnseen ? Math.min(bitsOf(SAFE_TYPE), bitsOf(ordinary)) : 0;
  const safe = all.filter((type) => bitsOf(type) >= least);
  const isSmaller = safe.every((type) => bitsOf(ordinary) < bitsOf(type));
  const types = [...(isSmaller ? [ordinary] : []), ...safe].sort((a, b) => bitsOf(a) - bitsOf(b));
  return { tensor, importance, types, isGuarded: safe.length < all.length };
}

export function bitsOf(type: BlockTypeName): number {
  const { blockElements } = blockTypes[type];
  return (8 * rowBytes(type, blockElements)) / blockElements;
}

export function tensorBytes({ shape }: ModelTensor, type: BlockTypeName): number {
  return (elementsOf(shape) * bitsOf(type)) / 8;
}
