/**
 * Reports where a model is read differently from what its checkpoint files say.
 *
 *   Checkpoint ──▶ correctionNotices ──▶ notices
 *
 * The corrections themselves are in rope-config.ts, pre-tokenizer.ts and token-table.ts; this file only reports
 * them.
 */

import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { ConfigReader } from '../checkpoint/config.ts';
import { findFamily } from './families.ts';
import { textConfig } from './kit/hparams.ts';
import { ropeNotices } from './kit/rope-config.ts';
import { quotedList } from './quoted.ts';
import { ruleNotices } from './vocabulary/pre-tokenizer.ts';
import { tokensWithoutRow } from './vocabulary/token-table.ts';

/** How many tokens a notice names. */
const NAMES_MAX = 4;

export function correctionNotices(checkpoint: Checkpoint): readonly string[] {
  const tokenizer = new ConfigReader('tokenizer.json', checkpoint.tokenizer);
  const config = new ConfigReader('config.json', textConfig(checkpoint.config));
  const { ropeSettings = [], notices } = findFamily(checkpoint) ?? {};
  return [
    ...ropeNotices(config, ropeSettings),
    ...(notices?.(config) ?? []),
    ...ruleNotices(tokenizer),
    ...rowNotices(checkpoint, tokenizer),
  ];
}

function rowNotices(
  { config, tokenizerConfig }: Checkpoint,
  tokenizer: ConfigReader,
): readonly string[] {
  const { vocab_size: rows } = textConfig(config);
  if (typeof rows !== 'number') return [];
  const added = new ConfigReader('tokenizer_config.json', tokenizerConfig);
  const texts = tokensWithoutRow(tokenizer, added, rows);
  if (texts.length === 0) return [];
  return [
    `tokens dropped because the embedding has no row for them: ${quotedList(texts, NAMES_MAX)}`,
  ];
}
