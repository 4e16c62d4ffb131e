/**
 * Imports a model into Ollama.
 *
 *   files ──▶ blobs ──▶ a model with a temporary name ──▶ one token, and its prompts compared ──▶ NAME
 *
 * Ollama accepts any GGUF, and fails only when it first runs it. So a model gets its name once it has worked.
 */

import { existsSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { type FaultDetail, FaultError } from '../../proto/fault.ts';
import { hintOf, remedies, step } from '../../proto/remedy.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { commandFaults } from '../faults.ts';
import { rm } from '../system/files.ts';
import { join } from '../system/paths.ts';
import { importFaults } from './faults.ts';
import { OllamaApi, OllamaError, parseOllamaHost, type Upload } from './ollama-api.ts';
import {
  type ChosenFormat,
  chooseFormat,
  comparePrompts,
  hasForcedFormat,
} from './ollama-format.ts';
import { hashFile, readChunks } from './read-chunks.ts';
import type {
  ImportContext,
  Imported,
  ImportSource,
  ImportView,
  PlannedModels,
  Target,
} from './target.ts';
import { deleteAbandonedModels, nameTemporaryModel } from './temporary-models.ts';

// The oldest that was tried; much older ones have another API for creating models.
export const OLDEST = '0.5.12';
// From here on Ollama runs files as llama.cpp does, can use their Jinja templates, and may rewrite them.
const WITH_JINJA = '0.30.0';
// Before that, it takes the MTP layers of these architectures for ordinary ones.
const FAILS_WITH_MTP = ['qwen35', 'qwen35moe', 'deepseek2'];
// From here on it keeps the parts of a split file. Earlier versions merge them, or take the first for the whole model.
const WITH_PARTS = '0.35.0';
// Ollama reads headers with its own code, which reports a type that it lacks as an overflow of the tensor's size.
const UNKNOWN_TYPES = ['Q2_0'];
// A cancelled import ends even if Ollama hangs. The next one deletes what is left.
const CLEAN_UP_MS_MAX = 5000;
const MTP_HINT = 'make the file with --no-mtp, or upgrade to Ollama 0.30 or newer';
const DISK_ERROR = /no space|not enough space|quota|iostream|permission denied|read-only/i;

interface Ollama {
  readonly url: URL;
  readonly version: string;
  readonly name: string;
  readonly overwrite: boolean;
}

/** @throws FaultError if no usable Ollama answers at OLLAMA_HOST */
export async function openOllama(name: string, overwrite: boolean): Promise<Target> {
  const url = parseOllamaHost(process.env['OLLAMA_HOST']);
  const version = await OllamaApi.readVersion(url);
  if (isOlder(version, OLDEST)) {
    const why = `quantd needs Ollama ${OLDEST} or newer, and this is ${version}`;
    throw new FaultError(importFaults.unsupported, { why });
  }
  const ollama = { url, version, name, overwrite };
  return {
    checkPlan: (planned, view) => checkPlan(ollama, planned, view).catch(rethrow),
    add: (source, context) => add(ollama, source, context).catch(rethrow),
  };
}

export function hasJinja(version: string): boolean {
  return !isOlder(version, WITH_JINJA);
}

/** A build from source calls itself 0.0.0, and counts as new. */
export function isOlder(version: string, other: string): boolean {
  const [release = ''] = /^\d+\.\d+\.\d+/.exec(version) ?? [];
  return release !== '0.0.0' && release.localeCompare(other, 'en', { numeric: true }) < 0;
}

function rethrow(error: unknown): never {
  if (!(error instanceof OllamaError)) throw error;
  throw new FaultError(importFaults.failed, { why: `Ollama says: ${error.message}` });
}

async function checkPlan(ollama: Ollama, planned: PlannedModels, view: ImportView): Promise<void> {
  const { url, version, name, overwrite } = ollama;
  const { architecture, hasMtp, paths } = planned;
  if (paths.length !== 1) {
    throw new FaultError(commandFaults.badUsage, {
      why: `--ollama names one model, but this run writes ${paths.map((path) => basename(path)).join(', ')}`,
      hint: 'ask for one type, or leave out --ollama and use quantd import afterwards',
    });
  }
  if (hasMtp && !hasJinja(version) && FAILS_WITH_MTP.includes(architecture)) {
    const why = `Ollama ${version} does not load ${architecture} with MTP layers`;
    throw new FaultError(importFaults.unsupported, {
      why,
      hint: MTP_HINT,
      remedies: [step('upgrade to Ollama 0.30 or newer')],
    });
  }
  if (hasForcedFormat(architecture)) {
    view.note(
      `Ollama uses its own chat format for ${architecture}, so the import will fail if this model's template writes other prompts`,
    );
  }
  // A finished output may be the very model that has the name.
  if (overwrite || paths.every((path) => existsSync(path))) return;
  if ((await new OllamaApi(url).listFiles(name)) !== undefined) throw nameTaken(name);
}

function nameTaken(name: string): FaultError {
  return new FaultError(importFaults.nameTaken, {
    why: `Ollama already has a different model called ${name}`,
    hint: hintOf(importFaults.nameTaken),
    remedies: [remedies.name],
  });
}

async function add(
  ollama: Ollama,
  source: ImportSource,
  context: ImportContext,
): Promise<Imported> {
  const { paths } = source.model;
  const [first = '', second] = paths;
  if (second === undefined || !isOlder(ollama.version, WITH_PARTS))
    return await addFiles(ollama, paths, source, context);
  // The temporary folder may be in memory.
  const folder = await mkdtemp(join(dirname(first), '.quantd-import-'));
  try {
    const merged = join(folder, 'merged.gguf');
    await context.merge(first, merged);
    return await addFiles(ollama, [merged], source, context);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

const MMPROJ = 'mmproj.gguf';

const withoutMmproj = (files: readonly Upload[]): Upload[] =>
  files.filter(({ name }) => name !== MMPROJ);

/** Our own names suit Ollama whatever characters the user's have. */
function nameParts(paths: readonly string[]): { name: string; path: string }[] {
  const pad = (number: number): string => String(number).padStart(5, '0');
  return paths.map((path, index) => {
    const part = paths.length === 1 ? '' : `-${pad(index + 1)}-of-${pad(paths.length)}`;
    return { name: `model${part}.gguf`, path };
  });
}

/** @param paths the model's file, or its parts in order */
async function addFiles(
  ollama: Ollama,
  paths: readonly string[],
  source: ImportSource,
  context: ImportContext,
): Promise<Imported> {
  const { url, version, name, overwrite } = ollama;
  const { model, mmproj } = source;
  const api = new OllamaApi(url, context.signal);
  await deleteAbandonedModels(api);
  const files = [];
  const encoders = mmproj === undefined ? [] : [{ name: MMPROJ, path: mmproj.path }];
  for (const file of [...nameParts(paths), ...encoders]) {
    files.push({ ...file, sha256: await hashFile(file.path, context) });
  }
  const describe = (kept: readonly unknown[]) => ({
    program: 'ollama' as const,
    name,
    file: model.paths[0] ?? '',
    mmproj: kept.length > paths.length ? mmproj?.path : undefined,
    version,
  });
  const existing = overwrite ? undefined : (await api.listFiles(name))?.given;
  if (existing !== undefined) {
    await checkExisting({ api, version, name }, existing, files, source, context);
    return { ...describe(existing), changed: false };
  }
  for (const { path, sha256 } of files) {
    if (!(await api.hasBlob(sha256))) await api.putBlob(sha256, readChunks(path, 'copy', context));
  }
  const { loaded, chatFormat } = await createModel(ollama, files, source, context);
  return { ...describe(loaded), chatFormat, changed: true };
}

/** Tries the uploaded files under temporary names, and then gives the model its own. */
async function createModel(
  { url, version, name, overwrite }: Ollama,
  files: readonly Upload[],
  source: ImportSource,
  context: ImportContext,
): Promise<{ loaded: readonly Upload[]; chatFormat: Imported['chatFormat'] }> {
  const { model } = source;
  const api = new OllamaApi(url, context.signal);
  const prefix = nameTemporaryModel();
  const names = { plain: prefix, trial: `${prefix}-chat`, replaced: `${prefix}-old` };
  try {
    context.view.step(`loading the model in Ollama ${version}`);
    const plain = { api, version, name: names.plain };
    const loaded = await load(plain, files, source, context);
    const chosen =
      model.use === 'chat' ? await findChatFormat(plain, names.trial, model, context) : undefined;
    // `copy` leaves the files of the model that it replaces, but `delete` removes them.
    if (overwrite) await api.copyIfThere(name, names.replaced);
    // A model may have got the name during the upload.
    else if ((await api.listFiles(name)) !== undefined) throw nameTaken(name);
    await api.copy(chosen ? names.trial : names.plain, name);
    // Otherwise its parent would be a model that is about to be deleted.
    if (chosen) await api.derive(name, name, chosen.settings);
    const { stored } = (await api.listFiles(name)) ?? {};
    if (stored !== undefined && !stored.includes(loaded[0]?.sha256 ?? ''))
      context.view.note('Ollama has rewritten the file; restart it to delete the unused upload');
    return { loaded, chatFormat: chosen?.format ?? 'none' };
  } finally {
    // Also after Ctrl-C. If Ollama is gone, the error that says so is already on its way.
    const cleaner = new OllamaApi(url, abortLater(context.signal, CLEAN_UP_MS_MAX));
    for (const temporary of Object.values(names))
      await cleaner.delete(temporary).catch(() => undefined);
  }
}

function abortLater(signal: AbortSignal, delayMs: number): AbortSignal {
  const later = new AbortController();
  const start = (): void => void setTimeout(() => later.abort(), delayMs).unref();
  if (signal.aborted) start();
  else signal.addEventListener('abort', start, { once: true });
  return later.signal;
}

/** @throws FaultError unless the model that has the name was made from these files */
async function checkExisting(
  { api, name }: OllamaModel,
  existing: readonly string[],
  files: readonly Upload[],
  { model: { chat }, mmproj }: ImportSource,
  { view }: ImportContext,
): Promise<void> {
  const expected =
    existing.length < files.length && !mmproj?.isRequired ? withoutMmproj(files) : files;
  const digests = expected.map(({ sha256 }) => sha256);
  if (existing.toSorted().join() !== digests.toSorted().join()) throw nameTaken(name);
  if (expected.length < files.length) view.note(`${name} was imported without the mmproj`);
  if (chat === undefined) return;
  // The user may have created it from the same file, without a chat format.
  view.step(`checking the chat format of ${name}`);
  if ((await comparePrompts(api, name, chat)) !== 'different') return;
  // Nothing is imported, and repeating a finished command must succeed.
  view.note(`${name} does not follow the file's chat template; --overwrite imports it again`);
}

interface OllamaModel {
  readonly api: OllamaApi;
  readonly version: string;
  readonly name: string;
}

/** @returns the files with which the model runs */
async function load(
  { api, version, name }: OllamaModel,
  uploads: readonly Upload[],
  { model, mmproj }: ImportSource,
  { view }: ImportContext,
): Promise<readonly Upload[]> {
  const task = model.use === 'embedding' || model.use === 'reranker' ? 'embed' : 'generate';
  const findError = async (files: readonly Upload[]): Promise<string | undefined> => {
    try {
      await api.create(name, files, hasJinja(version));
      await api.tryOut(name, task);
      return undefined;
    } catch (error) {
      if (error instanceof OllamaError && !DISK_ERROR.test(error.message)) return error.message;
      throw error;
    }
  };
  const error = await findError(uploads);
  if (error === undefined) return uploads;
  const weights = withoutMmproj(uploads);
  const errorAlone = mmproj === undefined ? error : await findError(weights);
  if (errorAlone !== undefined) {
    const why = `Ollama ${version} says: ${errorAlone}`;
    const fix = suggestFix(errorAlone, version, model);
    throw new FaultError(importFaults.unsupported, { file: model.paths[0], why, ...fix });
  }
  const why = `Ollama ${version} runs this model only without its mmproj`;
  if (mmproj?.isRequired) {
    throw new FaultError(importFaults.unsupported, {
      file: mmproj.path,
      why,
      hint: 'check that it belongs to this model, upgrade Ollama, or pass --no-mmproj',
      remedies: [step('upgrade Ollama')],
    });
  }
  view.note(`${why}, so it takes text only. For images, upgrade Ollama and use --overwrite`);
  return weights;
}

function suggestFix(error: string, version: string, model: GgufModelReport): FaultDetail {
  if (/requires more .*memory|out of memory/.test(error)) {
    const text = 'free some memory, or make a smaller file';
    return { hint: `${text} with --fits`, remedies: [step(text), remedies.retry] };
  }
  const unknownType = UNKNOWN_TYPES.find((type) => model.types.includes(type));
  if (unknownType !== undefined) {
    return {
      remedies: [
        step(
          `Ollama may not support the type ${unknownType}: choose another type, or run the file in llama.cpp`,
        ),
      ],
    };
  }
  if (model.mtpLayers > 0 && !hasJinja(version))
    return { hint: MTP_HINT, remedies: [step('upgrade to Ollama 0.30 or newer'), remedies.retry] };
  return {
    remedies: [
      step(
        `upgrade Ollama, which may be too old for ${model.architecture}; its server log has the details`,
      ),
    ],
  };
}

/** Leaves a model with the chosen format under the name `trial`. */
async function findChatFormat(
  { api, version, name }: OllamaModel,
  trial: string,
  model: GgufModelReport,
  { view }: ImportContext,
): Promise<ChosenFormat> {
  const { chat, templateError = `Ollama ${version} does not show them` } = model;
  const chosen = await chooseFormat(model, hasJinja(version), async (settings) => {
    await api.derive(trial, name, settings);
    return chat === undefined ? 'unknown' : await comparePrompts(api, trial, chat);
  });
  if (chosen.comparison === 'unknown') view.note(`the prompts were not checked: ${templateError}`);
  if (chosen.comparison === 'same-without-thinking')
    view.note('Ollama turns thinking on by default; --think=false turns it off');
  return chosen;
}
