/**
 * Says what a run will make before it starts, and which other file may suit the memory better.
 *
 *   planned outputs + the command's memory ──▶ previewRun ──▶ RunPreview
 */

import type { Alternative, PreviewedFile, RunPreview } from '../../../proto/events/preview.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ChoiceReport } from '../../../proto/reports/choice.ts';
import { gpuArguments } from '../../../proto/requests/memory-arguments.ts';
import {
  type GpuMemory,
  isMemoryLimit,
  type QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import type { Model } from '../models/family.ts';
import { isCompanion } from '../plan/mmproj.ts';
import type { OutputPlan } from '../plan/outputs.ts';
import { listSizes } from '../recipe/best.ts';
import { chooseType, plansOf, SPEEDUP_MIN, USUAL_TYPE } from './choose-type.ts';
import { sizedFile, type TensorTypes } from './memory.ts';
import { neededRamGb, placeFile } from './offload.ts';
import { quantizeArguments } from './quantize-arguments.ts';
import { typicalLoss } from './type-advice.ts';

interface NamedModel {
  readonly model: Model;
  readonly name: string;
}

const NO_GPU: GpuMemory = { vramBytes: 0 };

/** @param command as it was typed, before `--best` was expanded; undefined for a release, which has many sizes */
export function previewRun(
  source: NamedModel,
  outputs: readonly OutputPlan[],
  gpu: GpuMemory | undefined,
  command: QuantizeRequest | undefined,
): RunPreview {
  const readSeconds = (types: TensorTypes): number =>
    placeFile(source.model, types, gpu ?? NO_GPU).readSeconds;
  const usual = findUsualTypes(source);
  const models = outputs.filter(({ file }) => !isCompanion(file, source.name));
  const files = models.flatMap((first): PreviewedFile[] => {
    const { name, ftype, bitsPerWeight } = first;
    const parts = models.filter((part) => part.name === name);
    if (parts[0] !== first) return [];
    // A GGUF need not have any weights that llama.cpp would load.
    const seconds = readSeconds(sizedFile(...parts).types);
    const relativeSpeed = usual && seconds > 0 ? readSeconds(usual) / seconds : undefined;
    return [{ name, bitsPerWeight, verdict: typicalLoss(ftype), relativeSpeed }];
  });
  return { files, alternatives: command ? listAlternatives(source, files, command) : [] };
}

/** Undefined if the source is quantized already. */
function findUsualTypes(source: NamedModel): TensorTypes | undefined {
  try {
    return sizedFile(...plansOf(USUAL_TYPE, { ...source, importance: undefined })).types;
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

/** There are none if the user has chosen the size. */
function listAlternatives(
  source: NamedModel,
  files: readonly PreviewedFile[],
  command: QuantizeRequest,
): Alternative[] {
  const memory = listSizes(command)?.find(isMemoryLimit);
  if (memory === undefined || files.length === 0) return [];
  const report = chooseType({ ...source, importance: undefined, memory });
  const alternatives: Alternative[] = [];
  const reason = whyRecommended(report, files);
  if (reason !== undefined && report.recommended !== undefined && 'vramBytes' in memory) {
    const card = gpuArguments({ ...memory, ramBytes: undefined });
    const quick = ['--calibration', 'default', '--chunks', String(report.quickChunks)];
    const type = ['--type', report.recommended.ftype];
    const options = [...type, ...card, ...(command.best ? ['--best'] : quick)];
    alternatives.push({ reason, args: quantizeArguments(command, options) });
  }
  if (report.best?.ftype === 'Q8_0') {
    alternatives.push({
      reason: 'plain Q8_0 fits, is as good as the original, and takes only minutes to make',
      args: quantizeArguments(command, ['--type', 'Q8_0']),
    });
  }
  return alternatives;
}

/** The advantage of the type that `choose --vram` recommends; undefined if it has none over these files. */
function whyRecommended(
  { recommended, best }: ChoiceReport,
  files: readonly PreviewedFile[],
): string | undefined {
  if (recommended?.offload === undefined || recommended.ftype === best?.ftype) return undefined;
  const { ftype, fits, offload, relativeSpeed = 1 } = recommended;
  if (!fits)
    return `${ftype} loses less, and fits with ${neededRamGb(offload)} GiB of free RAM beside the card`;
  const speedup = relativeSpeed / Math.min(...files.map((file) => file.relativeSpeed ?? 1));
  if (speedup < SPEEDUP_MIN) return undefined;
  return `${ftype} should run about ${speedup.toFixed(1)} times as fast`;
}
