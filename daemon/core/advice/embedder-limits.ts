/** Lists the known limits of llama.cpp with an encoder-only model, for notices and the model card. */

import { sizeText } from '../estimate/size-text.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';

// llama-server takes an F32 for each token of a batch and of the vocabulary. memory.ts allows for this many tokens.
const ESTIMATED_TOKENS = 1024;

export function listEmbedderLimits({ shape, general, parameters, vocabulary }: Model): string[] {
  if (!isEncoderOnly(shape)) return [];
  const values = new Map(
    [...general, ...parameters, ...vocabulary].map(({ key, value }) => [key, value]),
  );
  const setting = (name: string) => values.get(`tokenizer.ggml.${name}`)?.value;
  const labels = values.get(`${shape.architecture}.classifier.output_labels`);
  const scores = labels?.type === 'array' ? labels.value.length : 0;
  const isWordPiece = setting('model') === 'bert';
  const lowercases = setting('normalizer.lowercase') !== false;
  const stripsAccents = (setting('normalizer.strip_accents') ?? lowercases) === true;
  const tokens = values.get('tokenizer.ggml.tokens');
  const batchBytes = tokens?.type === 'array' ? 4 * ESTIMATED_TOKENS * tokens.value.length : 0;
  return [
    scores > 0 &&
      Number(setting('token_type_count')) > 1 &&
      'llama.cpp gives the document the token type of the query, so the scores of a BERT reranker differ from the original, and its ranking may too; XLM-RoBERTa and ModernBERT rerankers are not affected',
    scores > 1 && `llama-server reports a score for only the first of the ${scores} labels`,
    isWordPiece &&
      stripsAccents &&
      'llama.cpp drops the vowels of Korean and Hindi when it strips accents, so results in these languages differ from the original',
    isWordPiece &&
      !(lowercases && stripsAccents) &&
      'llama.cpp must be recent: older versions, such as build 9222, remove the case and accents that this model distinguishes',
    shape.architecture === 'gemma-embedding' &&
      !values.has('gemma-embedding.dense_2_feat_in') &&
      'llama.cpp gets no Dense modules from this source: if the original has 2_Dense and 3_Dense, its vectors are unrelated to these',
    setting('model') === 't5' &&
      'llama.cpp ignores a space at the end of a text, which the original may count as a token',
    setting('pre') === 'modern-bert' &&
      'llama.cpp does not normalize Unicode as the original does: send texts in NFC',
    Number(values.get(`${shape.architecture}.context_length`)?.value) > ESTIMATED_TOKENS &&
      `llama-server needs more memory than estimated for requests of over ${ESTIMATED_TOKENS} tokens: about ${sizeText(batchBytes)} for each further ${ESTIMATED_TOKENS}, up to -ub`,
  ].filter((text) => text !== false);
}
