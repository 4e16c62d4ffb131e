/** What the task benchmark needs of llama.cpp. scripts/bench/bench-llama.mjs implements it. */

export interface BatchEntry {
  readonly token: number;
  readonly position: number;
  /** Only a unified KV cache allows more than one. */
  readonly sequences: readonly number[];
  readonly needsLogits: boolean;
}

export interface ContextOptions {
  /** The size of the KV cache, for all sequences together. */
  readonly tokens: number;
  readonly sequences: number;
  /** In a unified cache, sequences can share tokens, but attention scans the whole cache. */
  readonly kvCache: 'unified' | 'per-sequence';
}

export interface ChatMessage {
  readonly role: 'system' | 'user' | 'assistant';
  readonly content: string;
}

export interface LanguageModel {
  readonly context: ContextOptions;
  /** Adds a BOS token if the model takes one. */
  tokenize(text: string): Int32Array;
  /** Applies the chat template, and appends the start of the answer. */
  tokenizeChat(messages: readonly ChatMessage[], answerPrefix: string): Int32Array;
  detokenize(tokens: readonly number[]): string;
  isEnd(token: number): boolean;
  /** Returns the logits of the entries that need them. They are valid until the next call. */
  decode(batch: readonly BatchEntry[]): Float32Array[];
  /** Shortens a sequence in the KV cache. */
  truncate(sequence: number, length: number): void;
  /** Replaces one sequence in the KV cache with a copy of another. */
  copySequence(from: number, to: number): void;
  clearCache(): void;
  close(): void;
}

export function argmax(values: ArrayLike<number>): number {
  let best = 0;
  for (let at = 1; at < values.length; at++) {
    if ((values[at] ?? 0) > (values[best] ?? 0)) best = at;
  }
  return best;
}

/** Returns the length of the prefix that all texts share. At least one token of each text follows it. */
export function countSharedTokens(texts: readonly Int32Array[]): number {
  const limit = Math.min(...texts.map(({ length }) => length)) - 1;
  let count = 0;
  while (count < limit && texts.every((tokens) => tokens[count] === texts[0]?.[count])) count++;
  return count;
}
