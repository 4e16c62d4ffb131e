/** Reads the files that sentence-transformers saves beside a model of any family. */

import type { Checkpoint, SentenceModule } from '../../core/checkpoint/checkpoint.ts';
import {
  CONFIG_BYTES_MAX,
  isJsonObject,
  isList,
  parseJsonValue,
} from '../../core/checkpoint/config.ts';
import {
  INPUT_FILE,
  PROMPTS_FILE,
  parseSentenceSettings,
} from '../../core/checkpoint/sentence-settings.ts';
import { PIECE_MODEL_BYTES_MAX, UNIGRAM_MODEL } from '../../core/checkpoint/sentencepiece-model.ts';
import { findFamily } from '../../core/models/families.ts';
import { WORD_PIECES } from '../../core/models/vocabulary/legacy-tokenizer.ts';
import { MODULES_MAX, type TopFiles } from './top-files.ts';

export const MODULES = 'modules.json';

export async function readModules(files: TopFiles): Promise<SentenceModule[] | undefined> {
  if (!files.names.includes(MODULES)) return undefined;
  const listed = parseJsonValue(MODULES, await files.bytes(MODULES, CONFIG_BYTES_MAX));
  if (!isList(listed)) return undefined;
  const modules: SentenceModule[] = [];
  for (const entry of listed.slice(0, MODULES_MAX)) {
    const { type, path: value } = isJsonObject(entry) ? entry : {};
    const stated = typeof value === 'string' ? value : '';
    const path = stated
      .split(/[/\\]/)
      .filter((part) => part !== '' && part !== '.')
      .join('/');
    const config = await files.json(`${path}/config.json`, CONFIG_BYTES_MAX);
    modules.push({ type: String(type).replace(/^.*\./, ''), path, config: config ?? {} });
  }
  return modules;
}

/** @returns no values for a model that generates text */
export async function readEmbedderFiles(
  files: TopFiles,
  { config, modules = [] }: Pick<Checkpoint, 'config' | 'modules'>,
): Promise<Pick<Checkpoint, 'unigramModel' | 'sentenceSettings' | 'embedderFiles'>> {
  const isEncoder = findFamily({ config })?.isEncoderOnly === true;
  const hasOutputModule = modules.some(({ type }) => type === 'Pooling' || type === 'LogitScore');
  if (!isEncoder && !hasOutputModule) return {};
  const embedderFiles = [PROMPTS_FILE, INPUT_FILE, UNIGRAM_MODEL];
  if (isEncoder && !files.names.includes('tokenizer.json')) embedderFiles.push(WORD_PIECES);
  return {
    embedderFiles,
    unigramModel: files.names.includes(UNIGRAM_MODEL)
      ? await files.bytes(UNIGRAM_MODEL, PIECE_MODEL_BYTES_MAX)
      : undefined,
    sentenceSettings: parseSentenceSettings(
      await files.json(PROMPTS_FILE, CONFIG_BYTES_MAX),
      await files.json(INPUT_FILE, CONFIG_BYTES_MAX),
    ),
  };
}
