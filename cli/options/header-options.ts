/** The options that `quantize`, `release` and `update` write into the headers of their outputs. */

import { type Command, InvalidArgumentError, type OptionValues } from 'commander';
import { CHAT_TEMPLATE_CHARACTERS_MAX } from '../../proto/requests/header-fields.ts';
import { textOf } from './option-values.ts';

export function withHeaderOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .option(
      '--chat-template <file>',
      "a Jinja template to use instead of the source's",
      templateFile,
    )
    .option('--by <name>', "the publisher's name, for the metadata and the model card");
}

/** The text itself, which a lockfile records. */
function templateFile(path: string): string {
  const text = textOf(path);
  if (text.trim() !== '' && text.length <= CHAT_TEMPLATE_CHARACTERS_MAX) return text;
  throw new InvalidArgumentError(`It must have 1 to ${CHAT_TEMPLATE_CHARACTERS_MAX} characters.`);
}
