/**
 * Reads its small files and the headers of the large ones, and no tensor but an output
 * head that may repeat the embedding and samples of an MTP layer.
 *
 *   Source ──▶ openCheckpoint ──▶ Checkpoint + notices  (read next: core/models/family.ts)
 */

import type { Notice } from '../../../proto/events/notices.ts';
import { detail } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { chooseTemplates } from '../../core/checkpoint/chat-templates.ts';
import type {
  Checkpoint,
  SentenceModule,
  SourceTensor,
  UnusableTensor,
} from '../../core/checkpoint/checkpoint.ts';
import {
  CHAT_TEMPLATE_BYTES_MAX,
  CONFIG_BYTES_MAX,
  parseJsonFile,
  parseTextFile,
  TOKENIZER_BYTES_MAX,
} from '../../core/checkpoint/config.ts';
import { checkpointFaults as faults } from '../../core/checkpoint/faults.ts';
import type { JsonObject } from '../../core/checkpoint/json.ts';
import {
  countMtp,
  hasNonFinite,
  inputProblem,
  MTP_TENSOR,
  withoutMtp,
} from '../../core/checkpoint/mtp.ts';
import { hashTensors, withHashes } from '../../core/checkpoint/ngram-hashes.ts';
import { hasMlxConvolutions } from '../../core/checkpoint/normalize/mlx.ts';
import { PIECE_MODEL_BYTES_MAX, UNIGRAM_MODEL } from '../../core/checkpoint/sentencepiece-model.ts';
import {
  chooseTensorFiles,
  INDEX_BYTES_MAX,
  indexName,
  mergeShards,
  mtpFiles,
  parseShardIndex,
  refusePytorchFolder,
  refuseStrayFile,
  type ShardIndex,
  withoutFiles,
} from '../../core/checkpoint/shard-index.ts';
import { ignoredTemplateNotices } from '../../core/checkpoint/tokenizer-folder.ts';
import { refuseQuantized, refuseUnfinished } from '../../core/checkpoint/unsupported.ts';
import { correctClass, withDecoderClass } from '../../core/models/class-name.ts';
import { correctionNotices } from '../../core/models/corrections.ts';
import {
  familyOf,
  findFamily,
  knownClasses,
  normalizeTensors,
} from '../../core/models/families.ts';
import { correctConfig, type Ends, endsOf, saysTied } from '../../core/models/infer-config.ts';
import { resolveNormalizer } from '../../core/models/vocabulary/embedder-normalizer.ts';
import {
  type OlderFiles,
  olderTokenizer,
  WORD_PIECES,
  WORD_PIECES_BYTES_MAX,
} from '../../core/models/vocabulary/legacy-tokenizer.ts';
import { restoreTokenizer } from '../../core/models/vocabulary/restore-tokenizer.ts';
import { withSpecialMap } from '../../core/models/vocabulary/special-tokens.ts';
import {
  ofTekken,
  TEKKEN,
  TEMPLATE_NOTICE,
  usesTekken,
} from '../../core/models/vocabulary/tekken.ts';
import { TIKTOKEN, TIKTOKEN_BYTES_MAX } from '../../core/models/vocabulary/tiktoken.ts';
import type { Source } from '../../ports/index.ts';
import { type Comparison, isSame } from './compare-tensors.ts';
import { MODULES, readEmbedderFiles, readModules } from './read-embedder.ts';
import { TopFiles, withTokenizerAtTop } from './top-files.ts';

type OpenOptions = Pick<Comparison, 'isSampled' | 'onBegin' | 'onBytes'>;

interface OpenedCheckpoint {
  readonly checkpoint: Checkpoint;
  /** The tensors as the files have them. */
  readonly stored: Pick<Checkpoint, 'tensors' | 'unusable'>;
  readonly notices: readonly Notice[];
}

/**
 * @throws FaultError if SOURCE is not a complete checkpoint, or a file of it breaks its format's
 * rules
 */
export async function openCheckpoint(
  source: Source,
  signal?: AbortSignal,
  comparing: OpenOptions = { isSampled: false },
): Promise<OpenedCheckpoint> {
  const paths = (await source.list()).map(({ file }) => file);
  refusePytorchFolder(paths);
  const top = await withTokenizerAtTop(source);
  const files = new TopFiles(top, await top.list(), signal);
  const stated = await files.json('config.json', CONFIG_BYTES_MAX);
  const { index, notices: unreadable } = await readIndex(files);
  const chosen = chooseTensorFiles(files.names, index);
  if (stated === undefined) throw new FaultError(faults.configMissing);
  const { config, notices: ofClass, isInner } = readClass(files, stated);
  const modules = await readModules(files);
  const embedder = await readEmbedderFiles(files, { config, modules });
  const { notices: restored, ...vocabulary } = await readVocabulary(files, { config, ...embedder });
  const chats = chooseTemplates({
    files: await readTemplates(files),
    json: await files.json('chat_template.json', CHAT_TEMPLATE_BYTES_MAX),
    tokenizerConfig: vocabulary.tokenizerConfig,
  });
  const family = findFamily({ config });
  const small = {
    config,
    generationConfig: await files.json('generation_config.json', CONFIG_BYTES_MAX),
    modules,
    ...embedder,
    ...vocabulary,
    chatTemplates: chats.templates,
  };

  const large = await readTensors(files, chosen.files, chosen.index, config, comparing);
  refuseStrayFile(files.names, [...large.parts.tensors.values()]);
  const stored = family?.hasDenseModules
    ? await addDenseModules(files, large.parts, small.modules)
    : large.parts;
  const parts = { ...stored, ...normalizeTensors(stored, config) };
  // The family decides whether it can use the MTP layer.
  const essential = withoutMtp(parts);
  blamingClassFirst(config, () => refuseUnfinished(essential));
  const ends = endsOf(parts);
  const isTied = await isTiedInstead(source, config, ends, { signal, ...comparing });
  const hasAnswers =
    !family?.isEncoderOnly && small.modules?.some(({ type }) => type === 'Pooling') !== true;
  // An inner model may really have been saved without its head, which the family then reports.
  const lacksHead = isInner && hasAnswers && ends.head === undefined;
  const corrected = correctConfig(config, ends, {
    isTied: lacksHead ? undefined : isTied,
    hasAnswers,
  });
  const hashes = await readHashes(files, large.parts);
  const checkpoint = { ...small, ...parts, config: withHashes(corrected.config, hashes) };
  const notices = [
    ...unreadable,
    ...chosen.notices,
    ...ofClass,
    ...chats.notices,
    ...ignoredTemplateNotices(paths),
    ...(usesTekken(files.names) && chats.templates.length === 0 ? [TEMPLATE_NOTICE] : []),
    ...codeNotices(files.names, small),
    ...large.notices,
    ...blamingClassFirst(config, () => refuseQuantized(config, essential)).map(detail),
    ...corrected.notices,
    ...restored,
    ...correctionNotices(checkpoint),
  ];
  return { checkpoint, stored, notices };
}

/**
 * Only config.json and the tensors as they are stored, for the base model of an adapter.
 * @throws FaultError as `openCheckpoint`
 */
export async function openWeights(source: Source, signal: AbortSignal) {
  const files = new TopFiles(source, await source.list(), signal);
  const stated = await files.json('config.json', CONFIG_BYTES_MAX);
  const { index, notices } = await readIndex(files);
  const chosen = chooseTensorFiles(files.names, index);
  if (stated === undefined) throw new FaultError(faults.configMissing);
  const { config } = readClass(files, stated);
  const { parts, notices: ofTensors } = await readTensors(
    files,
    chosen.files,
    chosen.index,
    config,
  );
  refuseStrayFile(files.names, [...parts.tensors.values()]);
  refuseQuantized(config, withoutMtp(normalizeTensors(parts, config)));
  return {
    ...parts,
    config: withHashes(config, await readHashes(files, parts)),
    notices: [...notices, ...chosen.notices, ...ofTensors],
  };
}

/** Advice to get the weights in another form would not help with a model that quantd does not know. */
function blamingClassFirst<Result>(config: JsonObject, check: () => Result): Result {
  try {
    return check();
  } catch (error) {
    if (config['architectures']) familyOf({ config });
    throw error;
  }
}

function readClass({ names }: TopFiles, stated: JsonObject) {
  const config = names.includes(MODULES) ? withDecoderClass(stated, knownClasses) : stated;
  return correctClass(config, knownClasses);
}

function readHashes(files: TopFiles, { unusable }: Pick<Checkpoint, 'unusable'>) {
  return Promise.all(
    hashTensors(unusable).map(async (each) => ({ ...each, values: await files.beginning(each) })),
  );
}

/** Whether the head is the embedding, where config.json says otherwise; undefined where it is right. */
async function isTiedInstead(
  source: Source,
  config: JsonObject,
  { embedding, head }: Ends,
  comparison: Comparison,
): Promise<boolean | undefined> {
  if (embedding === undefined) return undefined;
  if (!saysTied(config)) return head === undefined ? true : undefined;
  if (head === undefined) return undefined;
  const isRepeated =
    embedding.dtype === head.dtype && (await isSame(source, embedding, head, comparison));
  return isRepeated ? undefined : false;
}

const TOKENIZER = 'tokenizer.json';
const TOKENIZER_CONFIG = 'tokenizer_config.json';
const PIECE_MODEL = 'tokenizer.model';
const MERGES = 'merges.txt';
// Older repositories have no tokenizer.json to download.
const SAVE_TOKENIZER = `make it from ${UNIGRAM_MODEL}, in the model's folder: python -c "from transformers import AutoTokenizer; AutoTokenizer.from_pretrained('.').save_pretrained('.')"`;

// Each header is a round trip to a hub, and large models have hundreds. A hostile one may take 25 MB.
const HEADERS_AT_ONCE = 8;
// More take long enough to need a progress bar.
const SILENT_HEADERS_MAX = 32;

type Weights = Pick<Checkpoint, 'files' | 'tensors' | 'unusable'>;

async function readTensors(
  files: TopFiles,
  names: readonly string[],
  index: ShardIndex | undefined,
  config: JsonObject,
  progress: Pick<OpenOptions, 'onBegin' | 'onBytes'> = {},
): Promise<{
  readonly parts: Weights;
  readonly notices: readonly Notice[];
}> {
  const shards: (readonly (SourceTensor | UnusableTensor)[])[] = [];
  const { onBegin, onBytes } = names.length > SILENT_HEADERS_MAX ? progress : {};
  // A hub's file is read in whole fragments.
  const sizeOf = (some: readonly string[]): number =>
    some.reduce((sum, file) => sum + Math.min(files.size(file), FRAGMENT_BYTES), 0);
  onBegin?.(sizeOf(names));
  for (let at = 0; at < names.length; at += HEADERS_AT_ONCE) {
    const batch = names.slice(at, at + HEADERS_AT_ONCE);
    const headers = batch.map((file) => files.header(file));
    // The error is that of the first file, whichever fails soonest.
    await Promise.allSettled(headers);
    for (const header of headers) shards.push(await header);
    onBytes?.(sizeOf(batch));
  }
  const { tensors, unusable, notices } = mergeShards(shards, index);
  const sizes = names.map((file) => ({ file, bytes: files.size(file) }));
  const parts = { files: sizes, tensors, unusable };
  const { hasShiftedMlxNorms } = findFamily({ config })?.savedAs ?? {};
  if (hasShiftedMlxNorms && countMtp(parts) > 0 && hasMlxConvolutions([...tensors.values()])) {
    const notice = 'the MTP layer is left out: MLX may or may not have added 1 to its norms';
    return { parts: withoutMtp(parts), notices: [...notices, notice] };
  }
  // A layer that was never initialized or whose training diverged shows in the first numbers of its tensors.
  const mtp = [...tensors.values()].filter(({ name }) => MTP_TENSOR.test(name));
  for (const tensor of mtp
    .filter(({ name }) => !/\.experts\.[1-9]/.test(name))
    .slice(0, MTP_SAMPLES_MAX)) {
    if (!hasNonFinite(tensor, await files.beginning(tensor))) continue;
    const notice = `the MTP layer is left out: ${tensor.name} contains NaN or infinity`;
    return { parts: withoutMtp(parts), notices: [...notices, notice] };
  }
  return { parts, notices };
}

// A layer has about twenty tensors beside its experts.
const MTP_SAMPLES_MAX = 32;

/** The index, without the files of an MTP layer if one of them is missing or damaged. */
async function readIndex(files: TopFiles): Promise<{ index?: ShardIndex; notices: string[] }> {
  const name = indexName(files.names);
  if (!files.names.includes(name)) return { notices: [] };
  const index = parseShardIndex(await files.bytes(name, INDEX_BYTES_MAX), name);
  const optional = mtpFiles(index);
  try {
    for (const file of optional) {
      if (!files.names.includes(file)) throw new FaultError(faults.shardMissing, { file });
      await files.header(file);
    }
    return { index, notices: [] };
  } catch (error) {
    const notices = [`the MTP layer is left out: ${inputProblem(error)}`];
    return { index: withoutFiles(index, optional), notices };
  }
}

/** @throws FaultError QD-2225 if a required tokenizer file is missing */
async function readVocabulary(
  files: TopFiles,
  { config, sentenceSettings }: Pick<Checkpoint, 'config' | 'sentenceSettings'>,
): Promise<
  Pick<Checkpoint, 'tokenizer' | 'tokenizerConfig' | 'pieceModel' | 'sentenceSettings'> &
    Pick<OpenedCheckpoint, 'notices'>
> {
  const own = await files.json(TOKENIZER_CONFIG, CONFIG_BYTES_MAX);
  const specialMap = await files.json('special_tokens_map.json', CONFIG_BYTES_MAX);
  const tokenizerConfig = withSpecialMap(own ?? {}, specialMap);
  if (usesTekken(files.names)) {
    const tekken = parseJsonFile(TEKKEN, await files.bytes(TEKKEN, TOKENIZER_BYTES_MAX));
    return { ...ofTekken(tekken, tokenizerConfig), notices: [] };
  }
  const pieceModel = files.names.includes(PIECE_MODEL)
    ? await files.bytes(PIECE_MODEL, PIECE_MODEL_BYTES_MAX)
    : undefined;
  const whole = await files.json(TOKENIZER, TOKENIZER_BYTES_MAX);
  const tokenizer = whole ?? (await readOlder(files, { config, tokenizerConfig, pieceModel }));
  // Some other families have a tokenizer of their own kind, and no tokenizer.json to download.
  if (tokenizer === undefined && config['architectures']) familyOf({ config });
  if (tokenizer === undefined) {
    const hint = files.names.includes(UNIGRAM_MODEL) ? SAVE_TOKENIZER : undefined;
    throw new FaultError(faults.tokenizerMissing, { file: TOKENIZER, hint });
  }
  // Whatever saved tokenizer.json saved this file too, and it may contain the chat template.
  if (own === undefined && whole !== undefined) {
    throw new FaultError(faults.tokenizerMissing, { file: TOKENIZER_CONFIG });
  }
  const resolved = sentenceSettings
    ? resolveNormalizer({ config, tokenizer, tokenizerConfig }, sentenceSettings)
    : { tokenizer, notices: [] };
  const restored = restoreTokenizer({ tokenizer: resolved.tokenizer, tokenizerConfig }, config);
  return {
    ...resolved,
    ...restored,
    pieceModel,
    notices: [...resolved.notices, ...restored.notices],
  };
}

async function readOlder(
  files: TopFiles,
  known: Pick<OlderFiles, 'config' | 'tokenizerConfig' | 'pieceModel'>,
): Promise<JsonObject | undefined> {
  const text = async (file: string, bytesMax: number): Promise<string | undefined> =>
    files.names.includes(file) ? parseTextFile(file, await files.bytes(file, bytesMax)) : undefined;
  return olderTokenizer({
    ...known,
    vocabulary: await files.json('vocab.json', TOKENIZER_BYTES_MAX),
    merges: await text(MERGES, TOKENIZER_BYTES_MAX),
    wordPieces: findFamily(known)?.isEncoderOnly
      ? await text(WORD_PIECES, WORD_PIECES_BYTES_MAX)
      : undefined,
    ranks: await text(TIKTOKEN, TIKTOKEN_BYTES_MAX),
    added: await files.json('added_tokens.json', CONFIG_BYTES_MAX),
  });
}

async function addDenseModules(
  files: TopFiles,
  model: Weights,
  modules: readonly SentenceModule[] = [],
): Promise<Weights> {
  const sizes = [];
  const shards = [];
  for (const { path } of modules.filter(({ type }) => type === 'Dense')) {
    const file = `${path}/model.safetensors`;
    const bytes = files.size(file);
    if (bytes === 0)
      throw new FaultError(faults.shardMissing, { file, why: `${MODULES} names its folder` });
    sizes.push({ file, bytes });
    shards.push(
      (await files.header(file)).map((each) => ({ ...each, name: `${path}/${each.name}` })),
    );
  }
  shards.push([...model.tensors.values(), ...model.unusable.values()]);
  const { tensors, unusable } = mergeShards(shards, undefined);
  return { files: [...sizes, ...model.files], tensors, unusable };
}

/** The chat templates that are files of their own, by path. */
async function readTemplates(files: TopFiles): Promise<ReadonlyMap<string, string>> {
  const texts = new Map<string, string>();
  for (const file of files.templates) {
    texts.set(file, parseTextFile(file, await files.bytes(file, CHAT_TEMPLATE_BYTES_MAX)));
  }
  return texts;
}

/** A checkpoint may contain code for other programs; quantd never runs it. */
function codeNotices(
  names: readonly string[],
  { config, tokenizerConfig }: Pick<Checkpoint, 'config' | 'tokenizerConfig'>,
): Notice[] {
  const code = names.filter((name) => name.endsWith('.py')).length;
  const noticed: [boolean, string][] = [
    [Object.hasOwn(config, 'auto_map'), 'config.json refers to custom code (auto_map); ignored'],
    [
      Object.hasOwn(tokenizerConfig, 'auto_map'),
      'tokenizer_config.json refers to custom code (auto_map); ignored',
    ],
    [code > 0, `${code} Python ${code === 1 ? 'file is' : 'files are'} not run`],
  ];
  return noticed.filter(([applies]) => applies).map(([, notice]) => detail(notice));
}
