/**
 * Resolves how an embedder normalizes a text, which three files decide.
 *
 *   tokenizer.json, tokenizer_config.json, sentence_bert_config.json ──▶ resolveNormalizer ──▶ tokenizer.json
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import type { SentenceSettings } from '../../checkpoint/sentence-settings.ts';
import { stepsOf } from './pre-tokenizer.ts';

type Files = Pick<Checkpoint, 'config' | 'tokenizer' | 'tokenizerConfig'>;

interface Resolved {
  readonly tokenizer: JsonObject;
  /** Its `lowercases` also covers a Lowercase step of tokenizer.json. */
  readonly sentenceSettings: SentenceSettings;
  readonly notices: readonly string[];
}

/** transformers builds the normalizer of these classes from tokenizer_config.json, whatever tokenizer.json says. */
export function isBertTokenizer({ config, tokenizerConfig }: Omit<Files, 'tokenizer'>): boolean {
  const name = tokenizerConfig['tokenizer_class'] ?? config['tokenizer_class'] ?? 'BertTokenizer';
  return typeof name === 'string' && /^(?:Bert|DistilBert|Electra|MPNet)Tokenizer/.test(name);
}

/** @param normalizer a BertNormalizer */
function readCasing(normalizer: JsonObject) {
  const lowercases = normalizer['lowercase'] ?? true;
  return { lowercases, stripsAccents: normalizer['strip_accents'] ?? lowercases };
}

export function resolveNormalizer(files: Files, settings: SentenceSettings): Resolved {
  const { tokenizer } = files;
  // sentence-transformers 6 saves do_lower_case as a step of its own.
  const saved = stepsOf(tokenizer['normalizer'], 'normalizers');
  const steps = saved.filter(({ type }) => type !== 'Lowercase');
  const hasLowercaseStep = steps.length < saved.length;
  const sentenceSettings = { ...settings, lowercases: settings.lowercases || hasLowercaseStep };
  const withNormalizer = (normalizer: Json, notices: readonly string[] = []): Resolved => ({
    tokenizer: { ...tokenizer, normalizer },
    sentenceSettings,
    notices,
  });
  const [first] = steps;
  if (first?.['type'] !== 'BertNormalizer' || steps.length > 1) {
    if (!hasLowercaseStep) return { tokenizer, sentenceSettings, notices: [] };
    return withNormalizer(joinSteps(steps));
  }

  const loaded = isBertTokenizer(files)
    ? buildBertNormalizer({ ...files.tokenizerConfig, ...settings.tokenizerOptions })
    : first;
  const { lowercases, stripsAccents } = readCasing(loaded);
  const addsLowercase = sentenceSettings.lowercases && lowercases === false;
  const normalizer = addsLowercase
    ? { ...loaded, lowercase: true, strip_accents: stripsAccents }
    : loaded;
  // A GGUF has strip_accents only if tokenizer.json states it.
  if (hasSameCasing(normalizer, first))
    return withNormalizer({ ...normalizer, strip_accents: first['strip_accents'] ?? null });
  const notices = hasSameCasing(loaded, first) ? [] : [CONFIG_WINS];
  if (addsLowercase && !settings.lowercases && isBertTokenizer(files)) notices.push(LOWERCASE_KEPT);
  return withNormalizer(normalizer, notices);
}

const CONFIG_WINS =
  "tokenizer.json and the tokenizer's config disagree on case or accents: using the config, as transformers does";
// The model was trained with this step, but BertTokenizer drops it when it loads the file again.
const LOWERCASE_KEPT =
  'texts are lowercased, as tokenizer.json says; sentence-transformers does the same only if you add "do_lower_case": true to sentence_bert_config.json';

function joinSteps(steps: readonly JsonObject[]): Json {
  return steps.length > 1 ? { type: 'Sequence', normalizers: steps } : (steps[0] ?? null);
}

export function buildBertNormalizer(tokenizerConfig: JsonObject): JsonObject {
  return {
    type: 'BertNormalizer',
    lowercase: tokenizerConfig['do_lower_case'] ?? true,
    strip_accents: tokenizerConfig['strip_accents'] ?? null,
    handle_chinese_chars: tokenizerConfig['tokenize_chinese_chars'] ?? true,
  };
}

function hasSameCasing(one: JsonObject, other: JsonObject): boolean {
  const [a, b] = [readCasing(one), readCasing(other)];
  return a.lowercases === b.lowercases && a.stripsAccents === b.stripsAccents;
}
