/** Decides whether llama.cpp puts a space before the texts of a SentencePiece model that chats. */

import { byKey } from '../../gguf/split.ts';
import type { Model } from '../family.ts';
import { bool } from '../key-values.ts';

const PREFIX = 'tokenizer.ggml.add_space_prefix';

/**
 * With the scheme `first`, the tokenizer adds a space only at the very start, where a chat has its BOS. llama.cpp
 * would add one after every special token. Without any, chats are right, and a raw prompt lacks its first space.
 */
export function correctSpacePrefix(model: Model): Model {
  const values = byKey(model.vocabulary);
  const scheme = values.get('tokenizer.ggml.metaspace.prepend_scheme')?.value;
  if (scheme !== 'first' || values.get(PREFIX)?.value === false) return model;
  // A key that the converter writes keeps its position.
  const corrected = bool(PREFIX, false);
  const vocabulary = values.has(PREFIX)
    ? model.vocabulary.map((entry) => (entry.key === PREFIX ? corrected : entry))
    : [...model.vocabulary, corrected];
  return { ...model, vocabulary };
}
