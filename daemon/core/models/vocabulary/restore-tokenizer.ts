/**
 * Restores a tokenizer that transformers 5 has rewritten.
 *
 *   tokenizer.json, tokenizer_config.json, config.json ──▶ restoreTokenizer ──▶ the original steps, and a notice
 *
 * When transformers 5 saves a tokenizer, it writes the normalizer and pre-tokenizer of the tokenizer's class
 * over those of the file. Tokens and merges survive, so they and the model's family decide.
 */

import { defects } from '../../../../proto/defects.ts';
import { defect, type Notice } from '../../../../proto/events/notices.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject, isList } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import { isQwen4, ruleInFile, stepsOfRule } from './pre-tokenizer.ts';

type Files = Pick<Checkpoint, 'tokenizer' | 'tokenizerConfig'>;

interface Restored extends Files {
  readonly notices: readonly Notice[];
}

const METASPACE = 'Metaspace';
/** What LlamaTokenizer, GPT2Tokenizer and Qwen2Tokenizer write. Any other rule is the publisher's choice. */
const CLASS_RULES: readonly string[] = [METASPACE, 'gpt-2', 'qwen2'];
/** A semicolon and a line break. GPT-2's rule splits between them, so it never produces this token. */
const LINE_END = ';Ċ';

export function restoreTokenizer(files: Files, config: JsonObject): Restored {
  const { tokenizer } = files;
  const unchanged = { ...files, notices: [] };
  const model = objectOf(tokenizer['model']);
  if (model['type'] !== 'BPE') return unchanged;
  const isMetaspace = objectOf(tokenizer['pre_tokenizer'])['type'] === METASPACE;
  const written = isMetaspace
    ? METASPACE
    : ruleInFile(new ConfigReader('tokenizer.json', tokenizer));
  // Qwen3_5Tokenizer writes qwen35, which is the true rule of other models.
  const suspects = isQwen4(config) ? [...CLASS_RULES, 'qwen35'] : CLASS_RULES;
  if (written === undefined || !suspects.includes(written)) return unchanged;

  const { architectures = [] } = config;
  const architecture = String(isList(architectures) ? architectures[0] : '');
  const vocab = objectOf(model['vocab']);
  const found = { ...files, model, vocab, written, architecture, config };
  if ('<0x0A>' in vocab) return '▁' in vocab ? (restorePieces(found) ?? unchanged) : unchanged;
  return 'Ġ' in vocab ? (restoreByteLevel(found) ?? unchanged) : unchanged;
}

interface Found extends Files {
  /** `model` and `model.vocab` of tokenizer.json. */
  readonly model: JsonObject;
  readonly vocab: JsonObject;
  /** The rule in the file. */
  readonly written: string;
  readonly architecture: string;
  readonly config: JsonObject;
}

function restorePieces(found: Found): Restored | undefined {
  const model = { ...found.model, byte_fallback: true, ignore_merges: false };
  if (found.architecture.startsWith('Gemma4'))
    return restored(found, 'gemma4', { ...GEMMA_STEPS, model });
  if (found.written === METASPACE) return undefined;
  return restored(found, METASPACE, { ...METASPACE_STEPS, model }, { add_prefix_space: null });
}

function restoreByteLevel(found: Found): Restored | undefined {
  const { tokenizer, tokenizerConfig, vocab, written } = found;
  const own = ruleOfVocabulary(found) ?? ruleBeforeGpt2(found);
  if (own === written) return undefined;
  const model = { ...found.model, byte_fallback: false };
  if (own === undefined) {
    // Metaspace is rejected later as an unknown rule, unless the user names the right one.
    const notices = written === 'gpt-2' && LINE_END in vocab ? [SUSPECT] : [];
    return { tokenizer: { ...tokenizer, model }, tokenizerConfig, notices };
  }
  const { wholeWords, ...rule } = stepsOfRule(own);
  const steps = { ...rule, model: { ...model, ignore_merges: wholeWords } };
  // The class also brings its default unknown token, which these vocabularies do not have.
  const { unk_token: unknown, pad_token: padding } = tokenizerConfig;
  const isDefault = unknown === (written === METASPACE ? '<unk>' : '<|endoftext|>');
  if (!isDefault || unknown in vocab) return restored(found, own, steps);
  const added = addedTokens(tokenizer);
  const isAppended = added.at(-1)?.['content'] === unknown && padding !== unknown;
  const kept = isAppended ? added.slice(0, -1) : added;
  return restored(found, own, { ...steps, added_tokens: kept }, { unk_token: null });
}

function restored(
  found: Found,
  own: string,
  steps: JsonObject,
  settings: JsonObject = {},
): Restored {
  return {
    tokenizer: { ...found.tokenizer, ...steps },
    tokenizerConfig: { ...found.tokenizerConfig, ...settings },
    notices: [
      `the tokenizer has the pre-tokenizer ${found.written}, probably because transformers 5 saved it; the vocabulary's own is used, ${own}`,
    ],
  };
}

const SUSPECT = defect(defects.otherPreTokenizer, {
  file: 'tokenizer.json',
  why: 'it has gpt-2, which transformers 5 may have written over the original',
});

const METASPACE_STEPS = {
  normalizer: null,
  pre_tokenizer: { type: METASPACE, prepend_scheme: 'first' },
};

const GEMMA_STEPS = {
  normalizer: { type: 'Replace', pattern: { String: ' ' }, content: '▁' },
  pre_tokenizer: null,
  decoder: { type: 'Sequence' },
};

/** An added token whose id identifies the vocabulary, and so the rule. */
const MARKS = [
  ['[INST]', 3, 'tekken'],
  ['<empty_output>', 16, 'smollm'],
  ['<｜▁pad▁｜>', 2, 'deepseek-v3'],
] as const;

// By the size of the published vocabularies, without their added tokens.
const QWEN_RULES = new Map([
  [151_643, 'qwen2'],
  [248_044, 'qwen35'],
]);

/**
 * The rule that a known byte-level vocabulary was trained with. Unrelated vocabularies copy the chat tokens of
 * Llama and Qwen, so ordinary tokens must agree too.
 */
function ruleOfVocabulary(found: Found): string | undefined {
  const { tokenizer, vocab, architecture, written } = found;
  const ids = new Map(addedTokens(tokenizer).map(({ content, id }) => [content, id]));
  const marked = MARKS.find(([token, id]) => ids.get(token) === id);
  if (marked !== undefined) return marked[2];
  if (architecture.startsWith('MiniMaxM2') && ids.has(']~!b[')) return 'minimax-m2';
  const ofFamily = /^Qwen(?:3_5|4)/.test(architecture) ? 'qwen35' : 'qwen2';
  const qwenRule = (): string => {
    const rule = QWEN_RULES.get(Object.keys(vocab).length) ?? ofFamily;
    return rule === 'qwen35' && isQwen4(found.config) ? 'qwen4' : rule;
  };
  if (ofFamily === 'qwen35' && written.startsWith('qwen')) return qwenRule();
  if (vocab['!'] !== 0 || !(LINE_END in vocab)) return undefined;
  if (ids.has('<|reserved_200000|>')) return 'gpt-4o';
  if (ids.has('<|reserved_special_token_100|>') && vocab[LINE_END] === 280) return 'llama-bpe';
  // Qwen has no token of several digits.
  const isQwen = !('00' in vocab) && (ids.has('<|im_start|>') || ids.has('<|vision_start|>'));
  return isQwen ? qwenRule() : undefined;
}

/** By family and a chat token: Phi-4, Phi-4-mini, Granite 4. */
const GPT2_CLASS_MARKS = [
  ['Phi3', '<|im_sep|>', 'dbrx'],
  ['Phi3', '<|end|>', 'gpt-4o'],
  ['Granite', '<|start_of_role|>', 'dbrx'],
] as const;

/** The rule of the models for which early versions of transformers 5 chose GPT2Tokenizer. */
function ruleBeforeGpt2({ tokenizer, vocab, architecture, written }: Found): string | undefined {
  if (written !== 'gpt-2' || vocab['!'] !== 0 || !(LINE_END in vocab)) return undefined;
  const added = new Set(addedTokens(tokenizer).map(({ content }) => content));
  return GPT2_CLASS_MARKS.find(
    ([family, token]) => architecture.startsWith(family) && added.has(token),
  )?.[2];
}

function addedTokens({ added_tokens: list = [] }: JsonObject): readonly JsonObject[] {
  return isList(list) ? list.map(objectOf) : [];
}

function objectOf(value: Json | undefined): JsonObject {
  return isJsonObject(value) ? value : {};
}
