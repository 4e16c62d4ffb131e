/**
 * Applies BPE merges to one word, with Hugging Face's library.
 *
 *   tokens + merges ──▶ openMerger ──▶ merge(word) ──▶ ids
 *
 * Results are cached by word.
 */

import { Tokenizer } from '@huggingface/tokenizers';
import { FaultError } from '../../../proto/fault.ts';
import { textFaults } from './text-faults.ts';

// Such a run takes a few hundred milliseconds, in which the daemon does nothing else.
export const RUN_CHARACTERS_MAX = 65_536;
// A longer word is unlikely to come again. A full cache takes about ten megabytes.
const CACHED_CHARACTERS_MAX = 64;
const CACHED_WORDS_MAX = 100_000;
// Tokens or merges that are entered between two pauses, in a few milliseconds.
const ENTRIES_AT_A_TIME = 8192;

export type Merge = (word: string) => readonly number[];

interface MergerOptions {
  readonly tokens: readonly string[];
  readonly merges: readonly string[];
  /** Whether it merges the characters of a word, or its bytes under their printable names. */
  readonly of: 'characters' | 'bytes';
  /** Whether a word that is a token becomes that token, whatever the merges say. */
  readonly wholeWords: boolean;
}

/** @returns a function that throws FaultError QD-8431 if a word is too long */
export function* openMerger(options: MergerOptions): Generator<void, Merge> {
  const merge = yield* openPairMerger(options);
  const cache = new Map<string, readonly number[]>();
  return (word) => {
    refuseLongRun(word);
    if (word.length > CACHED_CHARACTERS_MAX) return merge(word);
    const known = cache.get(word);
    if (known !== undefined) return known;
    const ids = merge(word);
    if (cache.size >= CACHED_WORDS_MAX) cache.clear();
    cache.set(word, ids);
    return ids;
  };
}

/** @throws FaultError QD-8431 */
export function refuseLongRun(run: string, most = RUN_CHARACTERS_MAX): void {
  if (run.length <= most) return;
  const why = `it starts with ${JSON.stringify(run.slice(0, 20))} and has ${run.length} characters, but the limit is ${most}`;
  throw new FaultError(textFaults.longRun, { why });
}

/** The two parts of a merge, which its first space divides, unless that is the first character. */
export function mergeParts(merge: string): readonly [string, string] {
  const at = merge.indexOf(' ', 1);
  return [merge.slice(0, at), merge.slice(at + 1)];
}

/** Merges pairs and does nothing else: no normalization, pre-tokenization or added tokens. */
function* openPairMerger(options: MergerOptions): Generator<void, Merge> {
  const { tokens, merges, of, wholeWords } = options;
  const model = {
    type: 'BPE',
    vocab: {},
    merges: [],
    // Characters without a token become the tokens of their bytes.
    byte_fallback: of === 'characters',
    fuse_unk: false,
    ignore_merges: wholeWords,
    unk_token: null,
  };
  const bytes = { type: 'ByteLevel', add_prefix_space: false, use_regex: false };
  const around = {
    added_tokens: [],
    normalizer: null,
    pre_tokenizer: of === 'bytes' ? bytes : null,
    post_processor: null,
    decoder: null,
  };
  const tokenizer = new Tokenizer({ model, ...around }, {});
  // The constructor would fill these tables in one go, which takes seconds for a large vocabulary.
  const bpe: Record<'tokens_to_ids' | 'bpe_ranks', Map<string, number>> = tokenizer.model;
  for (const [id, token] of tokens.entries()) {
    bpe.tokens_to_ids.set(token, id);
    if (id % ENTRIES_AT_A_TIME === 0) yield;
  }
  for (const [rank, merge] of merges.entries()) {
    bpe.bpe_ranks.set(JSON.stringify(mergeParts(merge)), rank);
    if (rank % ENTRIES_AT_A_TIME === 0) yield;
  }
  return (text) => {
    const { ids }: { readonly ids: readonly number[] } = tokenizer.encode(text, {
      add_special_tokens: false,
    });
    return ids;
  };
}
