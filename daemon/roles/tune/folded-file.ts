/** Reads a GGUF as it is once its factors are folded in. Its header and the places of its tensors stay. */

import { blockTypes } from '../../core/gguf/block-types.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import { factorsByTensor, foldBlocks } from '../../core/tune/fold.ts';
import type { TunedModel } from '../../core/tune/tuned-model.ts';
import type { Source } from '../../ports/index.ts';

/** A read must stay within one tensor. */
export function foldedFile(
  source: Source,
  parts: readonly GgufPart[],
  model: TunedModel,
  all: Float32Array,
): Source {
  const byTensor = factorsByTensor(model.factors.flat(), all);
  const read: Source['read'] = async (file, offset, into, signal) => {
    const tensor = parts
      .find((part) => part.file === file)
      ?.gguf.tensors.find((each) => each.offset <= offset && offset < each.offset + each.bytes);
    const factors = tensor && byTensor.get(tensor.name);
    if (tensor === undefined || factors === undefined) {
      return await source.read(file, offset, into, signal);
    }
    const { blockBytes } = blockTypes[tensor.type];
    const skipped = (offset - tensor.offset) % blockBytes;
    const blocks = new Uint8Array(Math.ceil((skipped + into.length) / blockBytes) * blockBytes);
    await source.read(file, offset - skipped, blocks, signal);
    foldBlocks({ ...tensor, factors }, (offset - skipped - tensor.offset) / blockBytes, blocks);
    into.set(blocks.subarray(skipped, skipped + into.length));
  };
  return {
    read,
    list: () => source.list(),
    digest: () => Promise.reject(new Error('a folded file has no digest before it is written')),
    checkUnchanged: () => source.checkUnchanged(),
    close: async () => undefined,
  };
}
