/**
 * Describes a finished GGUF from its headers.
 *
 *   path ──▶ describeModel ──▶ GgufModelReport  (read next: cli/import/)
 */

import { FaultError } from '../../../proto/fault.ts';
import type { GgufModelReport } from '../../../proto/reports/gguf-model.ts';
import { contextOf, FITS_CONTEXT, memoryOptions } from '../../core/advice/memory.ts';
import { llamaLine, modelArguments, useOf } from '../../core/advice/model-use.ts';
import { templateOf } from '../../core/calibration/vocabulary.ts';
import { inferChatFormat, type RenderChat } from '../../core/chat/chat-format.ts';
import { readChatTokens } from '../../core/chat/chat-tokens.ts';
import type { KeyValue } from '../../core/gguf/metadata.ts';
import { byKey, checkParts } from '../../core/gguf/split.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import type { RunPorts } from '../runs/run-ports.ts';

type Ports = Pick<RunPorts, 'openSource' | 'openTemplate'>;

// What Nemotron 3.5 and Muse Glimmer 1.5 have added to their templates.
const NEWER_TEMPLATE = /reasoning effort: efficient|reasoning_effort_map/;

/**
 * @param path absolute: a GGUF, or any part of a split one
 * @param mmproj the path of its encoders, for its command
 * @returns undefined for a checkpoint
 * @throws FaultError if the file is damaged, or a part is missing
 */
export async function describeModel(
  path: string,
  ports: Ports,
  mmproj?: string,
): Promise<GgufModelReport | undefined> {
  const source = await ports.openSource(path);
  try {
    if (source.named === undefined) return undefined;
    const parts = (await openGguf(source, source.named)).toSorted(
      (a, b) => (a.gguf.split?.part ?? 0) - (b.gguf.split?.part ?? 0),
    );
    const files = parts.map(({ file, gguf: { split, tensors } }) => ({ file, split, tensors }));
    if (files[0]?.split !== undefined) checkParts(files);
    const folder = path.slice(0, path.lastIndexOf('/') + 1);
    const paths = parts.length === 1 ? [path] : parts.map(({ file }) => folder + file);
    const metadata = parts[0]?.gguf.metadata ?? [];
    const model = describeMetadata(metadata, ports);
    const types = [...new Set(files.flatMap(({ tensors }) => tensors.map(({ type }) => type)))];
    return {
      paths,
      types,
      ...model,
      run: suggestCommand(paths[0] ?? path, model, metadata, mmproj),
    };
  } finally {
    await source.close();
  }
}

function suggestCommand(
  path: string,
  { use, architecture }: Pick<GgufModelReport, 'use' | 'architecture'>,
  metadata: readonly KeyValue[],
  mmproj: string | undefined,
): string | undefined {
  if (use === 'mmproj' || use === 'adapter' || use === 'imatrix') return undefined;
  const model = { general: metadata, parameters: [], tensors: [], shape: { architecture } };
  const options = memoryOptions(model, contextOf(model, FITS_CONTEXT));
  return llamaLine(use, modelArguments(use, path, mmproj), options);
}

function describeMetadata(
  metadata: readonly KeyValue[],
  { openTemplate }: Ports,
): Omit<GgufModelReport, 'paths' | 'types'> {
  const values = byKey(metadata);
  const keys = { general: metadata, parameters: [], vocabulary: [] };
  const architecture = String(values.get('general.architecture')?.value ?? '');
  const mtpLayers = Number(values.get(`${architecture}.nextn_predict_layers`)?.value ?? 0);
  const type = architecture === 'clip' ? 'mmproj' : String(values.get('general.type')?.value);
  const use = type === 'mmproj' || type === 'adapter' || type === 'imatrix' ? type : useOf(keys);
  const addsEos = values.get('tokenizer.ggml.add_eos_token')?.value === true;
  const model = { architecture, use, mtpLayers, addsEos } as const;
  if (use !== 'chat') return model;
  try {
    const { chatTemplate = '', namedTexts } = templateOf(keys);
    const template = openTemplate(chatTemplate, { namedTexts, hasClock: true });
    const render: RenderChat = (messages, add_generation_prompt) =>
      template.render(messages, { add_generation_prompt });
    const hasDate = chatTemplate.includes('strftime_now');
    const hasNewerFormat =
      NEWER_TEMPLATE.test(chatTemplate) || values.get('tokenizer.ggml.pre')?.value === 'qwen4';
    const format = inferChatFormat(render, readChatTokens(values));
    return { ...model, chat: { ...format, hasDate, hasNewerFormat } };
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    return { ...model, templateError: error.detail.why ?? error.kind.what };
  }
}
