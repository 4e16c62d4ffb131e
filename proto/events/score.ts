/** How far a file is from its model. docs/quality.md explains the figures. */

import * as z from 'zod';

/** The kinds of the texts that come with quantd; `prose` is English, `languages` is prose in other languages. */
export const textKinds = ['chat', 'code', 'prose', 'tools', 'languages', 'technical'] as const;

/** A value with its standard error. */
const figure = z.strictObject({ value: z.number(), error: z.number().min(0) });

const figures = z.strictObject({
  tokens: z.number().int().min(1),
  /** KL divergence of the file's next token from the source's, in nats: mean, median, 99th percentile. */
  kld: figure,
  kldMedian: figure,
  kld99: figure,
  /** The share of tokens, 0 to 1, at which both find the same next token most likely. */
  sameTop: figure,
  /** ln of the file's perplexity over the source's. */
  lnPplRatio: figure,
});

export const fileScore = z.strictObject({
  /** Over all texts. */
  all: figures,
  /** `kind` is one of `textKinds`, or the base name of a text of the user. */
  kinds: z.array(figures.extend({ kind: z.string().min(1).max(255) })).max(256),
  /** In a release, for a file whose name ends in -MR: `all.kld` of its plain type, which is no smaller. */
  plainKld: figure.optional(),
});

/** A tensor whose activations are too large for its type. */
export const overflow = z.strictObject({
  tensor: z.string().min(1),
  /** `cpu`: llama.cpp computes NaN even there. `gpu`: only on a GPU. */
  device: z.enum(['cpu', 'gpu']),
  /** An estimate of the largest activation, or sum of a block of activations. */
  peak: z.number(),
});

/** A score with what its figures cannot show, since they are computed in binary32. */
export const checkedScore = fileScore.extend({ overflows: z.array(overflow).optional() });

export type Overflow = z.infer<typeof overflow>;
export type CheckedScore = z.infer<typeof checkedScore>;
export type TextKind = (typeof textKinds)[number];
export type Figure = z.infer<typeof figure>;
export type Figures = z.infer<typeof figures>;
export type FileScore = z.infer<typeof fileScore>;

/** A setting that makes llama.cpp treat a text differently from the source. */
export interface HeaderDifference {
  readonly part: 'template' | 'tokens' | 'tokenizer' | 'rope';
  readonly text: string;
}

export interface RankedFile {
  readonly file: string;
  /** `no-better`: than a kept file that is no larger. `flawed`: its header differs, or it may compute NaN. */
  readonly verdict: 'keep' | 'no-better' | 'flawed';
  /** A kept file, and this file's KL divergence minus that one's on the same tokens. */
  readonly against?: { readonly file: string; readonly kld: Figure };
}

/** How a tuning has ended. */
export interface TuneResult {
  /** Fewer than were asked for if it stopped early. */
  readonly steps: number;
  /** The KL divergence of the input on the held-out chunks. */
  readonly kld: number;
  /** Absent if there was no gain, and so no file. `gain` is the share of `kld` that is gone. */
  readonly tuned?: { readonly step: number; readonly gain: Figure };
}

/** The memory of a model that runs on a GPU: its VRAM, and the RAM for what stays on the CPU. */
export interface MemorySplit {
  readonly gpuBytes: number;
  readonly cpuBytes: number;
}

/** Where llama.cpp's `--fit` puts weights, caches and compute buffers, and what is reserved beside them. */
export interface Offload extends MemorySplit {
  /** The size of the card. */
  readonly vramBytes: number;
  /** Whether some layers or experts are in RAM. */
  readonly isSplit: boolean;
  /** VRAM for the driver and the desktop. */
  readonly driverBytes: number;
  /** VRAM that `--fit` leaves free. */
  readonly marginBytes: number;
  /** RAM for the program and its context checkpoints. */
  readonly hostBytes: number;
  /** Present if all experts can stay in RAM instead: the VRAM that is then left for caching them, and the RAM that this takes. */
  readonly expertCache?: ExpertCache | undefined;
}

export interface ExpertCache {
  readonly mebibytes: number;
  readonly ramBytes: number;
}

/** The file to use, of those that a run has made. */
export interface Recommendation {
  /** Set for a reranker, which Ollama cannot serve. */
  readonly isReranker?: true | undefined;
  /** The end of its file's name, such as Q4_K_M_MIXR. */
  readonly name: string;
  /** Of its first part. */
  readonly path: string;
  readonly bytes: number;
  /** What llama.cpp needs with this many tokens of context, in RAM or on a GPU. */
  readonly memoryBytes: number;
  readonly context: number;
  /** With all layers on the GPU. */
  readonly onGpu: MemorySplit;
  /** Absent for a model without experts. */
  readonly expertsOnCpu?: MemorySplit;
  /** Present with `--vram`. */
  readonly offload?: Offload;
  /** Absent if it was not scored. */
  readonly kld?: Figure;
  readonly verdict?: string;
  /** The largest plain type that is no larger, with the same imatrix; absent if it was not scored. */
  readonly plain?: { readonly name: string; readonly bytes: number; readonly kld: Figure };
  /** The arguments of the quantd command that makes that plain type; present if it scored at least as well, and was not written. */
  readonly plainArgs?: readonly string[] | undefined;
  /** The first files of the mixes whose plain type has scored clearly better, and was written too. */
  readonly beaten?: readonly string[] | undefined;
  /** The encoders that `run` loads too; the memory above includes their file. */
  readonly mmproj?: { readonly path: string; readonly bytes: number };
  /** The llama.cpp command. */
  readonly run: string;
  /** Present if the run has made a file of a size at which `quantd tune` gains. */
  readonly tune?: TuneAdvice;
}

/** The arguments of `quantd tune`. */
export interface TuneAdvice {
  readonly source: string;
  readonly base?: string | undefined;
  /** Present if the run was given a hub or mirror. */
  readonly hubUrl?: string | undefined;
  readonly file: string;
  /** The run's own calibration texts, if it had any. */
  readonly calibration?: readonly string[] | undefined;
  readonly out: string;
}
