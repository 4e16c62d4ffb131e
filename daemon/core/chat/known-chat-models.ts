/** Recognizes the models that were trained to chat, for which a missing template is a defect. */

import type { MetadataValue } from '../gguf/metadata.ts';
import { quoted } from '../models/quoted.ts';

/** DeepSeek gives code in place of a template, and marks only the base models in the name. So does Mistral with tekken.json. */
const CHAT_ARCHITECTURES = ['deepseek4'];
const CHAT_WORDS = ['instruct', 'devstral', 'magistral'];

/** Undefined for a base model, and for a file that never chats by itself. */
export function whyChatModel(
  values: ReadonlyMap<string, MetadataValue>,
  hasOnlyTekken: boolean,
): string | undefined {
  const read = (key: string): string => String(values.get(key)?.value ?? '');
  const [architecture, name] = [read('general.architecture'), read('general.name')];
  const words = name.toLowerCase().split(/[^a-z0-9]+/);
  const isCompanion = !values.has('tokenizer.ggml.tokens') || architecture.endsWith('-assistant');
  if (isCompanion || words.includes('base')) return undefined;
  if (hasOnlyTekken) return 'models with only tekken.json chat, unless "Base" is in their name';
  if (read('tokenizer.ggml.pre') === 'qwen4')
    return 'Qwen4 models chat, unless "Base" is in their name';
  if (CHAT_ARCHITECTURES.includes(architecture))
    return `models of the architecture ${architecture} chat, unless "Base" is in their name`;
  const marks = architecture.startsWith('gemma') ? [...CHAT_WORDS, 'it'] : CHAT_WORDS;
  return words.some((word) => marks.includes(word)) ? `it is called ${quoted(name)}` : undefined;
}
