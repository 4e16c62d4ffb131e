/** What the task benchmark needs of llama.cpp. scripts/bench/bench-llama.mjs implements it. */

export interface BatchEntry {
  readonly token: number;
  readonly position: number;
  readonly sequence: number;
}

export interface LanguageModel {
  /** Adds a BOS token if the model takes one. */
  tokenize(text: string): Int32Array;
  /** Applies the chat template, and appends the start of the answer. */
  tokenizeChat(
    messages: readonly { role: string; content: string }[],
    answerPrefix: string,
  ): Int32Array;
  detokenize(tokens: readonly number[]): string;
  isEnd(token: number): boolean;
  /** Returns the logits of the entries from `first` on. They are valid until the next call. */
  decode(batch: readonly BatchEntry[], first: number): Float32Array[];
  /** Shortens a sequence in the KV cache. */
  truncate(sequence: number, length: number): void;
  close(): void;
}

export const SEQUENCES = 16;
export const SEQUENCE_TOKENS = 1024;

export function toBatch(tokens: Int32Array, sequence: number): BatchEntry[] {
  return [...tokens].map((token, position) => ({ token, position, sequence }));
}

export function argmax(values: ArrayLike<number>): number {
  let best = 0;
  for (let at = 1; at < values.length; at++) {
    if ((values[at] ?? 0) > (values[best] ?? 0)) best = at;
  }
  return best;
}
