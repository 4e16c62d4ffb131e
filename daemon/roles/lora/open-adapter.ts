/**
 * Opens a source, and if it is an adapter, its base model too.
 *
 *   adapter_config.json ──▶ the base ──▶ the headers of both ──▶ planMerge ──▶ MergedSource
 *
 * An adapter that is damaged or does not fit is refused here, before any tensor is read.
 */

import { FaultError, isOneOf } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import { CONFIG_BYTES_MAX, parseJsonFile } from '../../core/checkpoint/config.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import type { JsonObject } from '../../core/checkpoint/json.ts';
import { parseTensorHeader } from '../../core/checkpoint/safetensors.ts';
import { ADAPTER_FILE, isAdapter } from '../../core/checkpoint/unsupported.ts';
import { AdapterConfig } from '../../core/lora/adapter-config.ts';
import { listBaseCandidates } from '../../core/lora/base-name.ts';
import { loraFaults } from '../../core/lora/faults.ts';
import { chooseSmallFiles, isTemplate, layOutFiles } from '../../core/lora/merged-files.ts';
import { planMerge } from '../../core/lora/plan-merge.ts';
import type { Source } from '../../ports/index.ts';
import { openWeights } from '../inputs/open-checkpoint.ts';
import { fileIn, readSmall } from '../inputs/read-file.ts';
import { readTensorHeader } from '../inputs/read-pytorch.ts';
import { type MergedPorts, MergedSource } from './merged-source.ts';

export interface AdapterPorts extends MergedPorts {
  /** Opens a folder, a file or a repository as it is. */
  readonly open: (source: string) => Promise<Source>;
}

interface AdapterOptions {
  /** In place of the base model that the adapter names. */
  readonly base?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** @throws FaultError if an adapter cannot be merged, or its base model cannot be read */
export async function openModelSource(
  name: string,
  options: AdapterOptions,
  ports: AdapterPorts,
): Promise<Source> {
  const source = await ports.open(name);
  const opened = [source];
  try {
    const files = (await source.list()).map(({ file }) => file);
    if (source.named !== undefined || !isAdapter(files)) return source;
    const { signal = new AbortController().signal } = options;
    const config = new AdapterConfig((await readJson(source, ADAPTER_FILE, signal)) ?? {});
    const weights = await readWeights(source, config, signal);
    const found = await openBase(name, config, options, ports);
    const { base } = found;
    opened.push(base);
    const model = await readBase(base, found.name, signal);
    const { kept, ...small } = await chooseFiles(source, base, signal);
    return new MergedSource(
      {
        base,
        adapter: source,
        baseTensors: model,
        weightsFile: weights.file,
        files: layOutFiles(planMerge(model, weights.tensors, config)),
        small,
        generated: kept,
        notices: [...found.notices, ...model.notices],
      },
      ports,
    );
  } catch (error) {
    for (const each of opened) {
      await each.remote?.forget(true);
      await each.close();
    }
    throw error;
  }
}

async function readJson(
  source: Source,
  file: string,
  signal: AbortSignal,
): Promise<JsonObject | undefined> {
  const bytes = await readSmall(source, file, CONFIG_BYTES_MAX, signal);
  return bytes && parseJsonFile(file, bytes);
}

async function readWeights(adapter: Source, { weightFiles }: AdapterConfig, signal: AbortSignal) {
  const entries = await adapter.list();
  const [entry] = weightFiles.flatMap((name) => entries.filter(({ file }) => file === name));
  const hint = `pass the folder that has ${ADAPTER_FILE} and ${weightFiles[0]}`;
  if (entry === undefined) {
    throw new FaultError(loraFaults.unsupported, { why: `${weightFiles[0]} is missing`, hint });
  }
  const { file, bytes } = entry;
  const header = await readTensorHeader(fileIn(adapter, file, bytes, signal), file);
  const tensors = parseTensorHeader(file, bytes, header);
  if (tensors.length > 0) return { file, tensors };
  const why = 'it has no tensors';
  throw new FaultError(loraFaults.unsupported, { file, why, hint: 'save the adapter again' });
}

const shown = (source: string): string => source.replace(HUB_PREFIX, '');

async function openBase(
  adapter: string,
  config: AdapterConfig,
  { base: given }: AdapterOptions,
  { open }: AdapterPorts,
): Promise<{ base: Source; name: string; notices: readonly string[] }> {
  // The file with its tensors may stand for its folder.
  const path = adapter.replace(/\/[^/]+\.safetensors$/, '');
  const folder = adapter.startsWith(HUB_PREFIX) ? undefined : path;
  const { sources, notices } =
    given === undefined ? listBaseCandidates(config, folder) : { sources: [given], notices: [] };
  for (const name of sources) {
    try {
      const merging = `merging the adapter into ${shown(name)}`;
      return { base: await open(name), name, notices: [...notices, merging] };
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      if (isOneOf(error.kind, [handledFaults.sourceMissing])) continue;
      const hint = `${shown(name)} is the adapter's base model (--base names another): ${error.toMessage().hint}`;
      throw new FaultError(error.kind, { ...error.detail, hint }, { cause: error });
    }
  }
  const stated = given === undefined ? config.base : shown(given);
  const why = stated === '' ? `${ADAPTER_FILE} does not name it` : `${stated} was not found`;
  throw new FaultError(loraFaults.base, { why });
}

async function readBase(base: Source, name: string, signal: AbortSignal) {
  const refuse = (why: string): never => {
    throw new FaultError(loraFaults.base, { file: shown(name), why });
  };
  if (base.named !== undefined) refuse('it is a single file, not a checkpoint');
  if (isAdapter((await base.list()).map(({ file }) => file))) refuse('it is an adapter itself');
  try {
    return await openWeights(base, signal);
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    if (error.kind === checkpointFaults.quantized) refuse(`it is quantized ${error.detail.why}`);
    if (error.kind.exit !== loraFaults.base.exit) throw error;
    const file = [shown(name), error.detail.file].filter(Boolean).join('/');
    throw new FaultError(error.kind, { ...error.detail, file }, { cause: error });
  }
}

const TOKENIZER_CONFIG = 'tokenizer_config.json';
const TEMPLATE_JSON = 'chat_template.json';

async function chooseFiles(adapter: Source, base: Source, signal: AbortSignal) {
  const list = async (source: Source) => (await source.list()).map(({ file }) => file);
  const readTemplate = async (source: Source) =>
    (await readJson(source, TOKENIZER_CONFIG, signal))?.['chat_template'] ?? undefined;
  const files = { base: await list(base), adapter: await list(adapter) };
  const hasTemplate = files.adapter.some(isTemplate) || (await readTemplate(adapter)) !== undefined;
  const chosen = chooseSmallFiles(files, hasTemplate);
  // The adapter's tokenizer_config.json would hide a template that is only in that of the base.
  const isHidden =
    !hasTemplate && chosen.adapter.includes(TOKENIZER_CONFIG) && !chosen.base.some(isTemplate);
  const template = isHidden ? await readTemplate(base) : undefined;
  const kept = new Map<string, Uint8Array>();
  if (template !== undefined) {
    kept.set(TEMPLATE_JSON, new TextEncoder().encode(JSON.stringify({ chat_template: template })));
  }
  return { ...chosen, kept };
}
