/** Reads the settings of sentence-transformers. A setting that is unknown or malformed is listed in `unapplied`. */

import { isJsonObject } from './config.ts';
import type { Json, JsonObject } from './json.ts';

export const PROMPTS_FILE = 'config_sentence_transformers.json';
export const INPUT_FILE = 'sentence_bert_config.json';

// EmbeddingGemma has 14 prompts of a few words each.
const PROMPTS_MAX = 64;
const PROMPT_LENGTH_MAX = 1000;

export interface SentenceSettings {
  /** The keys are names such as `query`. */
  readonly prompts: ReadonlyMap<string, string>;
  readonly defaultPrompt: string | undefined;
  readonly maxTokens: number | undefined;
  readonly maxQueryTokens: number | undefined;
  readonly maxDocumentTokens: number | undefined;
  /** The length to which a Matryoshka model's vectors are truncated. */
  readonly dimensions: number | undefined;
  readonly similarity: string | undefined;
  /** The class of the function that a reranker applies to its scores. */
  readonly activation: string | undefined;
  readonly lowercases: boolean;
  readonly usesChatTemplate: boolean;
  /** These values override those of tokenizer_config.json. */
  readonly tokenizerOptions: JsonObject;
  readonly unapplied: readonly string[];
}

/** transformers saves 1e30 for a tokenizer without a limit. */
export function parseLength(value: Json | undefined): number | undefined {
  return typeof value === 'number' && Number.isSafeInteger(value) && value > 0 ? value : undefined;
}

const asString = (value: Json | undefined) => (typeof value === 'string' ? value : undefined);
const asObject = (value: Json | undefined): JsonObject => (isJsonObject(value) ? value : {});

/** @param model the content of PROMPTS_FILE @param input the content of INPUT_FILE */
export function parseSentenceSettings(
  model: JsonObject = {},
  input: JsonObject = {},
): SentenceSettings {
  const prompts = parsePrompts(model['prompts']);
  const tokenizerOptions = asObject(input['processor_kwargs'] ?? input['tokenizer_args']);
  return {
    prompts,
    defaultPrompt: [...prompts.keys()].find((name) => name === model['default_prompt_name']),
    maxTokens: parseLength(tokenizerOptions['model_max_length'] ?? input['max_seq_length']),
    maxQueryTokens: parseLength(input['query_length']),
    maxDocumentTokens: parseLength(input['document_length']),
    dimensions: parseLength(model['truncate_dim']),
    similarity: asString(model['similarity_fn_name']),
    activation: asString(model['activation_fn']),
    lowercases: input['do_lower_case'] === true,
    usesChatTemplate: 'message' in asObject(input['modality_config']),
    tokenizerOptions,
    unapplied: [...listUnapplied(model), ...listUnapplied(input)],
  };
}

function parsePrompts(listed: Json | undefined): Map<string, string> {
  const prompts = new Map<string, string>();
  for (const [name, text] of Object.entries(asObject(listed)).slice(0, PROMPTS_MAX)) {
    if (typeof text !== 'string' || text === '') continue;
    if (name.length + text.length <= PROMPT_LENGTH_MAX) prompts.set(name, text);
  }
  return prompts;
}

/** These affect only how the model is loaded or batched. */
const IRRELEVANT =
  /^(?:__version__|model_type|backend|unpad_inputs|trust_remote_code|(?:torch_)?dtype|attn_implementation|padding_side|use_cache)$/;
const APPLIED_TOKENIZER_OPTIONS =
  /^(?:tokenizer_args|processor_kwargs)\.(?:model_max_length|do_lower_case|strip_accents|tokenize_chinese_chars)$/;

function listUnapplied(settings: JsonObject): string[] {
  const listStated = (values: JsonObject) =>
    Object.entries(values).filter(([key, value]) => value !== null && !IRRELEVANT.test(key));
  return listStated(settings).flatMap(([key, value]) => {
    if (!key.endsWith('args') || !isJsonObject(value)) return isUnderstood(key, value) ? [] : key;
    return listStated(value)
      .map(([option]) => `${key}.${option}`)
      .filter((option) => !APPLIED_TOKENIZER_OPTIONS.test(option));
  });
}

function isUnderstood(key: string, value: Json): boolean {
  switch (key) {
    case 'max_seq_length':
    case 'query_length':
    case 'document_length':
    case 'truncate_dim':
      return parseLength(value) !== undefined;
    case 'default_prompt_name':
    case 'similarity_fn_name':
    case 'activation_fn':
    case 'module_output_name':
      return typeof value === 'string';
    case 'do_lower_case':
      return typeof value === 'boolean';
    case 'transformer_task':
      return value !== 'fill-mask';
    case 'prompts':
      return (
        isJsonObject(value) &&
        Object.values(value).filter(Boolean).length === parsePrompts(value).size
      );
    case 'modality_config': {
      const output = asObject(asObject(value)['text'])['method_output_name'];
      return output === 'last_hidden_state' || output === 'logits';
    }
    default:
      return false;
  }
}
