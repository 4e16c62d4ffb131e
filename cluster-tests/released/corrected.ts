/** Commands whose results were corrected after 0.4.0. scripts/record-data.mjs runs them, and data.test.ts repeats them. */

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Correction } from '../../proto/corrections.ts';

const CALIBRATION = '--calibration default --ctx 64 --chunks 4';

export const CORRECTED_COMMANDS: readonly { correction: Correction; args: string[] }[] = (
  [
    ['phi3-name', 'Phi-3.5-mini-instruct --type Q2_K'],
    ['template-date', `dated --type Q2_K ${CALIBRATION}`],
    ['unused-memory', `latent --fits 124.12MB ${CALIBRATION}`],
  ] as const
).map(([correction, args]) => ({ correction, args: ['quantize', ...args.split(' ')] }));

/** Writes the checkpoints that the commands name into `directory`. */
export function writeCorrectedSources(fixtures: string, directory: string): void {
  const copies = { 'Phi-3.5-mini-instruct': 'phi3', dated: 'smollm', latent: 'deepseek3' };
  for (const [name, fixture] of Object.entries(copies)) {
    cpSync(join(fixtures, 'published', fixture), join(directory, name), { recursive: true });
  }
  const template = join(directory, 'dated', 'chat_template.jinja');
  writeFileSync(template, `{{ strftime_now("%Y-%m-%d") }}${readFileSync(template, 'utf8')}`);
}
