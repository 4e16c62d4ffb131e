/** The streamed runs that scripts/record-streams.mjs interrupts, and streams.test.ts resumes. */

import { join } from 'node:path';
import type { Repository } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';

export const STREAMED_MODEL = 'test-org/streamed';
/** Where the runs were recorded: a stream's state is named after the folder of its outputs. */
export const RECORDED_IN = '/srv';

const TEXT = ['--calibration', 'default', '--chunks', '4', '--ctx', '16'];

/** The options of a run in windows that scripts/record-data.mjs kills. Its source is on the disk. */
export const INTERRUPTED_BEST = '--type Q2_K --best --no-score --chunks 16 --ctx 128'.split(' ');

/** The tuning that scripts/record-data.mjs both finishes and kills: the arguments after its source. */
export const TUNING = 'tuned/input.gguf --steps 12 --ctx 64 --score-chunks 2'.split(' ');

/** Each has a data directory of its name, and its outputs in NAME-out. It is killed in that download. */
export const STREAMS = [
  { name: 'plain', download: 1, options: ['--type', 'Q2_K'] },
  { name: 'refined', download: 1, options: ['--type', 'Q2_K_R', ...TEXT] },
  {
    name: 'best',
    download: 2,
    options: ['--type', 'Q2_K', '--best', '--score-chunks', '1', ...TEXT],
  },
];

export function streamedRepository(fixtures: string): Repository {
  return reshardedRepository(join(fixtures, 'published/qwen3'), {
    name: STREAMED_MODEL,
    shards: 6,
  });
}
