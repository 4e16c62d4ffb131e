/** The runs that scripts/record-streams.mjs and record-data.mjs record, and the tests here resume. */

import { join } from 'node:path';
import type { Repository } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';

export const STREAMED_MODEL = 'test-org/streamed';
/** Where the runs were recorded: a stream's state is named after the folder of its outputs. */
export const RECORDED_IN = '/srv';

const TEXT = ['--calibration', 'default', '--chunks', '4', '--ctx', '16'];

/** The options of the `--best` runs that were recorded as killed up to 0.7.0. Their source is on the disk. */
export function interruptedBest(version: string): string[] {
  // Short chunks keep the stored activations small.
  const ctx = isSince(version, '0.7.0') ? 16 : 128;
  return `--type Q2_K --best --no-score --chunks 16 --ctx ${ctx}`.split(' ');
}

/** The fixture and options of the smaller release that is left on another machine. */
export function prunedRelease(version: string): { fixture: string; options: string[] } {
  // Gemma 4's E models can no longer be pruned.
  const [fixture, layers] = isSince(version, '0.7.0')
    ? ['published/qwen3', '1']
    : ['tiny-gemma4-e', '1,2,3'];
  const options = `--name Pruned --type TQ1_0 --pure --token-embedding-type TQ1_0 --prune-layers ${layers}`;
  return { fixture, options: options.split(' ') };
}

export function isSince(version: string, first: string): boolean {
  return version.localeCompare(first, 'en', { numeric: true }) >= 0;
}

/** The tuning that the data of 0.6.0 has, both finished and killed: the arguments after its source. */
export const TUNING = 'tuned/input.gguf --steps 12 --ctx 64 --score-chunks 2'.split(' ');

/** Each has a data directory of its name, and its outputs in NAME-out. It is killed in that download. */
const STREAMS = [
  { name: 'plain', download: 1, options: ['--type', 'Q2_K'] },
  { name: 'refined', download: 1, options: ['--type', 'Q2_K_R', ...TEXT] },
  {
    name: 'best',
    download: 2,
    options: ['--type', 'Q2_K', '--best', '--score-chunks', '1', ...TEXT],
  },
];

/** A stream whose only worker keeps all layers. Both machines are killed when the first blocks are stored. */
export const POOLED = {
  name: 'pooled',
  worker: 'keeper',
  options: ['--type', 'Q2_K', '--best', '--score-chunks', '1', ...TEXT],
};

/** Since 0.8.0 the pooled run stands for those that calibrate. */
export function listStreams(version: string): typeof STREAMS {
  return STREAMS.filter(({ name }) => name === 'plain' || !isSince(version, '0.8.0'));
}

export function streamedRepository(fixtures: string): Repository {
  return reshardedRepository(join(fixtures, 'published/qwen3'), {
    name: STREAMED_MODEL,
    shards: 6,
  });
}
