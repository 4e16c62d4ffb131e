/** Reads the listings and golden values of the embedders and rerankers in fixtures/published. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { published } from '../published/families.ts';
import type { Listing } from '../published/listing.ts';

interface Golden {
  /** A reranker's samples have a query and a document instead. */
  readonly text?: string;
  readonly tokens: readonly number[];
  /** Set where llama.cpp is known to split the text differently. */
  readonly tokens_llama_cpp?: readonly number[];
  readonly embedding?: readonly number[];
  readonly scores?: readonly number[];
}

const readJson = (name: string, file: string) =>
  JSON.parse(readFileSync(join(published, name, file), 'utf8'));

export function readGolden(name: string): readonly Golden[] {
  const { texts, pairs } = readJson(name, 'golden.json');
  return texts ?? pairs;
}

/** `expected` replaces `official` where llama.cpp's converter is wrong or refuses the model. */
export function readListing(name: string): Listing {
  const isCorrected = existsSync(join(published, name, 'expected-F16.json'));
  return readJson(name, isCorrected ? 'expected-F16.json' : 'official-F16.json');
}

export function cosine(one: readonly number[], other: readonly number[] | Float32Array): number {
  const dot = one.reduce((sum, value, at) => sum + value * (other[at] ?? Number.NaN), 0);
  return dot / Math.hypot(...one) / Math.hypot(...other);
}
