/**
 * Names a Phi-3 so that llama.cpp tokenizes it correctly.
 *
 * Its tokenizer drops white space after special tokens. llama.cpp does so only if `general.name` contains
 * `phi-3` or `phi3`, and the usual title, "Phi 3.5 Mini Instruct", has neither.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { isJsonObject, isList } from '../../checkpoint/config.ts';
import type { Model } from '../family.ts';
import { str } from '../key-values.ts';
import { quoted } from '../quoted.ts';

const KEY = 'general.name';
const RECOGNIZED = /phi-?3/i;
/** llama.cpp treats these specially under that name. Phi-4 has the same class, but not these tokens. */
const TOKENS = ['<unk>', '<s>', '</s>', '<|endoftext|>'];

/** @param isTyped whether the user chose the name, which then stays */
export function withPhi3Name(
  model: Model,
  checkpoint: Checkpoint,
  { isTyped }: { readonly isTyped: boolean },
): { readonly model: Model; readonly notices: readonly string[] } {
  const name = String(model.general.find(({ key }) => key === KEY)?.value.value);
  if (model.shape.architecture !== 'phi3' || RECOGNIZED.test(name) || !stripsSpaces(checkpoint)) {
    return { model, notices: [] };
  }
  if (isTyped) {
    const notice = `llama.cpp tokenizes this model's chats correctly only if its name contains "Phi-3": add that to ${quoted(name)} with --name`;
    return { model, notices: [notice] };
  }
  const hyphenated = name.replace(/(phi) 3/i, '$1-3');
  const entry = str(KEY, RECOGNIZED.test(hyphenated) ? hyphenated : `${name} (Phi-3)`);
  const general = model.general.map((each) => (each.key === KEY ? entry : each));
  return { model: { ...model, general }, notices: [] };
}

function stripsSpaces({ tokenizer: { added_tokens: list = [] } }: Checkpoint): boolean {
  const added = isList(list) ? list.filter(isJsonObject) : [];
  return (
    TOKENS.every((text) => added.some(({ content }) => content === text)) &&
    added.some(({ content, rstrip }) => content === '<|end|>' && rstrip === true)
  );
}
