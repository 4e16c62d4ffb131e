/** How a run scores its own outputs. docs/internals/settings.md has the reasons. */

import { CHUNKS_MIN } from '../calibration/chunks.ts';
import type { CountedPositions } from '../models/forward/description.ts';

export interface ScoreSettings {
  readonly counted: CountedPositions;
  /** Whether the text is the human-written one. */
  readonly isHuman: boolean;
}

/** A release of plain types gets the figures of `quantd score`. */
export const PLAIN_SCORE: ScoreSettings = { counted: {}, isHuman: false };

/** The settings for a mix or a refined output, which would favour text that resembles its calibration text. */
export const IMPROVED_SCORE: ScoreSettings = {
  counted: { firstScored: 32 },
  isHuman: true,
};

/** `--score-chunks` counts half of each chunk, so a score of nearly all positions needs half as many. */
export function scoredChunks({ counted }: ScoreSettings, chunks: number): number {
  if (counted.firstScored === undefined) return chunks;
  return Math.max(Math.min(chunks, CHUNKS_MIN), Math.ceil(chunks / 2));
}
