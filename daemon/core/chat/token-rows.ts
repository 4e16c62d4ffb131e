/** Finds the tokens of a checkpoint that its embedding has no row for. */

import { defects } from '../../../proto/defects.ts';
import { defect, detail, type Notice } from '../../../proto/events/notices.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { ConfigReader } from '../checkpoint/config.ts';
import { textConfig } from '../models/kit/hparams.ts';
import { quotedList } from '../models/quoted.ts';
import { textOf } from '../models/vocabulary/special-tokens.ts';
import { tokensWithoutRow } from '../models/vocabulary/token-table.ts';
import { type Render, renderSample } from './end-tokens.ts';

/** How many tokens a message names. */
const NAMES_MAX = 4;

/** A GGUF cannot have a token without a row. That is harmless, unless every chat contains the token. */
export function checkTokenRows(
  { config, tokenizer, tokenizerConfig }: Checkpoint,
  render: Render | undefined,
): Notice[] {
  const { vocab_size: rows } = textConfig(config);
  if (typeof rows !== 'number') return [];
  const dropped = tokensWithoutRow(
    new ConfigReader('tokenizer.json', tokenizer),
    new ConfigReader('tokenizer_config.json', tokenizerConfig),
    rows,
  );
  if (dropped.length === 0) return [];
  const chat = render === undefined ? '' : renderSample(render);
  const ends = [tokenizerConfig['bos_token'], tokenizerConfig['eos_token']].map(textOf);
  const needed = dropped.filter((text) => ends.includes(text) || chat.includes(text));
  if (needed.length > 0)
    return [defect(defects.tokenWithoutRow, { why: quotedList(needed, NAMES_MAX) })];
  const names = quotedList(dropped, NAMES_MAX);
  return [detail(`tokens dropped because the embedding has no row for them: ${names}`)];
}
