/**
 * Opens a source, and decides what a trainer's folder means. Every command reads one through this file.
 *
 *   which weights (core/lora/trainer-folder.ts) ──▶ which base (find-base.ts) ──▶ planMerge
 *     ──▶ which tokenizer, template and config (saved-files.ts) ──▶ MergedSource
 *
 * An adapter that is damaged or does not fit is refused here, before any tensor is read.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { parseTensorHeader } from '../../core/checkpoint/safetensors.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import { AdapterConfig } from '../../core/lora/adapter-config.ts';
import { loraFaults } from '../../core/lora/faults.ts';
import { layOutFiles } from '../../core/lora/merged-files.ts';
import type { MergedTensor } from '../../core/lora/merged-tensor.ts';
import { planMerge } from '../../core/lora/plan-merge.ts';
import { TrainerFolder } from '../../core/lora/trainer-folder.ts';
import type { Source } from '../../ports/index.ts';
import { openWeights } from '../inputs/open-checkpoint.ts';
import { fileIn, readJson } from '../inputs/read-file.ts';
import { readTensorHeader } from '../inputs/read-pytorch.ts';
import { withTokenizerAtTop } from '../inputs/top-files.ts';
import { findBase, openBase, readBase } from './find-base.ts';
import { checkSaveFinished } from './interrupted-save.ts';
import type { Open } from './loose-files.ts';
import { type MergedPorts, MergedSource } from './merged-source.ts';
import { chooseSavedFiles } from './saved-files.ts';

export interface AdapterPorts extends MergedPorts {
  readonly open: Open;
}

export interface AdapterOptions {
  /** In place of the base model that the adapter names. */
  readonly base?: string | undefined;
  /** The user's, not the daemon's. */
  readonly workingDirectory?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** @throws FaultError if an adapter cannot be merged, or its base model cannot be read */
export async function openModelSource(
  name: string,
  options: AdapterOptions,
  ports: AdapterPorts,
): Promise<Source> {
  const opened: Source[] = [];
  const open: Open = async (wanted) => {
    const source = await ports.open(wanted);
    opened.push(source);
    return source;
  };
  try {
    const source = await open(name);
    if (source.named !== undefined) return source;
    const folder = new TrainerFolder(name, await source.list());
    if (folder.path === name)
      await checkSaveFinished(source, name, open, (each, path) => readHeaders(each, path, options));
    if (folder.isAdapter(options.base))
      return await openAdapter(source, folder, options, { ...ports, open });
    folder.checkModel(options.base);
    return source;
  } catch (error) {
    for (const each of opened) {
      await each.remote?.forget(true);
      await each.close();
    }
    throw error;
  }
}

async function openAdapter(
  adapter: Source,
  folder: TrainerFolder,
  options: AdapterOptions,
  ports: AdapterPorts,
): Promise<Source> {
  const { base: given, workingDirectory, signal = new AbortController().signal } = options;
  const values = (await readJson(adapter, ADAPTER_FILE, signal)) ?? {};
  const weightsFile = folder.findAdapterWeights(values['peft_type'] != null);
  const config = new AdapterConfig(values, weightsFile);
  const weights = await readWeights(adapter, weightsFile, signal);
  const search = { config, folder: folder.path, given, workingDirectory };
  const found = await findBase(search, ports.open);
  const { base, name } = await openBase(found, search, ports.open);
  const model = await readBase(base, name, signal);
  const tensors = planMerge(model, weights, config);
  checkScale(tensors, config);
  const baseFiles = await withTokenizerAtTop(base);
  const folders = { adapter, base: baseFiles, path: folder.path };
  const saved = await chooseSavedFiles(folders, ports.open, signal);
  return new MergedSource(
    {
      ...saved,
      base,
      baseFiles,
      baseName: name,
      baseTensors: model,
      weightsFile,
      files: layOutFiles(tensors),
      notices: [...found.notices, ...model.notices, ...saved.notices],
    },
    ports,
  );
}

async function readHeaders(source: Source, path: string, options: AdapterOptions): Promise<void> {
  const { base, signal = new AbortController().signal } = options;
  const folder = new TrainerFolder(path, await source.list());
  if (folder.isAdapter(base)) await readWeights(source, folder.findAdapterWeights(true), signal);
  else await openWeights(source, signal);
}

async function readWeights(adapter: Source, file: string, signal: AbortSignal) {
  const { bytes = 0 } = (await adapter.list()).find((entry) => entry.file === file) ?? {};
  const header = await readTensorHeader(fileIn(adapter, file, bytes, signal), file);
  const tensors = parseTensorHeader(file, bytes, header);
  if (tensors.length > 0) return tensors;
  const why = 'it has no tensors';
  throw new FaultError(loraFaults.unsupported, {
    file,
    why,
    remedies: [step('save the adapter again')],
  });
}

/** verl has written `lora_alpha` 0 into trained adapters. */
function checkScale(tensors: readonly MergedTensor[], { format }: AdapterConfig): void {
  const updates = tensors.flatMap((tensor) => tensor.updates);
  if (updates.length === 0 || updates.some(({ scale }) => scale !== 0)) return;
  const key = format === 'mlx' ? 'lora_parameters.scale' : 'lora_alpha';
  const why = 'the scale of every module is 0, so the training is lost';
  const hint = `set ${key} in ${ADAPTER_FILE} to the value that was used in training`;
  throw new FaultError(loraFaults.unsupported, {
    file: ADAPTER_FILE,
    key,
    why,
    remedies: [step(hint)],
  });
}
