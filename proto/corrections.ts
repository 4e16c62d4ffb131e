/**
 * The corrections that changed the bytes of a result after a release.
 *
 * A run that an earlier version began or finished is repeated without them, so that it gives the same files.
 * Code that corrects something asks `corrections.has(name)`. If the answer is no and the result would have
 * differed, it reports `uncorrectedNotice(name)`.
 */

/** The versions whose results differ from the next one's. 0.3.0 also stands for those before it. */
export const COMPAT_VERSIONS = ['0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0'] as const;
export type CompatVersion = (typeof COMPAT_VERSIONS)[number];

/** The first version with today's results. With the next correction it joins the list above. */
export const LAST_CORRECTED_VERSION = '0.9.0';

interface CorrectionEntry {
  /** The last version without the correction. */
  readonly after: CompatVersion;
  /** Completes "quantd now …". */
  readonly change: string;
}

const CORRECTIONS = {
  'fused-names': {
    after: '0.3.0',
    change: 'applies imatrix entries and patterns to fused tensors and their parts',
  },
  'context-checkpoints': {
    after: '0.3.0',
    change: "counts llama.cpp's context checkpoints for --fits",
  },
  'unused-memory': {
    after: '0.4.0',
    change:
      'counts neither tables that llama.cpp reads from disk nor a V cache of latent attention for --fits',
  },
  'f16-overflow': {
    after: '0.4.0',
    change: 'keeps a mix from using types that overflow with very large activations',
  },
  'phi3-name': {
    after: '0.4.0',
    change: 'gives Phi-3 models a name by which llama.cpp recognizes their tokenizer',
  },
  'pruned-mtp': {
    after: '0.4.0',
    change: 'updates the number of MTP layers when one is pruned',
  },
  'vl-reranker': {
    after: '0.4.0',
    change: 'converts Qwen3-VL rerankers as rerankers',
  },
  'gpt2-pre-tokenizer': {
    after: '0.4.0',
    change: "restores the pre-tokenizer that GPT2Tokenizer has replaced with GPT-2's",
  },
  'template-date': {
    after: '0.4.0',
    change: 'calibrates with chat templates that call strftime_now',
  },
  'template-inputs': {
    after: '0.4.0',
    change: 'passes tool calls and message parts to chat templates in the form that they need',
  },
  'data-set-rows': {
    after: '0.4.0',
    change: 'skips the empty and incomplete rows of a data set',
  },
  'method-3': {
    after: '0.4.0',
    change: 'makes the best file with a newer method, which takes less time and disk space',
  },
  'prompt-eos': {
    after: '0.5.0',
    change: 'does not append EOS to the prompts of a model that generates text',
  },
  'end-of-turn': {
    after: '0.5.0',
    change: "marks the token that ends a fine-tune's answers, so that llama.cpp stops there",
  },
  'adapter-files': {
    after: '0.5.0',
    change: 'applies the config, pooling and tokenizer that were saved with an adapter',
  },
  'base-lookup': {
    after: '0.5.0',
    change: "looks for an adapter's base model in the working directory first",
  },
  'training-data': {
    after: '0.5.0',
    change: 'reads more forms of training data, including reasoning, tools and context',
  },
  'formatted-texts': {
    after: '0.5.0',
    change: 'parses the control tokens of samples that already have the chat template',
  },
  'hybrid-ggufs': {
    after: '0.5.0',
    change: 'recognizes the looped layers and the convolutions of linear attention in a GGUF',
  },
  'method-4': {
    after: '0.5.0',
    change: 'makes the best file with method 4, which takes less time',
  },
  'adapter-targets': {
    after: '0.6.0',
    change: "applies an adapter's tensors exactly as its trainer did, or refuses them",
  },
  'pruned-keys': {
    after: '0.6.0',
    change: 'removes pruned layers from the keys that list or count layers, as llama.cpp needs',
  },
  'rotary-range': {
    after: '0.6.0',
    change: 'refuses a partial_rotary_factor above 1',
  },
  'line-endings': {
    after: '0.6.0',
    change: 'reads CRLF in chat template files as LF, so that core.autocrlf changes no output',
  },
  'embedder-tokens': {
    after: '0.7.0',
    change: "applies an embedder's added words and lowercasing as sentence-transformers does",
  },
  'embedder-settings': {
    after: '0.7.0',
    change: 'applies is_causal and the settings of sentence-transformers, or refuses them',
  },
  'pruned-pattern': {
    after: '0.7.0',
    change: 'keeps what each layer does when others are pruned, or refuses',
  },
  'unapplied-keys': {
    after: '0.8.0',
    change: 'refuses to run a GGUF with a key that llama.cpp applies and quantd does not',
  },
  'q8-source': {
    after: '0.8.0',
    change: 'calibrates and scores with a Q8_0 as the source',
  },
} as const satisfies Record<string, CorrectionEntry>;

export type Correction = keyof typeof CORRECTIONS;
export type Corrections = ReadonlySet<Correction>;

export const ALL_CORRECTIONS: Corrections = new Set(Object.keys(CORRECTIONS) as Correction[]);

/** The corrections that a version has; all of them without a version. */
export function correctionsOf(version: CompatVersion | undefined): Corrections {
  if (version === undefined) return ALL_CORRECTIONS;
  const position = COMPAT_VERSIONS.indexOf(version);
  const isIncluded = (name: Correction): boolean =>
    COMPAT_VERSIONS.indexOf(CORRECTIONS[name].after) < position;
  return new Set([...ALL_CORRECTIONS].filter(isIncluded));
}

/** The inverse of `correctionsOf`. */
export function compatVersionOf(corrections: Corrections): CompatVersion | undefined {
  if (corrections.size === ALL_CORRECTIONS.size) return undefined;
  return COMPAT_VERSIONS.find((version) => correctionsOf(version).size === corrections.size);
}

/** Parses a version that a run has recorded. @returns undefined if it has today's results */
export function parseCompatVersion(recorded: string): CompatVersion | undefined {
  return COMPAT_VERSIONS.find((version) => version === recorded);
}

export function uncorrectedNotice(name: Correction): string {
  return `keeping the result of an earlier version; quantd now ${CORRECTIONS[name].change}. Add --overwrite to make it again`;
}
