/**
 * Cuts a run into steps that each need only a few files of the source.
 *
 *   tensors + layers of the forward pass ──▶ streamSteps ──▶ the layers, tensors and files of each step
 *
 * A file is downloaded for the first step that needs it, and deleted after the last. Read next:
 * roles/stream/source-stream.ts.
 */

import type { SourceFile } from '../checkpoint/checkpoint.ts';
import { layerOf } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import type { Forward, Weight } from '../models/forward.ts';
import { cutRowGroups } from '../models/row-groups.ts';

export interface StreamStep {
  readonly index: number;
  /** Layers [from, to) of a pass, in which the head is the last; none if the step only quantizes. */
  readonly from: number;
  readonly to: number;
  /** Those that are quantized in this step. Their importance is complete once its layers are measured. */
  readonly tensors: readonly ModelTensor[];
  /** The files that it reads, each with the offset of the first byte that it reads there. */
  readonly files: ReadonlyMap<string, number>;
}

/** A model that is run as well as quantized. */
export interface StreamedModel {
  readonly forward: Forward;
  /** All that the forward pass names. */
  readonly tensors: readonly ModelTensor[];
}

interface DraftStep extends StreamStep {
  readonly tensors: ModelTensor[];
  readonly files: Map<string, number>;
}

/** @param made the tensors of the outputs */
export function streamSteps(made: readonly ModelTensor[], run?: StreamedModel): StreamStep[] {
  const steps = run === undefined ? [] : stepsOfLayers(run);
  const others: ModelTensor[] = [];
  for (const tensor of made) {
    const layer = run && layerInPass(tensor.originalName ?? tensor.name, run.forward);
    const step = steps.find(({ to }) => layer !== undefined && layer < to);
    if (step === undefined) others.push(tensor);
    else add(step, tensor);
  }
  // No pass decides anything about these, so each is made whenever its first file is here anyway.
  const byFile = others.map((tensor) => ({ tensor, file: [...filesOf([tensor]).keys()][0] ?? '' }));
  const stepOf = new Map(
    steps.toReversed().flatMap((step) => [...step.files.keys()].map((file) => [file, step])),
  );
  for (const { tensor, file } of byFile.sort((a, b) => compareText(a.file, b.file))) {
    const step = stepOf.get(file) ?? addStep(steps, 0, 0);
    stepOf.set(file, step);
    add(step, tensor);
  }
  return steps;
}

/** The layer that measures the importance of a tensor; tied embeddings belong to the head. */
function layerInPass(name: string, { layers, head }: Forward): number | undefined {
  if (namesOf(head.weights).includes(name)) return layers.length;
  const layer = layerOf(name);
  return layer !== undefined && layer < layers.length ? layer : undefined;
}

function stepsOfLayers({ forward, tensors }: StreamedModel): DraftStep[] {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const { front, boundaries } = forward;
  const ofTokens = [...front.lookups.map(({ table }) => table), ...front.layer.weights];
  const layers = [...forward.layers, forward.head];
  const steps: DraftStep[] = [];
  for (let from = 0, to = 1; to <= layers.length; to++) {
    if (to < layers.length && boundaries[to] === undefined) continue;
    const readsTokens = from === 0 || forward.layers.slice(from, to).some(hasInputs);
    const own = layers.slice(from, to).flatMap(({ weights }) => weights);
    const names = namesOf(readsTokens ? [...ofTokens, ...own] : own);
    const read = names.flatMap((name) => byName.get(name) ?? []);
    filesOf(read, addStep(steps, from, to).files);
    from = to;
  }
  return steps;
}

const hasInputs = ({ inputs }: Forward['head']): boolean => inputs.length > 0;

const compareText = (a: string, b: string): number => (a < b ? -1 : Number(a > b));

function namesOf(weights: readonly Weight[]): string[] {
  return weights.flatMap(({ tensor, joined }) => (joined ? [tensor, joined] : tensor));
}

function addStep(steps: DraftStep[], from: number, to: number): DraftStep {
  const step = { index: steps.length, from, to, tensors: [], files: new Map() };
  steps.push(step);
  return step;
}

function add(step: DraftStep, tensor: ModelTensor): void {
  step.tensors.push(tensor);
  filesOf([tensor], step.files);
}

function filesOf(tensors: readonly ModelTensor[], into = new Map<string, number>()) {
  for (const { ranges } of tensors.flatMap((tensor) => cutRowGroups(tensor))) {
    for (const { file, offset } of ranges)
      into.set(file, Math.min(offset, into.get(file) ?? offset));
  }
  return into;
}

/** The last of these steps that reads each file, by its position among them. */
export function lastUses(steps: readonly StreamStep[]): Map<string, number> {
  return new Map(steps.flatMap(({ files }, at) => [...files.keys()].map((file) => [file, at])));
}

/**
 * The most bytes of the source that are on the disk at a time.
 * @param ahead how many later steps are downloaded while one runs
 */
export function peakBytes(
  steps: readonly StreamStep[],
  files: readonly SourceFile[],
  ahead: number,
): number {
  const [last, first] = [lastUses(steps), lastUses(steps.toReversed())];
  const bytesAt = (at: number): number =>
    files.reduce((sum, { file, bytes }) => {
      const from = steps.length - 1 - (first.get(file) ?? Number.NaN);
      return from - ahead <= at && at <= (last.get(file) ?? -1) ? sum + bytes : sum;
    }, 0);
  return Math.max(0, ...steps.map((_, at) => bytesAt(at)));
}
