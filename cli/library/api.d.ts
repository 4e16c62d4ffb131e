/**
 * The quantd library. docs/library.md has examples.
 *
 * This file is shipped as the package's types, so it imports nothing. Later versions keep all that it declares.
 */

export interface DaemonOptions {
  /** The daemon's data directory. Default: `QUANTD_DATA`, or the user's own. */
  readonly data?: string | undefined;
  /** Threads of a daemon that is started for this call. */
  readonly threads?: number | undefined;
  /** The graphics card of a daemon that is started for this call; a number is an index of `nvidia-smi`. */
  readonly gpu?: 'on' | 'off' | number | undefined;
  /** Stops the run, and rejects with QD-1301. The same call resumes it. */
  readonly signal?: AbortSignal | undefined;
  /** If it throws, the run stops and the call rejects with that error. */
  readonly onEvent?: ((event: QuantdEvent) => void) | undefined;
}

export interface PlanOptions extends DaemonOptions {
  /** Such as `Q4_K_M` or `Q8_0`; one file for each. */
  readonly types?: readonly string[] | undefined;
  /** Searches for the best mix of each size: `4.5GB`, `15GiB`, or that of a type. */
  readonly sizes?: readonly string[] | undefined;
  /** Searches for the best mix that runs in this much VRAM or RAM, such as `16GB`. */
  readonly fits?: string | undefined;
  /** The size of the graphics card, such as `8GB`. `fits` is then the free RAM beside it. */
  readonly vram?: string | undefined;
  /** Makes the best file of each type or size, and scores it. */
  readonly best?: boolean | undefined;
  /** Texts for an importance matrix: paths, or `['default']` for the built-in one. */
  readonly calibration?: readonly string[] | undefined;
  /** Calibrates on at most this many chunks. */
  readonly chunks?: number | undefined;
  /** Tokens per chunk, at least 16. Default: 512. */
  readonly ctx?: number | undefined;
  /** An existing importance matrix: a path, or `org/name/file` on a hub. */
  readonly imatrix?: string | undefined;
  /** The path of a recipe, for all that these options cannot express. */
  readonly recipe?: string | undefined;
  /** A GGUF whose tensor types to take: a path, or `org/name:TYPE` on a hub. */
  readonly like?: string | undefined;
  /** The base model of a LoRA adapter. Default: the one in its adapter_config.json. */
  readonly base?: string | undefined;
  /** The model's name in metadata and file names. */
  readonly name?: string | undefined;
  /** The codes of defects to accept, such as QD-2903. */
  readonly allow?: readonly string[] | undefined;
  /** Chunks on which `best` or a release scores each file; 0 for none. Default: 16. */
  readonly scoreChunks?: number | undefined;
  /** The output directory. Default: the working directory. */
  readonly out?: string | undefined;
}

export interface QuantizeOptions extends PlanOptions {
  /** The output directory, or `FILE.gguf` for one type. A release makes `<Model>-GGUF` in it. */
  readonly out: string;
  /** Overwrites the outputs of another run. */
  readonly overwrite?: boolean | undefined;
}

export interface ScoreOptions extends DaemonOptions {
  /** GGUFs of the model: paths, `org/name/file.gguf` or `org/name:TYPE`. */
  readonly files: readonly string[];
  /** Paths of texts to use instead of the built-in ones. */
  readonly texts?: readonly string[] | undefined;
  /** The most chunks of each text. Default: 16. */
  readonly chunks?: number | undefined;
  /** The base model of a LoRA adapter. */
  readonly base?: string | undefined;
}

export interface TuneOptions extends DaemonOptions {
  /** A GGUF of the model: a path, `org/name/file.gguf` or `org/name:TYPE`. */
  readonly file: string;
  /** The path of the tuned GGUF. */
  readonly out: string;
  /** Paths of texts to train on instead of the built-in one. */
  readonly calibration?: readonly string[] | undefined;
  /** Training steps of two chunks each. Default: 32. */
  readonly steps?: number | undefined;
  /** Tokens per chunk. Default: 512. */
  readonly ctx?: number | undefined;
  /** Chunks on which both files are scored; 0 for none. Default: 16. */
  readonly scoreChunks?: number | undefined;
  /** The base model of a LoRA adapter. */
  readonly base?: string | undefined;
  /** Overwrites the output of another run. */
  readonly overwrite?: boolean | undefined;
}

export interface UpdateOptions extends DaemonOptions {
  /** Types or sizes to add, such as `IQ4_XS` or `4.5GB`. In a release of refined mixes, a type stands for the mix of its size. */
  readonly add?: readonly string[] | undefined;
  /** Types to remove from the release, or `mmproj` or `mtp`. Their files stay in the folder. */
  readonly remove?: readonly string[] | undefined;
  /** The source to follow from now on. A release from a hub needs it if its source is local. */
  readonly source?: string | undefined;
  /** The base model of a LoRA adapter. */
  readonly base?: string | undefined;
  /** The paths of private calibration texts, if they have moved. */
  readonly calibration?: readonly string[] | undefined;
  /** Quantizes everything again, as new weights need. */
  readonly overwrite?: boolean | undefined;
  /** Builds on a release that this other key has signed. */
  readonly signer?: string | undefined;
  /** The codes of defects to accept, such as QD-2903. */
  readonly allow?: readonly string[] | undefined;
  /** For `org/name`: the parent directory of `<Model>-GGUF`. Default: the working directory. */
  readonly out?: string | undefined;
  /** Only finds out what would change. */
  readonly dryRun?: boolean | undefined;
}

/** Later versions may add types of events, and stages. */
export type QuantdEvent =
  | {
      readonly type: 'progress';
      /** As in `--json`, such as `fetch`, `measure`, `search`, `quantize` or `score`. */
      readonly stage: string;
      /** The share of the stage that is done, from 0 to 1. */
      readonly fraction: number;
      /** For the whole run; undefined while that is unknown. */
      readonly secondsLeft: number | undefined;
    }
  | { readonly type: 'notice'; readonly text: string };

/** A mean with its standard error. */
export interface Figure {
  readonly value: number;
  readonly error: number;
}

/** How far a file is from its source. */
export interface Score {
  readonly file: string;
  /** The number of scored tokens. */
  readonly tokens: number;
  /** The KL divergence of its next token from the source's, in nats. */
  readonly kld: Figure;
  /** The share of tokens, from 0 to 1, at which both predict the same one. */
  readonly sameTop: Figure;
  /** Tensors whose activations overflow their type in llama.cpp, which the figures cannot show. */
  readonly overflows: readonly string[];
  /** Only from `score`: how the file's chat template, special tokens, tokenizer or RoPE differ from the source's. */
  readonly differences?: readonly string[];
  /** Set if the source is a Q8_0, so that the score is not against the original weights. */
  readonly reference?: 'Q8_0';
}

export interface PlannedFile {
  /** Relative to the output directory. */
  readonly file: string;
  /** As llama-quantize spells it. */
  readonly type: string;
  readonly bytes: number;
  readonly bitsPerWeight: number;
}

export interface OutputFile extends PlannedFile {
  readonly path: string;
  readonly sha256: string;
  /** Undefined if it was not scored. Of a split file, the first part has it. */
  readonly score: Score | undefined;
}

export interface QuantizeResult {
  readonly files: readonly OutputFile[];
}

export interface ReleaseResult extends QuantizeResult {
  /** The folder of the release. */
  readonly path: string;
}

/** What an update has changed, or with `dryRun` what it would change. */
export interface UpdateResult {
  /** The folder of the release. */
  readonly path: string;
  /** Whether the release needed no change. */
  readonly isCurrent: boolean;
  /** The types that were quantized. */
  readonly made: readonly string[];
  readonly removed: readonly string[];
  /** The files that kept their tensors, and got a new header. */
  readonly newHeaders: readonly string[];
}

export interface TuneResult {
  /** The tuned file, or its parts; none if tuning gained nothing. */
  readonly files: readonly {
    readonly path: string;
    readonly bytes: number;
    readonly sha256: string;
  }[];
  /** The share of the KL divergence on held-out text that is gone, from 0 to 1. */
  readonly gain: Figure | undefined;
  readonly before: Score | undefined;
  readonly after: Score | undefined;
}

export interface Plan {
  readonly files: readonly PlannedFile[];
  /** The bytes that a hub still has to send. */
  readonly downloadBytes: number;
  /** Undefined if it cannot be estimated. */
  readonly seconds: number | undefined;
  /** What the run needs on each machine. */
  readonly machines: readonly {
    readonly name: string;
    readonly diskBytes: number;
    /** The expected peak of its daemon. `--ram` bounds only the work, so this can be larger. */
    readonly ramBytes: number;
    /** The least `--ram` with which it can do its part. */
    readonly ramBytesMin: number;
  }[];
  /** Why the run does not fit; empty if it does. */
  readonly problems: readonly QuantdError[];
}

/** 64-bit integers, NaN and infinities are strings. */
export type MetadataValue = string | number | boolean;

export interface Inspection {
  readonly format: 'gguf' | 'safetensors';
  readonly bytes: number;
  readonly bitsPerWeight: number;
  /** An array, or a long string, is given by its length and its start. */
  readonly metadata: Readonly<
    Record<
      string,
      MetadataValue | { readonly length: number; readonly start: string | readonly MetadataValue[] }
    >
  >;
  readonly tensors: readonly {
    readonly name: string;
    readonly type: string;
    /** In the file's order: the fastest dimension is first in a GGUF, and last in safetensors. */
    readonly shape: readonly number[];
    readonly bytes: number;
  }[];
}

/** Every failure that quantd reports. docs/errors.md lists the codes. */
export declare class QuantdError extends Error {
  constructor(message: string, details: { code: string; hint: string; cause?: unknown });
  /** Such as QD-6201. */
  readonly code: string;
  /** What to do about it. */
  readonly hint: string;
}

/** Makes GGUFs. `source` is a checkpoint, a LoRA adapter or a GGUF: a path, or `org/name[@revision]` on a hub. */
export declare function quantize(source: string, options: QuantizeOptions): Promise<QuantizeResult>;

/** Makes a folder that is ready to upload: GGUFs, imatrix, model card, lockfile and checksums. */
export declare function release(source: string, options: QuantizeOptions): Promise<ReleaseResult>;

/** Brings a release up to date with its source, and changes its types. `release` is a folder, or `org/name` on a hub. It publishes nothing. */
export declare function update(release: string, options?: UpdateOptions): Promise<UpdateResult>;

/** Estimates the time, memory and disk of a run, and writes nothing. */
export declare function plan(source: string, options?: PlanOptions): Promise<Plan>;

/** Measures how far GGUFs diverge from their source. */
export declare function score(source: string, options: ScoreOptions): Promise<readonly Score[]>;

/** Trains the scales of a finished GGUF, for less error at the same size. */
export declare function tune(source: string, options: TuneOptions): Promise<TuneResult>;

/** Reads the header of a GGUF or safetensors file: a path, or `org/name/file` on a hub. */
export declare function inspect(file: string, options?: DaemonOptions): Promise<Inspection>;
