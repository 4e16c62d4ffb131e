import { expect, test } from 'vitest';
import type { Sample } from '../../core/calibration/samples.ts';
import { mixChunks } from './blended-text.ts';

/** The indexes of the samples that are encoded for two chunks of 96 tokens, given the tokens of each. */
async function listEncoded(lengths: readonly number[]): Promise<number[]> {
  async function* samples(): AsyncGenerator<Sample> {
    for (const index of lengths.keys())
      yield { content: String(index), label: { kind: 'prose', tools: undefined } };
  }
  const encoded: number[] = [];
  const encode = async ({ content }: Sample): Promise<Int32Array> => {
    encoded.push(Number(content));
    return new Int32Array(lengths[Number(content)] ?? 0);
  };
  const mixing = { encode, chunkTokens: 96, chunksMax: 2, excerptChunks: 2, continues: true };
  expect((await mixChunks(samples(), mixing)).ids).toHaveLength(192);
  return encoded;
}

test('encodes only the samples that excerpts are taken from', async () => {
  expect(await listEncoded([500, 500, 500, 500, 500, 500])).toEqual([0, 3]);
});

test('tries a larger selection if a sample is short, and encodes no sample twice', async () => {
  expect(await listEncoded([10, 500, 500, 500, 500, 500])).toEqual([0, 3, 2, 4]);
});
