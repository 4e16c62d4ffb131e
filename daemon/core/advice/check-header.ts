/** Checks the header that the outputs of a request will have: the user's keys, and the chat template. */

import { type Notice, noticeText } from '../../../proto/events/notices.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import { checkChatTemplates } from '../chat/check-template.ts';
import type { OpenTemplate } from '../chat/sample-prompts.ts';
import type { MetadataEdit } from '../gguf/edit-metadata.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import type { Model } from '../models/family.ts';
import { usesTekken } from '../models/vocabulary/tekken.ts';
import { findUnknownRules, findUselessSetting } from '../plan/check-settings.ts';
import { parseKeyOverride } from '../plan/key-overrides.ts';
import { isEmbedder, useOf } from './model-use.ts';

/**
 * @param files the names of the source's files
 * @throws FaultError for an override that cannot work
 */
export function checkHeader(
  model: Model,
  request: ModelRequest,
  files: readonly string[],
  open: OpenTemplate,
): Notice[] {
  const keys = [...model.general, ...model.parameters, ...model.vocabulary];
  const { overrideKv = [], lockedKv = [] } = request.kind === 'quantize' ? request : {};
  const typed = overrideKv.filter((text) => !lockedKv.includes(text)).map(parseKeyOverride);
  const refusal = findUselessSetting(typed, keys);
  if (refusal !== undefined) throw refusal;
  const overrides = overrideKv.map(parseKeyOverride);
  // An earlier version may have released such a key, and its release must still verify and update.
  const released = findUselessSetting(overrides, keys);
  const generatesText = !isEmbedder(model) && !model.isBidirectionalDecoder;
  return [
    ...(released === undefined ? [] : [released.message]),
    ...findUnknownRules(overrides),
    ...checkChatTemplates(
      [...keys, ...overrides],
      { generatesText, hasOnlyTekken: usesTekken(files) },
      open,
    ),
  ];
}

/** The same for `retouch`. @throws FaultError for a setting that cannot work, unless it is forced */
export function checkEditedHeader(
  { keys, newKeys, changes }: Omit<MetadataEdit, 'copied'>,
  before: readonly KeyValue[],
  isForced: boolean,
  open: OpenTemplate,
): Notice[] {
  const refusal = findUselessSetting(newKeys, before);
  if (refusal !== undefined && !isForced) throw refusal;
  const use = useOf({ general: keys, parameters: [], vocabulary: [] });
  const generatesText = use === 'chat' || use === 'completion';
  const ofTemplates = checkChatTemplates(keys, { generatesText }, open);
  // A faulty template must not stand in the way of another repair.
  const isChanged = changes.some(({ key }) => key.startsWith('tokenizer.chat_template'));
  return [
    ...(refusal === undefined ? [] : [refusal.message]),
    ...findUnknownRules(newKeys),
    ...(isChanged ? ofTemplates : ofTemplates.map(noticeText)),
  ];
}
