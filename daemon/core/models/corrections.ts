/**
 * Reports where a model is read differently from what its checkpoint files say.
 *
 *   Checkpoint ──▶ correctionNotices ──▶ notices
 *
 * The corrections themselves are in rope-config.ts and pre-tokenizer.ts; this file only reports them.
 */

import type { Notice } from '../../../proto/events/notices.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { ConfigReader } from '../checkpoint/config.ts';
import { findFamily } from './families.ts';
import { textConfig } from './kit/hparams.ts';
import { ropeNotices } from './kit/rope-config.ts';
import { ruleNotices } from './vocabulary/pre-tokenizer.ts';

export function correctionNotices(checkpoint: Checkpoint): readonly Notice[] {
  const tokenizer = new ConfigReader('tokenizer.json', checkpoint.tokenizer);
  const config = new ConfigReader('config.json', textConfig(checkpoint.config));
  const { ropeSettings = [], notices } = findFamily(checkpoint) ?? {};
  return [
    ...ropeNotices(config, ropeSettings),
    ...(notices?.(config) ?? []),
    ...ruleNotices(tokenizer),
  ];
}
