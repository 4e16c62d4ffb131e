/**
 * The schemas of the local API's requests. Read next: events.ts, the answers.
 *
 * Commands import only the types, since the daemon checks each request.
 */

import * as z from 'zod';
import { allowedDefects } from './allowed-defects.ts';
import { cacheType } from './cache-types.ts';
import { mergeRequest, metadataEditRequest, splitRequest } from './gguf-requests.ts';
import { CHAT_TEMPLATE_CHARACTERS_MAX } from './header-fields.ts';
import { hubAccess } from './hub-access.ts';
import { measuredKeys } from './measured-keys.ts';
import { MMPROJ_TYPES } from './mmproj-types.ts';
import { publishRequest } from './publish-request.ts';
import { publishing } from './publishing.ts';
import { reproduceRequest, verifyRequest } from './release-requests.ts';

// Longer than any path or pattern a person types; the request as a whole stays far below 1 MiB.
const text = z.string().min(1).max(4096);
// There are about forty ftypes; a list of more entries names some twice.
const TYPES_MAX = 64;
const OPTIONS_MAX = 256;
/** Patterns for the types of tensors: a line for each tensor of the largest models is a third of it. */
export const PATTERNS_MAX = 4096;
// Far more layers than any model has.
const PRUNED_LAYERS_MAX = 1024;
// Texts and matrices in one command; more of them can be joined before.
const FILES_MAX = 256;
// The longest context of any model.
const CHUNK_TOKENS_MAX = 2 ** 20;
// llama-imatrix skips inputs with fewer rows.
const CHUNK_TOKENS_MIN = 16;
// More chunks or tokens than a calibration text can have (its file is limited to 64 MiB).
const COUNT_MAX = 2 ** 31 - 1;
// More machines than any cluster has.
const REPLICAS_MAX = 256;

// Nothing that checks, compares or writes a request has to go deeper.
const flat = z
  .unknown()
  .refine((value) => [value].flat().every((one) => typeof one !== 'object' || one === null), {
    error: 'contains nested lists or objects',
  });

/** The model's name, and where it comes from. */
const calledModel = z.strictObject({
  /** The name as it was found, without the organization. */
  id: text,
  from: z.enum(['option', 'repository', 'card', 'folder', 'config']),
});

const common = {
  /**
   * Absolute path of the checkpoint directory, or of a GGUF to quantize; or a repository on a hub, as
   * hub-name.ts writes it, prefixed with `hf:`.
   */
  source: text,
  /** If `source` is an adapter: its base model, in place of the one that it names. */
  base: text.optional(),
  /** The user's directory, where the relative path of an adapter's base model may start. */
  workingDirectory: text.optional(),
  hub: hubAccess.optional(),
  /** Whether downloaded files of a repository stay in the data directory after the run. */
  keepSource: z.boolean().optional(),
  /**
   * `general.name`, and the start of each output's name; by default that of the repository, else of the model
   * card, the folder or config.json. For a GGUF it changes only the file names, since the metadata stays as it
   * is.
   */
  name: text.optional(),
  /** Where the name of a reproduced release comes from. */
  called: calledModel.optional(),
  /** Values of `general.*` by key; they win over the model card. */
  metadata: z.record(text, flat).optional(),
  allow: allowedDefects,
  overwrite: z.boolean().default(false),
  /** Whether a finished file stays as it is, instead of getting a new header. */
  keepExisting: z.literal(true).optional(),
};

/** A file: its absolute path, and the path as the user typed it. */
export const namedFile = z.strictObject({ path: text, given: text });

const count = z.number().int().min(1).max(COUNT_MAX);

const calibrationFile = namedFile.extend({
  /** In place of the calibration's `chat`. */
  chat: z.boolean().optional(),
  /** Whether its samples name their kinds, which are interleaved, as in the texts that come with quantd. */
  blended: z.literal(true).optional(),
  /** Tokens to read, when reproducing a release: of later ones it counted all, or fewer. */
  tokens: count.optional(),
});

/** How an importance matrix is computed. Read next: docs/calibration.md. */
export const calibrationRequest = z.strictObject({
  /** Texts, or lines of messages, in this order. Cannot be combined with `default`. */
  files: z.array(calibrationFile).max(FILES_MAX).default([]),
  /** Whether to use the text that comes with quantd. */
  default: z.boolean().default(false),
  /** Whether to format samples with the model's own chat template. */
  chat: z.boolean().default(false),
  /** Whether to do so where a file turns out to have conversations: nobody has said what it is. */
  recognize: z.boolean().optional(),
  /** Whether names of special tokens in a text stand for those tokens. */
  parseSpecial: z.boolean().default(false),
  /** Tokens of a chunk. */
  ctx: z.number().int().min(CHUNK_TOKENS_MIN).max(CHUNK_TOKENS_MAX).default(512),
  /** The most chunks to measure; all if absent. */
  chunks: count.optional(),
  /** The number of chunks to skip at the start. */
  fromChunk: z.number().int().min(0).max(COUNT_MAX).default(0),
  /** Whether to measure the input of the output matrix too. */
  processOutput: z.boolean().default(false),
  /** Whether to measure the input of tied embeddings, as an entry that only mixes use. */
  tiedOutput: z.literal(true).optional(),
  /** Whether to collect the Gram matrices that refined outputs need; the daemon sets it for those. */
  moments: z.literal(true).optional(),
  /**
   * Whether a blended text gives excerpts of all its samples.
   * The daemon sets it for mixes and refined outputs.
   */
  quick: z.literal(true).optional(),
  /** Whether to report the perplexity of the text. */
  ppl: z.boolean().default(false),
  /** Adds groups of chunks until every expert has seen this many tokens; needs `chunks`. */
  minExpertTokens: count.optional(),
  /** Machines that run the same layers, each for a part of the chunks. */
  replicas: z.number().int().min(1).max(REPLICAS_MAX).default(1),
  /** The most chunks of a micro-batch. */
  /** The most chunks of a micro-batch. Run records store it under this name. */
  waveChunks: count.optional(),
});

/**
 * Whether files name the user's texts and the given imatrix, and a release contains the texts. If absent, only
 * outputs with the header of another tool (`compat`) name a given imatrix.
 */
const shareCalibration = z.boolean().optional();

// A base name; the part of a split output adds 15 characters.
const outputFile = z.string().regex(/^[^/\\\p{Cc}]{1,230}\.gguf$/u);

const byteCount = z.number().int().min(1).max(Number.MAX_SAFE_INTEGER);
const mix = z.strictObject({
  /** Whether it is also scaled and refined. */
  refine: z.literal(true).optional(),
  /** Leaves its channels as they are, and names it `-MR`, which the tag of its plain type finds. Needs `refine`. */
  unscaled: z.literal(true).optional(),
  /** Names it `-MIXR`, as version 0.10 named the default download of a release. Needs `refine`. */
  isDefault: z.literal(true).optional(),
  /** Names it `_EST`, and runs no model: a table has the sensitivities, and the imatrix's means stand in for Gram matrices. Excludes the others. */
  estimated: z.literal(true).optional(),
});
/** One pool of free RAM or VRAM, which must also hold the KV cache for this many tokens of context. */
export const singleMemory = z.strictObject({
  fitsBytes: byteCount,
  context: count.optional(),
  cacheType: cacheType.optional(),
});
/** The size of a graphics card, and the free RAM beside it. Without RAM, a file fits only if the card holds all layers. */
export const gpuMemory = z.strictObject({
  vramBytes: byteCount,
  ramBytes: byteCount.optional(),
  context: count.optional(),
  cacheType: cacheType.optional(),
});
export type GpuMemory = z.infer<typeof gpuMemory>;
export type MemoryLimit = z.infer<typeof singleMemory> | GpuMemory;
/** A file size in bytes or bits per weight; the size of an ftype's file; or the memory that runs it. */
const mixSize = z.union([
  mix.extend({ bytes: byteCount }),
  mix.extend({ bitsPerWeight: z.number().positive().max(16) }),
  mix.extend({ type: text }),
  mix.extend(singleMemory.shape),
  mix.extend(gpuMemory.shape),
]);
export type MixSize = z.infer<typeof mixSize>;

export function isMemoryLimit(size: MixSize): size is Extract<MixSize, MemoryLimit> {
  return 'fitsBytes' in size || 'vramBytes' in size;
}

export const mmprojTypes = z.array(z.enum(MMPROJ_TYPES)).max(TYPES_MAX);

const chatTemplate = z.string().min(1).max(CHAT_TEMPLATE_CHARACTERS_MAX);

export const quantizeRequest = z.strictObject({
  ...common,
  kind: z.literal('quantize'),
  /** Names of ftypes, also with _R, _MIX, _MIXR, -MR or _EST; one output for each, after those of the recipe. */
  types: z.array(text).max(TYPES_MAX).default([]),
  /** The best mix of each size is searched for, and becomes an output of the recipe. */
  sizes: z.array(mixSize).min(1).max(TYPES_MAX).optional(),
  /** The machine that will run the outputs. It limits their size only if it is among `sizes` too. */
  gpu: gpuMemory.optional(),
  /** The context for the llama.cpp command that ends the run, if no memory is given with it. */
  context: z.number().int().min(1).optional(),
  /** The type of the KV cache in that command. */
  cacheType: cacheType.optional(),
  /** Whether types and sizes stand for the best file of their size; without any, for a range of sizes. */
  best: z.literal(true).optional(),
  /** The file of a recipe, or its content (proto/formats/recipe-file.ts); one output for each that it lists. */
  recipe: z
    .union([namedFile, z.strictObject({ plain: z.record(z.string(), z.unknown()) })])
    .optional(),
  /** A GGUF whose tensor types one output takes; `path` is written as `source` is. Cannot be combined with `recipe`. */
  like: namedFile.optional(),
  /** Absolute path of the directory for the outputs. */
  out: text,
  /** The name of the only output, instead of one made from the model's name and the type. */
  file: outputFile.optional(),
  /** `PATTERN=TYPE`, in the order of the command line. */
  tensorTypes: z.array(text).max(PATTERNS_MAX).default([]),
  outputTensorType: text.optional(),
  tokenEmbeddingType: text.optional(),
  leaveOutputTensor: z.boolean().default(false),
  pure: z.boolean().default(false),
  /** Whether each output gets a refined counterpart. */
  refine: z.literal(true).optional(),
  /** Whether the Gram matrices stay in the data directory after the run, for later ones. */
  keepMoments: z.literal(true).optional(),
  /** Whether a source on a hub is streamed even if it fits on the disk. */
  stream: z.literal(true).optional(),
  /** An importance matrix. */
  imatrix: namedFile.optional(),
  /** Computes an importance matrix first. Cannot be combined with `imatrix`. */
  calibration: calibrationRequest.optional(),
  /** With it, a type that needs an imatrix is refused, and not calibrated on the default text. */
  noCalibration: z.literal(true).optional(),
  /** `--chunks` for the calibration that the recipe asks for, if `calibration` is not set. */
  recipeChunks: z.int().min(1).optional(),
  shareCalibration,
  /** Uses only the imatrix entries whose names contain one of these, or all others. */
  includeWeights: z.array(text).max(OPTIONS_MAX).default([]),
  excludeWeights: z.array(text).max(OPTIONS_MAX).default([]),
  /** `KEY=TYPE:VALUE`, in the order of the command line. */
  overrideKv: z.array(text).max(OPTIONS_MAX).default([]),
  /** Those that a lockfile has already, which are not refused; the daemon sets them. */
  lockedKv: z.array(text).max(OPTIONS_MAX).optional(),
  /** The text of a template that replaces the source's. */
  chatTemplate: chatTemplate.optional(),
  /** The publisher's name. */
  by: z.string().min(1).max(256).optional(),
  /** As in the lockfile; the daemon sets them for an update, and for `like` with a release. */
  measuredKeys: measuredKeys.optional(),
  layoutsFrom: text.optional(),
  /**
   * An mmproj file of each type, beside the outputs. The daemon makes `auto` the default: F16 if
   * the checkpoint has vision or audio encoders that quantd supports.
   */
  mmproj: z.union([z.literal('auto'), mmprojTypes]).optional(),
  /** The chunks on which a release or `best` scores each output; none if absent. A plan shows how long that takes. */
  scoreChunks: count.optional(),
  /** Whether to plan only, and write nothing. */
  dryRun: z.boolean().default(false),
  /** Whether a dry run fails where the run would, as for a missing matrix, instead of noting it. */
  isStrict: z.literal(true).optional(),
  /** Whether the dry run is that of `quantd plan`, which existing files do not stop. */
  isForecast: z.literal(true).optional(),
  /** A tool whose header the outputs should have, too. */
  compat: text.optional(),
  /** Whether quantized tensors of a GGUF may change their type. */
  allowRequantize: z.boolean().default(false),
  /** Whether to split the outputs like the source. */
  keepSplit: z.boolean().default(false),
  /** Splits the outputs into parts of this many tensors or bytes; one of the two. */
  splitMaxTensors: count.optional(),
  splitMaxBytes: z.number().int().min(1).max(Number.MAX_SAFE_INTEGER).optional(),
  /** Splits only outputs above this size. */
  splitAboveBytes: z.number().int().min(0).max(Number.MAX_SAFE_INTEGER).optional(),
  /** Whether the parts of an output are in a folder of their own; in a new release they do by default. */
  partFolders: z.boolean().optional(),
  /** Numbers of the layers to remove, from 0. */
  pruneLayers: z.array(z.number().int().min(0)).max(PRUNED_LAYERS_MAX).default([]),
  /** Whether to leave out the MTP layers. */
  noMtp: z.literal(true).optional(),
  /**
   * `pooled`: all machines write outputs, which are collected in the end; `left`: the outputs
   * stay there. Without it this machine writes all of them to `out`.
   */
  assembly: z.enum(['pooled', 'left']).optional(),
});

/** Makes a folder that is ready to upload: outputs, card, lockfile and everything that a rebuild needs. */
export const releaseRequest = quantizeRequest
  .omit({ kind: true, dryRun: true, context: true, cacheType: true })
  .extend({
    kind: z.literal('release'),
    /** Whether to plan only. */
    dryRun: z.boolean().optional(),
    /** The checkpoint of the model's MTP head, written as `source` is. */
    mtp: text.optional(),
    /** Markdown with the publisher's own text for the model card. */
    card: namedFile.optional(),
    /** Files in which others have signed that they reproduced the release. */
    addRebuilt: z.array(namedFile).max(FILES_MAX).optional(),
    /** Whether the types that the folder has already leave the release; their files stay. */
    replaceTypes: z.literal(true).optional(),
    /** Whether `calibration` and `best` are only defaults, which apply where the model and its types gain from them. */
    isPreset: z.literal(true).optional(),
    /** Set if the release is uploaded as it is made. */
    publish: publishing.optional(),
  });

/** Brings a release up to date with its source, and with these changes. All other options stay as they are. */
const updateRequest = releaseRequest
  .pick({
    base: true,
    hub: true,
    keepSource: true,
    allow: true,
    by: true,
    metadata: true,
    overrideKv: true,
    card: true,
    addRebuilt: true,
    publish: true,
    overwrite: true,
    dryRun: true,
  })
  .extend({
    kind: z.literal('update'),
    /** Absolute path of its folder, or its repository after `hf:`. */
    release: text,
    /** Absolute path of the directory that gets the folder of a repository. */
    out: text,
    /** By default the one that the release was made from. */
    source: text.optional(),
    add: z.array(mixSize).max(TYPES_MAX).default([]),
    /** Whether an added type is the plain one, even in a release of refined mixes. */
    isPlain: z.literal(true).optional(),
    /** Names of types, or `mmproj` or `mtp`. */
    remove: z.array(text).max(TYPES_MAX).default([]),
    /** Null for the source's own. */
    chatTemplate: chatTemplate.nullish(),
    /** Absolute paths of the private texts, in the order of the lockfile; by default where this machine has read them. */
    calibration: z.array(text).max(FILES_MAX).default([]),
    /** Another key whose release may be built on. */
    signer: text.optional(),
    /** Without it, nothing is published. */
    confirmed: z.boolean().default(false),
    /** Whether a dry run only compares the release with its source. */
    isCheck: z.literal(true).optional(),
  });

const convertRequest = z.strictObject({
  ...common,
  kind: z.literal('convert'),
  /** Whether to convert the vision and audio encoders instead of the model. */
  mmproj: z.literal(true).optional(),
  /** Whether to write an adapter alone, for llama.cpp's `--lora`, instead of merging it. */
  adapterOnly: z.literal(true).optional(),
  type: text,
  /** Absolute path of the output file. */
  out: text,
});

/** Computes an importance matrix, merges those of `inFiles`, or does both and adds them. */
const makeImatrixRequest = z
  .strictObject({
    ...common,
    kind: z.literal('imatrix'),
    /** Without it, `inFiles` are merged and nothing is measured. */
    calibration: calibrationRequest.optional(),
    /** Absolute path of the output file; without it, only the statistics of `inFiles` are shown. */
    out: text.optional(),
    format: z.enum(['gguf', 'dat']).default('gguf'),
    inFiles: z.array(namedFile).max(FILES_MAX).default([]),
    shareCalibration,
    showStatistics: z.boolean().default(false),
  })
  .refine(
    ({ out, calibration }) => out !== undefined || calibration === undefined,
    'computing an imatrix needs an output file: out',
  );

// The reference of a group is in memory at once: 2 GiB for the widest models.
const SCORED_CHUNK_TOKENS_MAX = 8192;
// A hundred times what a small standard error takes.
const SCORED_CHUNKS_MAX = 65_536;

/** Measures how far GGUFs are from their source. */
const scoreRequest = z.strictObject({
  kind: z.literal('score'),
  source: common.source,
  hub: common.hub,
  base: common.base,
  workingDirectory: common.workingDirectory,
  keepSource: common.keepSource,
  /** `path` is written as `source` is. */
  files: z.array(namedFile).min(1).max(FILES_MAX),
  /** Without any, the text that comes with quantd. */
  texts: z.array(namedFile).max(FILES_MAX).default([]),
  /** Whether that is the human-written text. */
  isHuman: z.literal(true).optional(),
  /** Whether the inputs of the files' matmuls are rounded to 8 bits. */
  roundsActivations: z.literal(true).optional(),
  /** The most chunks of each text. */
  chunks: count.max(SCORED_CHUNKS_MAX),
  ctx: count.min(CHUNK_TOKENS_MIN).max(SCORED_CHUNK_TOKENS_MAX).default(512),
});

// Four million tokens, at the usual length of a chunk.
const TUNE_STEPS_MAX = 4096;
// Their activations are in memory together.
const TUNE_SCORED_CHUNKS_MAX = 64;

/** Trains the scales of a finished GGUF. */
const tuneRequest = scoreRequest
  .pick({
    source: true,
    hub: true,
    base: true,
    workingDirectory: true,
    keepSource: true,
    ctx: true,
  })
  .extend({
    kind: z.literal('tune'),
    /** `path` is written as `source` is. */
    file: namedFile,
    /** Absolute path of the tuned file; the parts of a split one get their numbers. */
    out: text.regex(/\.gguf$/i),
    overwrite: common.overwrite,
    /** To train on; without any, the text that comes with quantd. */
    texts: z.array(namedFile).max(FILES_MAX).default([]),
    steps: count.max(TUNE_STEPS_MAX),
    /** The chunks on which the file is scored before and after; none if absent. */
    scoreChunks: count.max(TUNE_SCORED_CHUNKS_MAX).optional(),
    /** Whether to estimate only. */
    dryRun: z.boolean().optional(),
    isStrict: quantizeRequest.shape.isStrict,
  });

export const runRequest = z.discriminatedUnion('kind', [
  scoreRequest,
  tuneRequest,
  quantizeRequest,
  releaseRequest,
  updateRequest,
  convertRequest,
  makeImatrixRequest,
  verifyRequest,
  reproduceRequest,
  publishRequest,
  splitRequest,
  mergeRequest,
  metadataEditRequest,
]);

/** A run, with the options of the queue. */
export const runSubmission = z.strictObject({
  request: runRequest,
  /** Whether the run is not recorded, and ends with its command. */
  isSolo: z.boolean().optional(),
  /** Whether it runs in parallel with others, without waiting. */
  isBeside: z.boolean().optional(),
  /** Whether an idle machine may take the whole run; only for a release. */
  isSpread: z.boolean().optional(),
  notify: z.strictObject({ command: text, directory: text }).optional(),
  /** The command, which `quantd runs` shows if the run fails. */
  typed: z.strictObject({ args: z.array(z.string()).readonly(), directory: text }).optional(),
});

export const inspectRequest = z.strictObject({ file: text, hub: hubAccess.optional() });

export type HubAccess = z.infer<typeof hubAccess>;
export type CalledModel = z.infer<typeof calledModel>;
export type GivenMetadata = NonNullable<QuantizeRequest['metadata']>;
export type QuantizeRequest = z.infer<typeof quantizeRequest>;
export type ReleaseRequest = z.infer<typeof releaseRequest>;
export type UpdateRequest = z.infer<typeof updateRequest>;
export type ConvertRequest = z.infer<typeof convertRequest>;
export type ScoreRequest = z.infer<typeof scoreRequest>;
export type TuneRequest = z.infer<typeof tuneRequest>;
export type CalibrationRequest = z.infer<typeof calibrationRequest>;
export type MakeImatrixRequest = z.infer<typeof makeImatrixRequest>;
/** Requests that are about one model. */
export type ModelRequest = QuantizeRequest | ConvertRequest | MakeImatrixRequest;
export type RunRequest = z.infer<typeof runRequest>;
export type RunSubmission = z.infer<typeof runSubmission>;
