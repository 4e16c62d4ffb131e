/** Chooses the tokenizer, template, config and pooling of the merged model from what the trainer has saved. */

import { defects } from '../../../proto/defects.ts';
import { decodeLeniently } from '../../../proto/encoding/decode-text.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import { giveSamePrompts, type OpenTemplate } from '../../core/chat/sample-prompts.ts';
import {
  CHAT_TEMPLATE_BYTES_MAX,
  isJsonObject,
  TOKENIZER_BYTES_MAX,
} from '../../core/checkpoint/config.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import {
  chooseSmallFiles,
  isPooling,
  isTemplate,
  isTokenizer,
} from '../../core/lora/merged-files.ts';
import { applyTrainedConfig, isEqual, listDifferences } from '../../core/lora/trained-config.ts';
import type { Source } from '../../ports/index.ts';
import { readJson, readSmall } from '../inputs/read-file.ts';
import { addFiles, type Open, openIfPresent } from './loose-files.ts';

const CONFIG = 'config.json';
const TOKENIZER = 'tokenizer.json';
const TOKENIZER_CONFIG = 'tokenizer_config.json';
const TEMPLATE_JSON = 'chat_template.json';
const WITH_TOKENIZER = [
  TOKENIZER,
  TOKENIZER_CONFIG,
  'tokenizer.model',
  'special_tokens_map.json',
  'added_tokens.json',
  'chat_template.jinja',
  TEMPLATE_JSON,
  'generation_config.json',
];

interface Folders {
  readonly adapter: Source;
  readonly base: Source;
  /** The adapter's folder; undefined on a hub. */
  readonly path: string | undefined;
}

interface SavedFiles {
  /** The adapter's folder, with the files that it gets from the one above. */
  readonly adapter: Source;
  readonly small: { readonly base: readonly string[]; readonly adapter: readonly string[] };
  readonly generated: ReadonlyMap<string, Uint8Array>;
  readonly notices: readonly Notice[];
}

const listNames = async (source: Source) => (await source.list()).map(({ file }) => file);
const encodeJson = (value: object): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

export async function chooseSavedFiles(
  folders: Folders,
  open: Open,
  signal: AbortSignal,
): Promise<SavedFiles> {
  const { base } = folders;
  const above = await findFilesAbove(folders, open, signal);
  const adapter = above.files.size === 0 ? folders.adapter : addFiles(folders.adapter, above.files);
  const { config, notices } = await readTrainedConfig(adapter, base, signal);
  const names = await listNames(adapter);
  const pooling = names.includes('modules.json') ? names.filter(isPooling) : [];
  const { small, generated } = await chooseTokenizer(adapter, base, signal);
  if (config !== undefined) generated.set(CONFIG, encodeJson(config));
  const isReplaced = (file: string) =>
    generated.has(file) || (pooling.length > 0 && isPooling(file));
  return {
    adapter,
    small: {
      base: small.base.filter((file) => !isReplaced(file)),
      adapter: [...small.adapter, ...pooling],
    },
    generated,
    notices: [...above.notices, ...notices],
  };
}

/** A setting that was saved with the adapter, and differs from the base model's. */
export async function findChangedSetting(
  adapter: Source,
  base: Source,
  openTemplate: OpenTemplate,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { config } = await readTrainedConfig(adapter, base, signal);
  if (config !== undefined) return CONFIG;
  const template = await readChatTemplate(adapter, signal);
  if (template !== undefined) {
    const inherited = (await readChatTemplate(base, signal)) ?? '';
    if (!giveSamePrompts(template, inherited, openTemplate)) return 'chat template';
  }
  for (const file of (await listNames(adapter)).filter((name) =>
    name.endsWith('_Pooling/config.json'),
  )) {
    const [own, theirs] = [
      await readJson(adapter, file, signal),
      await readJson(base, file, signal),
    ];
    if (listDifferences(theirs ?? {}, own ?? {}).length > 0) return 'pooling';
  }
  return undefined;
}

async function readChatTemplate(source: Source, signal: AbortSignal): Promise<string | undefined> {
  const bytes = await readSmall(source, 'chat_template.jinja', CHAT_TEMPLATE_BYTES_MAX, signal);
  if (bytes !== undefined) return decodeLeniently(bytes).trim();
  for (const file of [TEMPLATE_JSON, TOKENIZER_CONFIG]) {
    const template = (await readJson(source, file, signal))?.['chat_template'];
    if (typeof template === 'string') return template.trim();
  }
  return undefined;
}

async function chooseTokenizer(adapter: Source, base: Source, signal: AbortSignal) {
  const readTemplate = async (source: Source) =>
    (await readJson(source, TOKENIZER_CONFIG, signal))?.['chat_template'] ?? undefined;
  const files = { base: await listNames(base), adapter: await listNames(adapter) };
  const hasTemplate = files.adapter.some(isTemplate) || (await readTemplate(adapter)) !== undefined;
  const small = chooseSmallFiles(files, hasTemplate);
  // The adapter's tokenizer_config.json would hide a template that is only in that of the base.
  const isHidden =
    !hasTemplate && small.adapter.includes(TOKENIZER_CONFIG) && !small.base.some(isTemplate);
  const template = isHidden ? await readTemplate(base) : undefined;
  const generated = new Map<string, Uint8Array>();
  if (template !== undefined) generated.set(TEMPLATE_JSON, encodeJson({ chat_template: template }));
  return { small, generated };
}

async function readTrainedConfig(adapter: Source, base: Source, signal: AbortSignal) {
  const trained = await readJson(adapter, CONFIG, signal).catch(keepInputFault);
  if (trained instanceof FaultError)
    return { notices: [defect(defects.adapterConfig, { why: trained.message })] };
  return trained
    ? applyTrainedConfig((await readJson(base, CONFIG, signal)) ?? {}, trained)
    : { notices: [] };
}

function keepInputFault(error: unknown): FaultError {
  if (error instanceof FaultError && error.kind.exit === exitCodes.input) return error;
  throw error;
}

/**
 * PEFT saves a named adapter one level below its tokenizer, and Axolotl its checkpoints one level below
 * config.json and a copy of adapter_config.json.
 */
async function findFilesAbove({ adapter, base, path }: Folders, open: Open, signal: AbortSignal) {
  const files = new Map<string, Source>();
  const notices: string[] = [];
  const parent = path?.slice(0, path.lastIndexOf('/'));
  if (parent === undefined || (await base.isAt?.(`${parent}/${CONFIG}`))) return { files, notices };
  const openAbove = (file: string) => openIfPresent(`${parent}/${file}`, open);
  const isAbove = async (file: string): Promise<boolean> => {
    const found = await openAbove(file);
    await found?.close();
    return found !== undefined;
  };
  const own = await listNames(adapter);
  const wanted = (await isAbove(ADAPTER_FILE)) ? [CONFIG] : [];
  if (!own.some(isTokenizer) && (await isAbove(TOKENIZER_CONFIG))) {
    const tokenizer = await openAbove(TOKENIZER);
    const fits =
      tokenizer &&
      (await hasSameVocabulary(tokenizer, base, signal).finally(() => tokenizer.close()));
    if (fits) wanted.push(...WITH_TOKENIZER);
    else
      notices.push(
        `the tokenizer in ${parent} may be another model's, and is not used: if the adapter was trained with it, copy its files to ${path}`,
      );
  }
  for (const file of wanted.filter((each) => !own.includes(each))) {
    const found = await openAbove(file);
    if (found?.named !== undefined) files.set(file, found);
  }
  if (files.size > 0) notices.push(`using ${[...files.keys()].join(', ')} from ${parent}`);
  return { files, notices };
}

/** Added tokens do not count. */
async function hasSameVocabulary(
  one: Source,
  other: Source,
  signal: AbortSignal,
): Promise<boolean> {
  const read = async (source: Source) => {
    const tokenizer = await readJson(source, TOKENIZER, signal, TOKENIZER_BYTES_MAX).catch(
      keepInputFault,
    );
    const model = tokenizer instanceof FaultError ? undefined : tokenizer?.['model'];
    return isJsonObject(model) ? model['vocab'] : undefined;
  };
  const vocabulary = await read(one);
  return vocabulary !== undefined && isEqual(vocabulary, await read(other));
}
