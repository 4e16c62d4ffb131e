/** The interface of a tokenizer for the text between special tokens; each kind of vocabulary has one. */

export interface Words {
  /**
   * The first position at or after `from` (which is above 0) where a text can be split without changing an id;
   * the end of the text if there is none.
   */
  nextSplitPoint(text: string, from: number): number;
  /** Adds the ids of a text without special tokens. */
  encode(text: string, ids: number[]): void;
}
