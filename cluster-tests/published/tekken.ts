/** Rewrites a byte-level tokenizer.json in the format of Mistral's tekken.json. */

import { printableByte } from '../../daemon/core/models/vocabulary/token-table.ts';
import type { Values } from './edited.ts';

const bytes = new Map(Array.from({ length: 256 }, (_, byte) => [printableByte(byte), byte]));
const base64 = (token: string): string =>
  Buffer.from([...token].map((character) => bytes.get(character) ?? 0)).toString('base64');

export function tekkenOf(tokenizer: Values): Values {
  const { model, added_tokens: added, pre_tokenizer: steps } = tokenizer;
  const tokens = Object.keys(model.vocab).sort((a, b) => model.vocab[a] - model.vocab[b]);
  return {
    config: {
      pattern: steps.pretokenizers[0].pattern.Regex,
      default_vocab_size: tokens.length,
      default_num_special_tokens: added.length,
    },
    vocab: [...tokens.slice(added.length), 'unused'].map((token, rank) => {
      return { rank, token_bytes: base64(token) };
    }),
    special_tokens: added.map(({ id, content }: Values) => ({ rank: id, token_str: content })),
  };
}
