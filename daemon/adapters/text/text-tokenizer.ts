/**
 * Turns text into the ids that llama.cpp gives it.
 *
 *   TextVocabulary ──▶ openTextTokenizer ──▶ encode(text) ──▶ ids
 *
 * docs/internals/tokenization.md has the rules. Read next:
 * byte-level-bpe.ts and sentencepiece.ts for the text between special tokens.
 */

import { joinNumbers } from '../../../proto/encoding/bytes.ts';
import type { TextTokenizer, TextVocabulary } from '../../ports/index.ts';
import { inTurns } from '../../util/in-turns.ts';
import { once } from '../../util/once.ts';
import { openMerger } from './bpe-merges.ts';
import { ByteLevelBpe } from './byte-level-bpe.ts';
import type { Merge } from './join-pairs.ts';
import { preTokenizers } from './pre-tokenizers.ts';
import { SentencePiece } from './sentencepiece.ts';
import { SplitPoints } from './split-points.ts';
import type { Words } from './words.ts';

// Characters that are tokenized before yielding to the event loop, in about 15 ms.
const SECTION_CHARACTERS = 4096;

interface TextTokenizerOptions {
  /** Whether the names of control tokens stand for those tokens. */
  readonly parseSpecial: boolean;
}

export function openTextTokenizer(
  vocabulary: TextVocabulary,
  { parseSpecial }: TextTokenizerOptions,
): TextTokenizer {
  const specials = vocabulary.specials.filter(({ always }) => always || parseSpecial);
  const texts = specials.map(({ text }) => text);
  const timers = {
    now: () => performance.now(),
    after: (ms: number, work: () => void) => setTimeout(work, ms),
  };
  const words = once(() => inTurns(wordsOf(vocabulary, texts), timers));
  return new SectionTokenizer(new SpecialTokens(specials), words, {
    addsSpace: vocabulary.addsSpace ?? false,
  });
}

function* wordsOf(vocabulary: TextVocabulary, specials: readonly string[]): Generator<void, Words> {
  const { rule } = vocabulary;
  if (rule === 'llama') return new SentencePiece(vocabulary, specials);
  if (rule === 'gemma4') {
    const merge = yield* shareMerger(vocabulary, 'characters', false);
    return new GemmaBpe(merge, vocabulary, specials);
  }
  const { wholeWords } = preTokenizers[rule];
  const merge = yield* shareMerger(vocabulary, 'bytes', wholeWords);
  return new ByteLevelBpe(merge, preTokenizers[rule], specials);
}

// A text with conversations has two tokenizers, which differ only in their special tokens.
const mergers = new WeakMap<TextVocabulary, Merge>();

function* shareMerger(
  vocabulary: TextVocabulary,
  of: 'characters' | 'bytes',
  wholeWords: boolean,
): Generator<void, Merge> {
  const merge = mergers.get(vocabulary) ?? (yield* openMerger({ ...vocabulary, of, wholeWords }));
  mergers.set(vocabulary, merge);
  return merge;
}

/** Tokenizes long texts section by section, and lets other work run in between. */
class SectionTokenizer implements TextTokenizer {
  readonly #specials: SpecialTokens;
  readonly #words: () => Promise<Words>;
  readonly #addsSpace: boolean;
  /** Characters since the last yield: many short texts take as long as a long one. */
  #characters = 0;

  constructor(
    specials: SpecialTokens,
    words: () => Promise<Words>,
    { addsSpace }: { readonly addsSpace: boolean },
  ) {
    this.#specials = specials;
    this.#words = words;
    this.#addsSpace = addsSpace;
  }

  async encode(
    text: string,
    signal?: AbortSignal,
    idsMax = Number.POSITIVE_INFINITY,
  ): Promise<Int32Array> {
    const words = await this.#words();
    const parts: Int32Array[] = [];
    let count = 0;
    // The start of the text counts as the end of a special token.
    let previous: Special | undefined = START;
    for (let start = 0; start < text.length && count < idsMax;) {
      signal?.throwIfAborted();
      const end = words.nextSplitPoint(text, start + SECTION_CHARACTERS);
      const ids: number[] = [];
      for (const fragment of this.#specials.cutOut(text.slice(start, end))) {
        previous = this.#encodeFragment(words, fragment, previous, ids);
      }
      parts.push(Int32Array.from(ids));
      count += ids.length;
      this.#characters += end - start;
      start = end;
      if (this.#characters < SECTION_CHARACTERS) continue;
      this.#characters = 0;
      await otherWork();
    }
    return joinNumbers(parts);
  }

  /**
   * @param previous the special token that the fragment follows directly, if any
   * @returns the same for the next fragment
   */
  #encodeFragment(words: Words, fragment: Fragment, previous: Special | undefined, ids: number[]) {
    if (typeof fragment !== 'string') {
      ids.push(fragment.id);
      return fragment;
    }
    const text = previous?.stripsAfter ? fragment.replace(/^[ \t-\r]+/, '') : fragment;
    if (text === '') return previous;
    words.encode(this.#addsSpace && previous !== undefined ? ` ${text}` : text, ids);
    return undefined;
  }
}

/** Yields to the event loop. */
function otherWork(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

// Finds special tokens in a text, as llama.cpp does for every kind of vocabulary. It looks for the longest text
// first, each from left to right, in the parts where it has found no other.

interface Special {
  readonly id: number;
  readonly text: string;
  readonly stripsAfter?: true;
}

const START: Special = { id: -1, text: '' };

/** A part of a text: text to search, or a token that was found. */
type Fragment = string | Special;

class SpecialTokens {
  /** Sorted by length, the longest first; of equal ones the lower id. */
  readonly #order: readonly Special[];
  /** By first UTF-16 unit: the lengths of the tokens. */
  readonly #lengths = new Map<string, Set<number>>();
  readonly #byText = new Map<string, Special>();

  constructor(specials: readonly Special[]) {
    const bytes = (special: Special): number => Buffer.byteLength(special.text);
    this.#order = specials.toSorted((a, b) => bytes(b) - bytes(a) || a.id - b.id);
    for (const special of specials) {
      const [first = ''] = special.text;
      this.#byText.set(special.text, special);
      this.#lengths.getOrInsert(first, new Set()).add(special.text.length);
    }
  }

  /** Cuts the tokens out in sequence, in the text that is left. */
  cutOut(text: string): readonly Fragment[] {
    const met = this.#met(text);
    if (met.size === 0) return [text];
    let fragments: readonly Fragment[] = [text];
    for (const special of this.#order) {
      if (!met.has(special)) continue;
      fragments = fragments.flatMap((fragment) =>
        typeof fragment === 'string' ? cutBy(fragment, special) : [fragment],
      );
    }
    return fragments;
  }

  /** Every token that occurs anywhere in the text: a few of thousands. */
  #met(text: string): ReadonlySet<Special> {
    const met = new Set<Special>();
    for (const [first, lengths] of this.#lengths) {
      for (let at = text.indexOf(first); at >= 0; at = text.indexOf(first, at + 1)) {
        for (const length of lengths) {
          const special = this.#byText.get(text.slice(at, at + length));
          if (special !== undefined) met.add(special);
        }
      }
    }
    return met;
  }
}

function cutBy(text: string, special: Special): Fragment[] {
  return text
    .split(special.text)
    .flatMap((part, index): Fragment[] => [
      ...(index === 0 ? [] : [special]),
      ...(part === '' ? [] : [part]),
    ]);
}

// Tokenizes the text between special tokens, for vocabularies of llama.cpp's kind gemma4. A group of line
// breaks becomes one token if the vocabulary has it, and is never merged with text. There are no other words:
// text is split where no merge can reach across (split-points.ts), which only saves time.

class GemmaBpe implements Words {
  readonly #newlines: ReadonlyMap<string, number>;
  readonly #splitPoints: SplitPoints;
  readonly #merge: Merge;

  /** @param specials the texts of tokens that were cut out before */
  constructor(merge: Merge, { tokens, merges }: TextVocabulary, specials: readonly string[]) {
    this.#newlines = new Map(
      [...tokens.entries()].flatMap(([id, text]) => (/^\n+$/.test(text) ? [[text, id]] : [])),
    );
    this.#splitPoints = new SplitPoints(merges, specials);
    this.#merge = merge;
  }

  nextSplitPoint(text: string, from: number): number {
    return this.#splitPoints.next(text, from);
  }

  encode(text: string, ids: number[]): void {
    for (const [run] of text.matchAll(/\n+|[^\n]+/g)) {
      const newline = this.#newlines.get(run);
      if (newline === undefined) this.#encodeRun(run.replaceAll(' ', '▁'), ids);
      else ids.push(newline);
    }
  }

  #encodeRun(run: string, ids: number[]): void {
    for (let start = 0; start < run.length;) {
      const end = this.#splitPoints.next(run, start + 1);
      for (const id of this.#merge(run.slice(start, end))) ids.push(id);
      start = end;
    }
  }
}
