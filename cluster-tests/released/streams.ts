/** The runs that scripts/record-streams.mjs and record-data.mjs record, and the tests here resume. */

import { join } from 'node:path';
import { generateCheckpoint } from '../support/checkpoints/generate.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import type { Repository } from '../support/hub/repository.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';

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

/** A run whose source fits only with the worker's disk. Both machines are killed when the first blocks are stored. */
export const POOLED = {
  name: 'pooled',
  worker: 'keeper',
  model: 'test-org/pooled',
  options: ['--type', 'Q4_0', '--best', '--no-score', ...TEXT],
};

// The weights repeat after this many bytes, so that the worker's copy takes little space in the archive.
const PERIOD_BYTES = 1028;

export function pooledRepository(): Promise<Repository> {
  const model = generateCheckpoint({
    name: 'pooled',
    seed: 8,
    dtype: 'F32',
    shards: 1,
    vocabulary: 512,
    hidden: 64,
    layers: 'SSSSSF'.repeat(2),
    heads: 2,
    kvHeads: 1,
    globalKvHeads: 1,
    headDim: 32,
    globalHeadDim: 64,
    keysAreValues: true,
    dense: 32,
    experts: { count: 16, used: 2, width: 64, form: 'stacked' },
  });
  const tensors = model.tensors.map((tensor) => {
    const period = tensor.read(0, Math.min(PERIOD_BYTES, tensor.bytes));
    const read = (offset: number, bytes: number): Uint8Array =>
      Uint8Array.from({ length: bytes }, (_, at) => period[(offset + at) % period.length] ?? 0);
    return { ...tensor, read };
  });
  return virtualRepository(POOLED.model, { ...model, tensors }, LAYOUTS['one-file']);
}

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
