/**
 * Decides what the options imply, once `--like` and a recipe have been resolved.
 *
 *   QuantizeRequest + the recipe's outputs + the model's sizes ──▶ withImplied ──▶ withMixSizes ──▶ complete-request.ts
 *
 * The rest of a run sees only sizes, outputs with their steps, and a calibration that something needs.
 */

import { recipeFile } from '../../../proto/formats/recipe-file.ts';
import {
  isMemoryLimit,
  type MemoryLimit,
  type MixSize,
  type QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import { blockTypes, rowBytes } from '../gguf/block-types.ts';
import { canonicalJson } from '../ids/canonical.ts';
import {
  ESTIMATED_SUFFIX,
  type Ftype,
  OLD_DEFAULT_SUFFIX,
  parseFtype,
  parseTypeName,
  type TypeName,
  UNSCALED_SUFFIX,
} from './ftypes.ts';
import { type RecipeOutput, usesImatrix } from './recipe.ts';

// `llama-cli -hf` and Ollama take this type unless they are told otherwise, so it is always made.
export const DEFAULT_TYPE = 'Q4_K_M';
/**
 * What the best file of that type stands for in a release. The first is the default download. The scaled one stays
 * beside it, since scaling gains more than 5 % in llama.cpp (docs/internals/settings.md).
 */
export const DEFAULT_FILES: readonly string[] = ['Q4_K_M-MR', 'Q4_K_M_MIXR'];
// Of two types with nearly the same size, the earlier one is made.
const LADDER = [DEFAULT_TYPE, 'Q6_K', 'Q5_K_M', 'Q3_K_M', 'Q2_K', 'IQ4_XS', 'IQ2_M'];
const PLAIN = ['Q8_0'];
// Above this an imatrix gains little.
const CALIBRATED_BITS_MAX = 6;
// With narrow rows or experts in MXFP4, several types have nearly the same size.
const STEP_MIN = 0.02;

export interface ModelSizes {
  /** The size of the file of a plain type. */
  readonly bytesOf: (type: string) => number;
  /** Whether that file runs in this memory. */
  readonly fits: (type: string, limit: MemoryLimit) => boolean;
}

/** What `--best` and the names that end in _MIXR make of a size. */
function bestOf(size: MixSize): MixSize {
  return size.estimated ? size : { ...size, refine: true };
}

/** Every mix becomes the one that needs no pass through the model. @throws FaultError unknownFtype */
export function withEstimatedMixes(asked: QuantizeRequest): QuantizeRequest {
  const request = withMixSizes(asked);
  const sizes = request.sizes?.map(({ refine, unscaled, isDefault, ...size }): MixSize => {
    return { ...size, estimated: true };
  });
  return withMixSizes({ ...request, sizes });
}

interface Implied {
  readonly request: QuantizeRequest;
  readonly notices: readonly string[];
}

/**
 * @param stated the outputs of the request's recipe, or the output of `--like`
 * @param model undefined if no mix can be made of it
 * @throws FaultError unknownFtype
 */
export function withImplied(
  asked: QuantizeRequest,
  stated: readonly RecipeOutput[],
  model: ModelSizes | undefined,
): Implied {
  const sized = { ...asked, sizes: listSizes(asked) };
  const { request, notices } = model ? expandBest(sized, model) : { request: sized, notices: [] };
  const isIdle = isCalibrationIdle(asked, request, stated);
  return { request: isIdle ? { ...request, calibration: undefined } : request, notices };
}

/** Drops the calibration and `best` that a release gets by default, if this model or these types gain nothing from them. */
export function withUsefulPreset(request: QuantizeRequest, canCalibrate: boolean): QuantizeRequest {
  const { best, types } = request;
  if (canCalibrate && (best || types.some(gainsFromImatrix))) return request;
  return { ...request, types: best ? PLAIN : types, best: undefined, calibration: undefined };
}

/** @throws FaultError unknownFtype */
export function gainsFromImatrix(name: string): boolean {
  const { type } = parseTypeName(name).ftype;
  const { blockElements } = blockTypes[type];
  return 8 * rowBytes(type, blockElements) <= CALIBRATED_BITS_MAX * blockElements;
}

/** The card alone sets the size only if nothing else does. */
export function listSizes({ sizes, gpu, types, recipe }: QuantizeRequest): MixSize[] | undefined {
  return sizes ?? (gpu !== undefined && types.length === 0 && !recipe ? [gpu] : undefined);
}

/** `--best`, a size and `--like` bring a calibration along, before anyone knows which types they stand for. */
function isCalibrationIdle(
  asked: QuantizeRequest,
  { types, sizes }: QuantizeRequest,
  stated: readonly RecipeOutput[],
): boolean {
  const isImplied = asked.best || asked.like || listSizes(asked);
  if (!isImplied || sizes !== undefined) return false;
  const isExact = asked.tensorTypes.length === 0 && !stated.some(usesImatrix);
  return (
    isExact && types.map(parseTypeName).every(({ ftype, isMix }) => !isMix && isLossless(ftype))
  );
}

function expandBest(request: QuantizeRequest, model: ModelSizes): Implied {
  const { best, refine, recipe, types, sizes = [] } = request;
  const isRoomy = (size: MixSize): boolean => isMemoryLimit(size) && model.fits('Q8_0', size);
  const hasOnlySizes = types.length === 0 && recipe === undefined;
  // A mix as large as Q8_0 would leave `--refine` nothing to do.
  const isBlocked = refine && hasOnlySizes && sizes.length > 0 && sizes.every(isRoomy);
  if (!best && !isBlocked) return { request, notices: [] };
  if (hasOnlySizes && sizes.length === 0) {
    const ladder = ladderOf(model).flatMap((type) =>
      type === DEFAULT_TYPE ? DEFAULT_FILES.map(bestOfName) : bestOf({ type }),
    );
    return { request: { ...request, types: PLAIN, sizes: ladder }, notices: [] };
  }
  const wanted = [...types.map((type) => ({ type })), ...sizes].map((size) => {
    if (!('type' in size)) return isRoomy(size) ? 'Q8_0' : bestOf(size);
    const name = parseTypeName(size.type);
    return isLossless(name.ftype) ? name.ftype.name : bestOf({ ...size, ...sizeOf(name) });
  });
  const plain = [...new Set(wanted.filter((each) => typeof each === 'string'))];
  const mixes = wanted.filter((each) => typeof each !== 'string');
  const isPlain = mixes.length === 0 && recipe === undefined;
  const idle = isPlain && { refine: undefined };
  return {
    request: {
      ...request,
      ...idle,
      types: plain,
      sizes: mixes.length > 0 ? mixes : undefined,
    },
    notices: sizes.some(isRoomy) ? ['Q8_0 fits this memory, and no mix would be better'] : [],
  };
}

function sizeOf({ name, ftype }: TypeName): MixSize {
  return {
    type: ftype.name,
    ...(name.endsWith(UNSCALED_SUFFIX) && { unscaled: true }),
    ...(name.endsWith(OLD_DEFAULT_SUFFIX) && { isDefault: true }),
    ...(name.endsWith(ESTIMATED_SUFFIX) && { estimated: true }),
  };
}

function bestOfName(name: string): MixSize {
  return bestOf(sizeOf(parseTypeName(name)));
}

/** The inverse of `sizeOf`. */
export function suffixOf({ refine, unscaled, isDefault, estimated }: MixSize): string {
  if (estimated) return ESTIMATED_SUFFIX;
  if (!refine) return '_MIX';
  if (unscaled) return UNSCALED_SUFFIX;
  return isDefault ? OLD_DEFAULT_SUFFIX : '_MIXR';
}

/** Undefined if its name depends on the model. */
export function nameOfSize(size: MixSize): string | undefined {
  return 'type' in size ? parseFtype(size.type).name + suffixOf(size) : undefined;
}

/** The name among these that llama.cpp and Ollama download by default. */
export function findDefaultFile(names: readonly string[]): string | undefined {
  // llama.cpp takes the first file in the listing, where a dash comes before a dot.
  const tagged = names.filter((name) => `${name.toUpperCase()}-`.startsWith(`${DEFAULT_TYPE}-`));
  return tagged
    .map((name) => `${name}.`)
    .toSorted()[0]
    ?.slice(0, -1);
}

/**
 * Gives a release with a best Q4_K_M its default download, unless another file has that tag.
 * @param request as `withImplied` returns it, with the outputs that the release keeps and the content of its recipe
 */
export function withDefaultFile(request: QuantizeRequest): QuantizeRequest {
  const { best, types, recipe, sizes = [] } = request;
  const scaled = `${DEFAULT_TYPE}_MIXR`;
  const has = (name: string): boolean => sizes.some((size) => nameOfSize(size) === name);
  if (!best || !(has(scaled) || has(DEFAULT_TYPE + ESTIMATED_SUFFIX))) return request;
  const stated = recipe && 'plain' in recipe ? recipeFile.parse(recipe.plain).output : [];
  const others = [
    ...types.map((type) => parseTypeName(type).name),
    ...stated.map(({ name, ftype }) => name ?? ftype),
    ...sizes.flatMap((size) => nameOfSize(size) ?? []),
  ];
  // Whoever names no file must not get one that nobody has measured.
  if (!has(scaled))
    return findDefaultFile(others) ? request : { ...request, types: [...types, DEFAULT_TYPE] };
  const taken = findDefaultFile(others.filter((name) => !DEFAULT_FILES.includes(name)));
  const isOld = taken === DEFAULT_TYPE + OLD_DEFAULT_SUFFIX;
  const names = taken === undefined ? DEFAULT_FILES : [isOld ? taken : scaled];
  const wanted = sizes.flatMap((size) => {
    const name = nameOfSize(size) ?? '';
    if (name === scaled) return names.map(bestOfName);
    return [...DEFAULT_FILES, ...names].includes(name) ? [] : size;
  });
  return { ...request, sizes: wanted };
}

/** Neither an imatrix, a search nor refining improves these. */
function isLossless({ type }: Ftype): boolean {
  return type === 'Q8_0' || !blockTypes[type].quantized;
}

function ladderOf({ bytesOf }: ModelSizes): string[] {
  const taken = [{ type: 'Q8_0', bytes: bytesOf('Q8_0') }];
  for (const type of LADDER) {
    const bytes = bytesOf(type);
    const isApart = taken.every((other) => Math.abs(other.bytes - bytes) > STEP_MIN * bytes);
    if (isApart || type === DEFAULT_TYPE) taken.push({ type, bytes });
  }
  return taken
    .slice(1)
    .toSorted((a, b) => b.bytes - a.bytes)
    .map(({ type }) => type);
}

/**
 * The request with a size for each mix that its types name, and for each that `--refine` adds.
 * @throws FaultError unknownFtype
 */
export function withMixSizes(request: QuantizeRequest): QuantizeRequest {
  const mixes = request.types.map(parseTypeName).filter(({ isMix }) => isMix);
  const named = mixes.map((name) => (name.refine ? bestOf(sizeOf(name)) : sizeOf(name)));
  const wanted = withRefinedSizes([...named, ...(request.sizes ?? [])], request);
  // A request may be completed twice.
  const sizes = [...new Map(wanted.map((size) => [canonicalJson(size), size])).values()];
  if (sizes.length === 0) return request;
  return { ...request, types: request.types.filter((type) => !parseTypeName(type).isMix), sizes };
}

/** A refined mix has a search of its own, which counts on the later steps. A file that the user has named is that mix alone. */
function withRefinedSizes(sizes: readonly MixSize[], { refine, file }: QuantizeRequest) {
  if (!refine) return sizes;
  return sizes.flatMap((size) => (file === undefined ? [size, bestOf(size)] : [bestOf(size)]));
}
