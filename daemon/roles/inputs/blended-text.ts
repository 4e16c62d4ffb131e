/**
 * Builds a blended text: splits each kind of sample into its own chunks and interleaves them.
 *
 *   samples with kinds ──▶ ids of each kind, as far as needed ──▶ chunks in the order of MIX
 */

import { joinNumbers } from '../../../proto/encoding/bytes.ts';
import type { TextKind } from '../../../proto/events/score.ts';
import { CHUNKS_MIN } from '../../core/calibration/chunks.ts';
import { hasEnoughTokens, selectSamples, takeExcerpts } from '../../core/calibration/excerpts.ts';
import type { Sample } from '../../core/calibration/samples.ts';
import { MIX } from '../../core/calibration/text-blend.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { once } from '../../util/once.ts';

interface Mixing {
  readonly encode: (sample: Sample) => Promise<Int32Array>;
  readonly chunkTokens: number;
  readonly chunksMax: number;
  /** Whether the other kinds continue when one is used up. */
  readonly continues: boolean;
  /** Set if the samples are shortened, so that this many chunks have some of each. */
  readonly excerptChunks?: number | undefined;
}

export interface Mixed {
  /** Whole chunks. */
  readonly ids: Int32Array;
  /** Of each chunk. */
  readonly kinds: readonly TextKind[];
  /** The number of chunks before the first one that a kind could not supply. */
  readonly inProportion: number;
}

export async function mixChunks(samples: AsyncIterable<Sample>, mixing: Mixing): Promise<Mixed> {
  const all: Sample[] = [];
  for await (const sample of samples) all.push(sample);
  const turns = MIX.filter((kind) => all.some(({ label }) => label?.kind === kind));
  const streams = new Map(
    turns.map((kind) => [kind, chunksOf(partsOf(kind, turns, all, mixing), mixing)]),
  );
  const chunks: Int32Array[] = [];
  const kinds: TextKind[] = [];
  let inProportion: number | undefined;
  for (let turn = 0; chunks.length < mixing.chunksMax && streams.size > 0; turn++) {
    const kind = turns[turn % turns.length] ?? 'chat';
    const chunk = (await streams.get(kind)?.next())?.value;
    if (chunk !== undefined) {
      chunks.push(chunk);
      kinds.push(kind);
      continue;
    }
    streams.delete(kind);
    inProportion ??= chunks.length;
    if (!mixing.continues && chunks.length >= CHUNKS_MIN) break;
  }
  return { ids: joinNumbers(chunks), kinds, inProportion: inProportion ?? chunks.length };
}

/** The ids of the samples of one kind, or of their excerpts. */
async function* partsOf(
  kind: TextKind,
  turns: readonly TextKind[],
  all: readonly Sample[],
  { encode, chunkTokens, excerptChunks }: Mixing,
): AsyncGenerator<Int32Array, undefined> {
  const samples = all.filter(({ label }) => label?.kind === kind);
  if (excerptChunks === undefined) {
    for (const sample of samples) yield await encode(sample);
    return;
  }
  const inRound = (count: number) => turns.slice(0, count).filter((turn) => turn === kind).length;
  const rounds = Math.floor(excerptChunks / turns.length);
  const chunks = rounds * inRound(turns.length) + inRound(excerptChunks % turns.length);
  const tokens = chunks * chunkTokens;
  yield* takeExcerpts(await encodeSelected(samples, tokens, encode), tokens);
}

/** Encodes the first selection of samples that has enough tokens. No sample is encoded twice. */
async function encodeSelected(
  samples: readonly Sample[],
  tokens: number,
  encode: Mixing['encode'],
): Promise<Int32Array[]> {
  const encoders = samples.map((sample) => once(() => encode(sample)));
  let selected: Int32Array[] = [];
  for (const selection of selectSamples(encoders, tokens)) {
    selected = await mapConcurrently(selection, 1, (encoder) => encoder());
    if (hasEnoughTokens(selected, tokens)) break;
  }
  return selected;
}

async function* chunksOf(
  parts: AsyncIterable<Int32Array>,
  { chunkTokens }: Mixing,
): AsyncGenerator<Int32Array, undefined> {
  let ids: Int32Array = new Int32Array(0);
  for await (const part of parts) {
    ids = joinNumbers([ids, part]);
    for (; ids.length >= chunkTokens; ids = ids.subarray(chunkTokens)) {
      yield ids.subarray(0, chunkTokens);
    }
  }
}
