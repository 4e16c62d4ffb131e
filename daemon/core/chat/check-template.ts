/**
 * Judges the chat templates of a header by their prompts. Every command that writes a template calls this.
 *
 *   the keys of an output ──▶ checkChatTemplates ──▶ defects and notes
 */

import { defects } from '../../../proto/defects.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { templateOf } from '../calibration/vocabulary.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import { byKey } from '../gguf/split.ts';
import { quotedList } from '../models/quoted.ts';
import { readChatTokens } from './chat-tokens.ts';
import { KNOWN_END_TOKENS } from './end-tokens.ts';
import { whyChatModel } from './known-chat-models.ts';
import {
  CHATS,
  CHATS_WITH_TOOLS,
  hasQuestion,
  type OpenTemplate,
  renderPrompt,
  type Sample,
  type Template,
} from './sample-prompts.ts';

type Values = ReadonlyMap<string, MetadataValue>;

const DEFAULT_KEY = 'tokenizer.chat_template';
/** llama.cpp loads these two, and uses the second for requests with tools. */
const SAMPLES_BY_KEY = new Map([
  [DEFAULT_KEY, CHATS],
  [`${DEFAULT_KEY}.tool_use`, CHATS_WITH_TOOLS],
]);
/** llama.cpp replaces this name with a template of its own. */
const BUILT_IN = 'chatml';

interface Use {
  /** False for an embedder or reranker, whose template only has to load. */
  readonly generatesText: boolean;
  /** Whether the vocabulary comes from Mistral's tekken.json. */
  readonly hasOnlyTekken?: boolean;
}

export function checkChatTemplates(
  keys: readonly KeyValue[],
  { generatesText, hasOnlyTekken = false }: Use,
  open: OpenTemplate,
): Notice[] {
  const values = byKey(keys);
  const texts = [...SAMPLES_BY_KEY].flatMap(([key, samples]) => {
    const text = values.get(key)?.value;
    return typeof text === 'string' && text !== '' ? [{ key, text, samples }] : [];
  });
  if (texts.length === 0) {
    const why = generatesText ? whyChatModel(values, hasOnlyTekken) : undefined;
    return why === undefined ? [] : [defect(defects.missingTemplate, { why })];
  }
  return texts
    .filter(({ text }) => text !== BUILT_IN)
    .flatMap(({ key, text, samples }): Notice[] => {
      const other = whyOtherKindOfFile(text);
      if (other !== undefined) return [defect(defects.wrongPrompts, { key, ...other })];
      try {
        const template = open(text, { namedTexts: readNamedTexts(keys) });
        const why = template.whyLlamaRefuses();
        if (why !== undefined) return [defect(defects.brokenTemplate, { key, why })];
        return generatesText ? checkPrompts(key, template, samples, values) : [];
      } catch (error) {
        if (!(error instanceof FaultError)) throw error;
        return [defect(defects.brokenTemplate, { key, why: error.detail.why })];
      }
    });
}

/** llama.cpp gives a template an empty text for a token that the file lacks. */
function readNamedTexts(keys: readonly KeyValue[]): Record<string, string> {
  const unset = { bos_token: '', eos_token: '' };
  try {
    return {
      ...unset,
      ...templateOf({ general: keys, parameters: [], vocabulary: [] }).namedTexts,
    };
  } catch (error) {
    // A vocabulary that only llama.cpp reads is no fault of the template.
    if (error instanceof FaultError) return unset;
    throw error;
  }
}

/** These may contain a whole template, and then print the messages among other text. */
function whyOtherKindOfFile(text: string): FaultDetail | undefined {
  if (/^\s*<(?:!doctype|html)\b/i.test(text))
    return {
      why: 'it is a web page',
      remedies: [step('download the raw file, not the page that shows it')],
    };
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  return {
    why: 'it is JSON, so its quotes and escapes would be part of every prompt',
    hint: 'save the template itself, for example with: jq -r ".chat_template? // ." FILE',
  };
}

function checkPrompts(
  key: string,
  template: Template,
  samples: readonly Sample[],
  values: Values,
): Notice[] {
  const results = samples.map((sample) => renderPrompt(template, sample));
  // A template may refuse a system prompt, or insist on one.
  const prompts = results.filter((result) => typeof result === 'string');
  const [first] = results;
  if (prompts.length === 0 && first instanceof FaultError) {
    const why = `it fails on a simple chat: ${first.detail.why}`;
    return [defect(defects.brokenTemplate, { key, why })];
  }
  const lost = prompts.find((prompt) => !hasQuestion(prompt));
  if (lost !== undefined) {
    const why = `the user's message is missing from the prompt ${quotedList([lost])}`;
    return [defect(defects.wrongPrompts, { key, why })];
  }
  const text = prompts.join('');
  if (text.includes('\\n') && !text.includes('\n')) {
    const why = 'its prompts have a backslash and an n in place of each line break';
    const hint = 'it was probably copied from a JSON file: decode its escapes';
    return [defect(defects.wrongPrompts, { key, why, remedies: [step(hint)] })];
  }
  return key === DEFAULT_KEY ? noteOrdinaryMarks(text, values) : [];
}

/** The shape of `<|im_start|>` and `<start_of_turn>`. */
const TURN_MARK = /<[|｜][^\s<>]{1,40}[|｜]>|<[a-z]{1,20}(?:_[a-z]{1,20}){1,4}>/g;
const MARKS_SHOWN_MAX = 4;

/** The original may have such a vocabulary too, so this is no defect. */
function noteOrdinaryMarks(prompts: string, values: Values): string[] {
  const tokens = values.get('tokenizer.ggml.tokens');
  // llama.cpp corrects the type of the end tokens that it knows.
  const marks = new Set(prompts.match(TURN_MARK)).difference(new Set(KNOWN_END_TOKENS));
  if (marks.size === 0 || tokens?.type !== 'array' || tokens.of !== 'string') return [];
  const { specials } = readChatTokens(values);
  const ordinary = [...tokens.value].filter((text) => marks.has(text) && !specials.includes(text));
  if (ordinary.length === 0) return [];
  return [
    `the chat template uses ${quotedList(ordinary, MARKS_SHOWN_MAX)}, which the vocabulary has as ordinary text, so llama.cpp may cut it into pieces: use the model's checkpoint, or a newer GGUF`,
  ];
}
