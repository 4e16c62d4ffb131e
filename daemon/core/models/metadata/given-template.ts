/** Applies `--chat-template`. */

import { isNamedTemplateKey } from '../../gguf/edit-metadata.ts';
import type { Model } from '../family.ts';

const KEY = 'tokenizer.chat_template';

/** The source's named templates go too, since llama.cpp would prefer the one for tools. */
export function withChatTemplate(model: Model, template: string | undefined): Model {
  if (template === undefined) return model;
  const entry = { key: KEY, value: { type: 'string', value: template } } as const;
  const others = model.vocabulary.filter(({ key }) => key !== KEY && !isNamedTemplateKey(key));
  return { ...model, vocabulary: [...others, entry] };
}
