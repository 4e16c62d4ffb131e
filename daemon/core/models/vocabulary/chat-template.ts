/**
 * Writes a checkpoint's templates as keys of a GGUF.
 *
 *   ChatTemplate[] ──▶ templateKeys ──▶ `tokenizer.chat_template`, and a key for each named one
 */

import { DEFAULT_TEMPLATE } from '../../checkpoint/chat-templates.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { str, strings } from '../key-values.ts';

const KEY = 'tokenizer.chat_template';

export function templateKeys({ chatTemplates }: Checkpoint): KeyValue[] {
  const named = new Map(
    chatTemplates
      .filter(({ name }) => name !== DEFAULT_TEMPLATE)
      .map(({ name, text }) => [name.replace(/[^A-Za-z0-9]/g, '_'), text]),
  );
  const usual = chatTemplates.find(({ name }) => name === DEFAULT_TEMPLATE);
  return [
    ...[...named].map(([name, text]) => str(`${KEY}.${name}`, text)),
    ...(named.size === 0 ? [] : [strings(`${KEY}s`, [...named.keys()])]),
    ...(usual === undefined ? [] : [str(KEY, usual.text)]),
  ];
}
