/**
 * Recognizes embedding models and rerankers, many of which have the class of a chat model.
 *
 *   modules.json, model card, name ──▶ purposeOf ──▶ Purpose ──▶ withPurpose ──▶ what a GGUF says of it
 *
 * An embedding model gives one vector for a text. Qwen's reranker is asked whether a document answers a query, and
 * gives how much more likely its answer is yes than no: only these two rows of its head are needed.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import { assert } from '../../../util/assert.ts';
import type { Checkpoint, SentenceModule } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import { classOf } from '../../checkpoint/normalize/rewrite.ts';
import type { Described, ModelFamily, ModelTensor } from '../family.ts';
import { modelFaults, unimplementedConfig } from '../faults.ts';
import { strings, u32 } from '../key-values.ts';
import { quoted } from '../quoted.ts';
import { firstToken } from '../vocabulary/token-table.ts';
import { findPooling, poolingTypes, readPoolingType } from './pooling.ts';

export type Purpose =
  | { readonly kind: 'embedding'; readonly pooling: number }
  /** A reranker with a head of its own, which its family converts. */
  | { readonly kind: 'classifier' }
  /** The tokens of the two answers: their texts, and their rows in the head. */
  | { readonly kind: 'reranker'; readonly answers: readonly Answer[] };

interface Answer {
  readonly text: string;
  readonly id: number;
}

export interface Known {
  readonly name: string;
  /** The front matter of the model card, as parsed YAML. */
  readonly card: unknown;
  /** An adapter is often named after what it trains, such as the token embeddings. */
  readonly isAdapter?: boolean;
}

const QWEN3_VL = 'Qwen3VLForConditionalGeneration';

/**
 * Undefined for a model that generates text.
 * @throws FaultError QD-2307 for a module of sentence-transformers that llama.cpp lacks
 */
export function purposeOf(
  checkpoint: Checkpoint,
  known: Known,
  family?: ModelFamily,
): Purpose | undefined {
  const { modules = [], config } = checkpoint;
  const pooling = findPooling(modules);
  if (pooling !== undefined || family?.isEncoderOnly) {
    const unknown = modules.find(({ type }) =>
      type === 'Dense'
        ? !family?.hasDenseModules
        : !/^(?:Transformer|Pooling|Normalize|Dropout)$/.test(type),
    );
    if (unknown !== undefined) refuseModule(unknown);
    if (isClassifier(checkpoint)) return { kind: 'classifier' };
    return { kind: 'embedding', pooling: readPoolingType(pooling) };
  }
  const score = modules.find(({ type }) => type === 'LogitScore');
  const isQwen = ['Qwen3ForCausalLM', QWEN3_VL].includes(classOf(config));
  if (!isQwen || (score === undefined && findRerankerSign(known) === undefined)) return undefined;
  return { kind: 'reranker', answers: answersOf(checkpoint, score) };
}

export function isClassifier({ config, modules = [] }: Checkpoint): boolean {
  return (
    classOf(config).endsWith('ForSequenceClassification') &&
    !modules.some(({ type }) => type === 'Pooling')
  );
}

export function generatesText(checkpoint: Checkpoint, known: Known): boolean {
  return whyEmbedder(checkpoint, known) === undefined && purposeOf(checkpoint, known) === undefined;
}

/** What reveals an embedding model that has no modules.json. */
export function whyEmbedder(
  { config }: Checkpoint,
  { name, card, isAdapter }: Known,
): 'class' | 'card' | 'name' | undefined {
  const { pipeline_tag: task }: Record<string, unknown> = Object(card);
  if (classOf(config).endsWith('Model')) return 'class';
  if (task === 'feature-extraction' || task === 'sentence-similarity') return 'card';
  return task === undefined && !isAdapter && /embed(?!ded)/i.test(name) ? 'name' : undefined;
}

function refuseModule({ type }: SentenceModule): never {
  const hint = /^(?:Dense|LayerNorm)$/.test(type)
    ? `use sentence-transformers; or remove ${type} and the modules after it from modules.json, send "embd_normalize": -1 to llama-server, and apply them to its vectors in your program`
    : undefined;
  const why = `llama.cpp cannot run a module ${quoted(type)} with this model`;
  throw new FaultError(modelFaults.unsupportedConfig, { file: 'modules.json', why, hint });
}

function refuseHead(why: string): never {
  const remedies = [step('use a BF16 copy of the reranker, with its own tokenizer')];
  throw new FaultError(unimplementedConfig, { why, remedies });
}

const QWEN_RERANKER = /qwen3[-_ ](?:vl[-_ ])?reranker/i;
const GENERATIVE_TASK =
  /^(?:text2?(?:text)?-generation|(?:image|video)-(?:text-)?to-text|any-to-any|conversational|summarization|translation)$/;

interface RerankerSign {
  readonly why: string;
  readonly isCertain: boolean;
  /** The card says that the model generates text, but tools write that by default. */
  readonly isContradicted?: boolean;
}

/** Qwen's rerankers have the class of a chat model, so only name and card tell them apart. */
function findRerankerSign({ name, card }: Known): RerankerSign | undefined {
  const { pipeline_tag: task, base_model: base, tags }: Record<string, unknown> = Object(card);
  if (task === 'text-ranking') return { why: 'its card says so', isCertain: true };
  const [bases, words] = [listTexts(base), listTexts(tags)];
  const isFineTune = bases.length > 0 && bases.every((each) => QWEN_RERANKER.test(each));
  const named = `it is called ${name}`;
  const based = `its base model is ${quoted(bases[0] ?? '')}`;
  if (GENERATIVE_TASK.test(String(task))) {
    if (!QWEN_RERANKER.test(name) && !isFineTune) return undefined;
    const why = `${isFineTune ? based : named}, but its card says ${task}`;
    return { why, isCertain: false, isContradicted: true };
  }
  if (isFineTune) return { why: based, isCertain: true };
  if (/rerank/i.test(name)) return { why: named, isCertain: QWEN_RERANKER.test(name) };
  const word = [...bases, ...words].find((text) => /rerank/i.test(text));
  return word === undefined ? undefined : { why: `its card has ${quoted(word)}`, isCertain: false };
}

function listTexts(value: unknown): string[] {
  return [value].flat().filter((each) => typeof each === 'string');
}

/** The sign that a model is taken for a reranker by, if a chat model could have it too. */
export function findDoubtfulSign(checkpoint: Checkpoint, known: Known): RerankerSign | undefined {
  const hasScores = checkpoint.modules?.some(({ type }) => type === 'LogitScore');
  const sign = hasScores || isClassifier(checkpoint) ? undefined : findRerankerSign(known);
  return sign?.isCertain ? undefined : sign;
}

function answersOf({ tokenizer }: Checkpoint, score: SentenceModule | undefined): Answer[] {
  const reader = new ConfigReader('tokenizer.json', tokenizer);
  if (score === undefined) {
    return ['yes', 'no'].map((text) => ({ text, id: firstToken(reader, text) }));
  }
  const config = new ConfigReader('config.json of LogitScore', score.config);
  const ids = ['true_token_id', 'false_token_id'].map((key) =>
    config.integer(key, { min: 0, max: 2 ** 31 - 1 }),
  );
  const { values } = reader.object('model').object('vocab');
  const texts = new Map(Object.entries(values).map(([text, id]) => [id, text]));
  return ids.map((id) => ({ id, text: texts.get(id) ?? String(id) }));
}

/** The rerank prompt for llama.cpp, worded as in Qwen's model card. */
const question = `<|im_start|>system
Judge whether the Document meets the requirements based on the Query and the Instruct provided. Note that the answer can only be "yes" or "no".<|im_end|>
<|im_start|>user
<Instruct>: Given a web search query, retrieve relevant passages that answer the query
<Query>: {query}
<Document>: {document}<|im_end|>
<|im_start|>assistant
<think>

</think>

`;

/** The checkpoint with the templates of its purpose. */
export function withQuestion(checkpoint: Checkpoint, purpose: Purpose | undefined): Checkpoint {
  if (purpose?.kind !== 'reranker') return checkpoint;
  const own = checkpoint.chatTemplates.filter(({ name }) => name !== 'rerank');
  return { ...checkpoint, chatTemplates: [...own, { name: 'rerank', text: question }] };
}

export function withPurpose(described: Described, purpose: Purpose | undefined): Described {
  if (purpose === undefined) return described;
  const { shape, parameters, tensors } = described;
  const pooling = `${shape.architecture}.pooling_type`;
  if (purpose.kind === 'embedding') {
    return { ...described, parameters: [...parameters, u32(pooling, purpose.pooling)] };
  }
  if (purpose.kind === 'classifier')
    return { ...described, parameters: [...parameters, u32(pooling, poolingTypes.rank)] };
  const { answers } = purpose;
  const labels = strings(
    `${shape.architecture}.classifier.output_labels`,
    answers.map(({ text }) => text),
  );
  return {
    ...described,
    parameters: [...parameters, u32(pooling, poolingTypes.rank), labels],
    tensors: withAnswers(tensors, answers),
  };
}

const HEAD = 'output.weight';

/** The rows of the answers in place of the whole head. */
function withAnswers(
  tensors: readonly ModelTensor[],
  answers: readonly Answer[],
): readonly ModelTensor[] {
  const head =
    tensors.find(({ name }) => name === HEAD) ??
    tensors.find(({ name }) => name === 'token_embd.weight');
  const { source, shape: [width = 0, rows = 0] = [] } = head ?? {};
  assert(source?.kind === 'checkpoint', 'a checkpoint has an embedding');
  const [stored] = source.parts;
  assert(stored !== undefined, 'a head is one tensor');
  if ((source.scaling?.rows ?? rows) < rows)
    refuseHead('its head is FP8 with several scale factors');
  if (source.form?.microscaled) refuseHead(`its head is ${source.form.microscaled}`);
  const bytes = stored.bytes / rows;
  const parts = answers.map(({ id, text }) => {
    if (id >= rows) refuseHead(`the answer ${quoted(text)} has no row in the head`);
    return { ...stored, shape: [1, width], offset: stored.offset + id * bytes, bytes };
  });
  const classifier: ModelTensor = {
    name: 'cls.output.weight',
    shape: [width, answers.length],
    keepF32: false,
    source: { ...source, parts },
  };
  return [...tensors.filter(({ name }) => name !== HEAD), classifier];
}
