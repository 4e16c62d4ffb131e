/** Reads the tokens that matter to a chat from a GGUF's metadata, for a vocabulary of any kind. */

import { addingBos, byteRules } from '../calibration/text-rules.ts';
import type { MetadataValue } from '../gguf/metadata.ts';
import type { ChatTokens } from './chat-format.ts';

// The `token_type` of control and user-defined tokens.
const SPECIAL_TYPES: readonly unknown[] = [3, 4];

export function readChatTokens(metadata: ReadonlyMap<string, MetadataValue>): ChatTokens {
  const read = (name: string) => metadata.get(`tokenizer.ggml.${name}`);
  const list = (name: string): unknown[] => {
    const value = read(name);
    return value?.type === 'array' ? [...value.value] : [];
  };
  const tokens = list('tokens').map(String);
  const types = list('token_type');
  const token = (name: string): string => tokens[Number(read(`${name}_token_id`)?.value)] ?? '';
  const rule = byteRules.get(String(read('pre')?.value));
  const byDefault = read('model')?.value !== 'gpt2' || (rule !== undefined && addingBos.has(rule));
  // Gemma 4's tokenizer adds it whatever the file says.
  const addsBos = read('model')?.value === 'gemma4' || (read('add_bos_token')?.value ?? byDefault);
  return {
    bos: addsBos === true ? token('bos') : '',
    ends: ['eos', 'eot', 'eom'].map(token),
    specials: tokens.filter((_, id) => SPECIAL_TYPES.includes(types[id])),
  };
}
