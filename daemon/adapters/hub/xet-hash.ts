/** Cuts content into the chunks of the hub's Xet storage, and computes the hash by which that storage knows a file. */

import type { Chunk } from '@huggingface/xetchunk-wasm';

export async function findChunks(parts: AsyncIterable<Uint8Array>): Promise<Chunk[]> {
  const { createChunker, finalize, nextBlock } = await import('@huggingface/xetchunk-wasm');
  const chunker = createChunker();
  const chunks: Chunk[] = [];
  for await (const part of parts) chunks.push(...nextBlock(chunker, part));
  const last = finalize(chunker);
  return last === null ? chunks : [...chunks, last];
}

export async function xetHashOf(parts: AsyncIterable<Uint8Array>): Promise<string> {
  const { fileHash, hashToHex } = await import('@huggingface/xetchunk-wasm');
  return hashToHex(fileHash(await findChunks(parts)));
}
