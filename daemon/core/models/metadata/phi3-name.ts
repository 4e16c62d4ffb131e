/**
 * Names a Phi-3 so that llama.cpp tokenizes it correctly.
 *
 * Its tokenizer drops white space after special tokens. llama.cpp does so only if `general.name` contains
 * `phi-3` or `phi3`, and the usual title, "Phi 3.5 Mini Instruct", has neither.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { isJsonObject, isList } from '../../checkpoint/config.ts';
import { withPhi3Mark } from '../../gguf/phi3-mark.ts';
import type { Model } from '../family.ts';

/** llama.cpp treats these specially under that name. Phi-4 has the same class, but not these tokens. */
const TOKENS = ['<unk>', '<s>', '</s>', '<|endoftext|>'];

export function withPhi3Name(model: Model, checkpoint: Checkpoint): Model {
  if (model.shape.architecture !== 'phi3' || !stripsSpaces(checkpoint)) return model;
  return { ...model, general: model.general.map(withPhi3Mark) };
}

function stripsSpaces({ tokenizer: { added_tokens: list = [] } }: Checkpoint): boolean {
  const added = isList(list) ? list.filter(isJsonObject) : [];
  return (
    TOKENS.every((text) => added.some(({ content }) => content === text)) &&
    added.some(({ content, rstrip }) => content === '<|end|>' && rstrip === true)
  );
}
