/** The ways in which published checkpoints divide their tensors among files. */

import { crc32 } from 'node:zlib';

interface Sized {
  readonly name: string;
  readonly bytes: number;
}

/** Returns the tensors of each shard. Within a shard they are sorted by name, so layer 10 precedes layer 2. */
export type Layout = <Tensor extends Sized>(tensors: readonly Tensor[]) => Tensor[][];

export const totalBytes = (parts: readonly { readonly bytes: number }[]): number =>
  parts.reduce((sum, { bytes }) => sum + bytes, 0);

const byName = (a: Sized, b: Sized): number => (a.name < b.name ? -1 : 1);

/** -1 for tensors outside the layers of the text model. */
const layerOf = ({ name }: Sized): number => Number(/model\.layers\.(\d+)\./.exec(name)?.[1] ?? -1);

/** Shards of about the same size, filled in the order of the names. */
export function evenShards(count: number): Layout {
  return (tensors) => splitEvenly(tensors.toSorted(byName), count);
}

/** As transformers 5 saves a large model: the first shard is filled layer by layer, up to this share of the bytes. */
export function twoShards(firstShare: number): Layout {
  return (tensors) => {
    const sorted = tensors.toSorted((a, b) => layerOf(a) - layerOf(b) || byName(a, b));
    let free = firstShare * totalBytes(tensors);
    const cut = sorted.findIndex(({ bytes }) => {
      free -= bytes;
      return free < 0;
    });
    return [sorted.slice(0, cut).sort(byName), sorted.slice(cut).sort(byName)];
  };
}

/** As in Qwen3.5-35B: the largest tensors come first, with their layers shuffled, so each layer is in several shards. */
export function scatteredShards(count: number): Layout {
  return (tensors) => {
    const sorted = tensors.toSorted((a, b) => b.bytes - a.bytes || crc32(a.name) - crc32(b.name));
    return splitEvenly(sorted, count).map((shard) => shard.sort(byName));
  };
}

/** A shard stays empty if the tensor before it is larger than a shard. */
function splitEvenly<Tensor extends Sized>(tensors: readonly Tensor[], count: number): Tensor[][] {
  const shards = Array.from({ length: count }, (): Tensor[] => []);
  const total = totalBytes(tensors);
  let before = 0;
  for (const tensor of tensors) {
    shards[Math.floor((before / total) * count)]?.push(tensor);
    before += tensor.bytes;
  }
  return shards;
}

export const LAYOUTS = {
  'one-file': evenShards(1),
  // The proportions of Gemma 4 26B.
  'two-shards': twoShards(0.967),
  scattered: scatteredShards(8),
} as const;
export type LayoutName = keyof typeof LAYOUTS;
