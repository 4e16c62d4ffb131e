/** Recognizes the models that were trained to chat, for which a missing template is a defect. */

import type { MetadataValue } from '../gguf/metadata.ts';
import { quoted } from '../models/quoted.ts';

/** Their publishers give code in place of a template, and mark only the base models in the name. */
const CHAT_ARCHITECTURES = ['deepseek4'];
/** Mistral's checkpoints with only tekken.json have no template. */
const CHAT_WORDS = ['instruct', 'devstral', 'magistral'];

/** Undefined for a base model, and for a file that never chats by itself. */
export function whyChatModel(values: ReadonlyMap<string, MetadataValue>): string | undefined {
  const read = (key: string): string => String(values.get(key)?.value ?? '');
  const [architecture, name] = [read('general.architecture'), read('general.name')];
  const words = name.toLowerCase().split(/[^a-z0-9]+/);
  const isCompanion = !values.has('tokenizer.ggml.tokens') || architecture.endsWith('-assistant');
  if (isCompanion || words.includes('base')) return undefined;
  if (CHAT_ARCHITECTURES.includes(architecture))
    return `models of the architecture ${architecture} chat, unless "Base" is in their name`;
  const marks = architecture.startsWith('gemma') ? [...CHAT_WORDS, 'it'] : CHAT_WORDS;
  return words.some((word) => marks.includes(word)) ? `it is called ${quoted(name)}` : undefined;
}
