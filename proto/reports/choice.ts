/** The answer to `quantd choose`. docs/quantize.md explains it. */

import type { EventOf } from '../events/events.ts';
import type { MemorySplit, Offload } from '../events/score.ts';
import type { FaultMessage } from '../fault.ts';
import type { CacheType } from '../requests/cache-types.ts';

export interface TypeChoice {
  readonly ftype: string;
  readonly file: string;
  readonly bytes: number;
  readonly bitsPerWeight: number;
  /** What llama.cpp needs with the report's context. */
  readonly memoryBytes: number;
  /** With all layers on the GPU. */
  readonly onGpu: MemorySplit;
  /** Absent for a model without experts. */
  readonly expertsOnCpu?: MemorySplit;
  /** Present with `--vram`. */
  readonly offload?: Offload;
  /** The estimated speed of generation, where Q4_K_M has 1; present with `--vram`. */
  readonly relativeSpeed?: number;
  readonly fits: boolean;
  readonly verdict: string;
  /** The grade of the type's typical KL divergence. */
  readonly quality: Quality;
}

export type Quality = 'good' | 'usable' | 'weak' | 'poor';

export function isUsable({ quality }: TypeChoice): boolean {
  return quality === 'good' || quality === 'usable';
}

// If the experts are in MXFP4, all types have about one size, and the typical scores do not apply.
const SAVING_MIN = 0.1;

export function savesSpace(type: TypeChoice, largest: TypeChoice): boolean {
  return type.bytes <= (1 - SAVING_MIN) * largest.bytes;
}

/** The types that are worth comparing: the largest, the chosen ones, and those that save space. */
export function listDistinctTypes(report: ChoiceReport): TypeChoice[] {
  const { types, best, recommended, onCard } = report;
  const [largest] = types;
  return types.filter(
    (type) =>
      type === largest ||
      (largest && savesSpace(type, largest)) ||
      [recommended?.ftype, best?.ftype, onCard?.ftype].includes(type.ftype),
  );
}

/** The words for a KL divergence that is below a bound. */
export interface Verdict {
  readonly below: number;
  readonly text: string;
}

/** The size of the largest file that fits; negative if the memory is too small for the context alone. */
export interface FileLimits {
  /** Without using RAM for any layer; present with `--vram`. */
  readonly cardBytes?: number | undefined;
  readonly memoryBytes: number;
}

/** Measured on a different model than the user's, with an importance matrix. */
export interface TypicalScores {
  readonly model: string;
  readonly how: string;
  /** Mean KL divergence of the types that were measured. */
  readonly divergences: Readonly<Record<string, number>>;
}

interface Timed {
  /** The time to make it; undefined if that cannot be estimated. */
  readonly seconds: number | undefined;
}

export interface ChosenType extends TypeChoice, Timed {
  /** Set if the source has these types already, so that there is nothing to make. */
  readonly isSource?: true;
  /** The llama.cpp command that runs its file. */
  readonly run: string;
}

/** The daemon answers with notices while it waits for a hub, and then with the report or a fault. */
export type ChoiceLine =
  | EventOf<'notice'>
  | { readonly type: 'choice'; readonly report: CompleteChoice }
  | { readonly type: 'fault'; readonly fault: FaultMessage };

export interface GpuChoice {
  readonly vramBytes: number;
  readonly ramBytes?: number | undefined;
  /** The speeds assume these bytes per second. */
  readonly bandwidth: { readonly vram: number; readonly ram: number };
  /** The `--fits` with which Q4_K_M would fit, in GiB; absent if it fits already. */
  readonly neededRamGb?: number | undefined;
}

/** Advice that concerns an option. The terminal words it with that option, and the dashboard has a field for it. */
export type ChoiceAdvice =
  /** The context is longer than the model's own. */
  | { readonly kind: 'trained-context'; readonly tokens: number }
  /** No usable type fits. The smallest one needs this much RAM, beside the card if there is one. */
  | { readonly kind: 'more-ram'; readonly ftype: string; readonly ramBytes: number }
  /** This type fits with a quantized KV cache, or then stays on the card. */
  | {
      readonly kind: 'cache-type';
      readonly cacheType: CacheType;
      readonly ftype: string;
      readonly isOnCard: boolean;
    }
  /** This type fits with a shorter context. */
  | { readonly kind: 'shorter-context'; readonly tokens: number; readonly ftype: string }
  /** If the memory is VRAM, this type fits too, since llama.cpp keeps some of it in RAM. */
  | { readonly kind: 'if-vram'; readonly ftype: string; readonly cpuBytes: number }
  /** A mixture of experts could use a card and the RAM together. */
  | { readonly kind: 'card-and-ram' }
  /** An imatrix from elsewhere would lower the error. */
  | { readonly kind: 'imatrix' };

/** The options of `quantd quantize` that make a file of one type's size. */
export interface TypeJobs {
  readonly quick: OutputOptions;
  /** Absent if the model allows no mix, or none would be better. */
  readonly best?: OutputOptions | undefined;
}

export interface MemoryOptions {
  readonly vramBytes?: number | undefined;
  readonly fitsBytes?: number | undefined;
  readonly context?: number | undefined;
  readonly cacheType?: CacheType | undefined;
}

export interface OutputOptions extends MemoryOptions {
  readonly type?: string | undefined;
  /** Calibrates on this many chunks of the default text. */
  readonly chunks?: number | undefined;
  readonly best?: true | undefined;
  readonly allowRequantize?: true | undefined;
}

export interface ChoiceReport {
  readonly model: string;
  readonly architecture: string;
  readonly use: 'chat' | 'completion' | 'embedding' | 'reranker';
  readonly elements: number;
  /** With `--vram`, the card and the RAM together. */
  readonly fitsBytes: number;
  /** Present with `--vram`. */
  readonly gpu?: GpuChoice;
  readonly context: number;
  /** The type of the KV cache that was counted; absent for f16. */
  readonly cacheType?: CacheType | undefined;
  /** Whether quantd can compute an importance matrix of this model. */
  readonly isCalibrated: boolean;
  /** Set if the source is a Q8_0, from which a plain type needs `--allow-requantize`. */
  readonly reference?: 'Q8_0' | undefined;
  /** The `--chunks` of the default text that a plain type needs. */
  readonly quickChunks: number;
  /** The best first. */
  readonly types: readonly TypeChoice[];
  readonly typical: readonly TypicalScores[];
  /** The scale for those scores, the best first. */
  readonly verdicts: readonly Verdict[];
  readonly limits: FileLimits;
  /** The largest type that fits; absent if none does. */
  readonly best?: ChosenType | undefined;
  /** The best mix for this memory; absent if the model allows none, or none would be better. */
  readonly mix?: Timed | undefined;
  /** With `--vram`: the type that balances quality and speed, which may be `best`. Without `--fits` it may need RAM. */
  readonly recommended?: ChosenType | undefined;
  /** The best mix of the recommended type's size; absent like `mix`. */
  readonly recommendedMix?: Timed | undefined;
  /** The best usable type that stays on the card, if the recommended one does not. */
  readonly onCard?: ChosenType | undefined;
  /** The best mix that stays on the card; absent without `onCard`, and like `mix`. */
  readonly onCardMix?: Timed | undefined;
  readonly notices: readonly string[];
  readonly advice: readonly ChoiceAdvice[];
}

/** What `quantd choose` answers. */
export interface CompleteChoice extends ChoiceReport {
  /** By type. The type that the source has already has none. */
  readonly jobs: Readonly<Record<string, TypeJobs>>;
  /** Whether the model's vision or audio encoders get an mmproj file; absent if it has none. */
  readonly encoders?: 'kept' | 'dropped' | undefined;
}
