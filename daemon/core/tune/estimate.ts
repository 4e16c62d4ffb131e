/** Estimates the time, memory and disk of a tuning from the headers alone. */

import type { EstimatedPeer, RunEstimate } from '../../../proto/events/estimate.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { checkedSteps } from './judge.ts';
import { pipelineSpeed, type TuningMachine, type TuningStage } from './placement.ts';
import { type LayerRange, rangeSizes, type TunedModel } from './tuned-model.ts';
import { BATCH_CHUNKS, type TuningText } from './tuning-text.ts';

/** A step runs each layer forward, again before its adjoint, and backward. */
export const STEP_PASSES = 3;
// Costs are in units of one I8 multiplication (docs/internals/costs.md).
const I16_COST = 2;
// Each chunk decodes and rounds every weight.
const WEIGHT_COST = 200;
// The benchmark's matmul is small, and spends much of its time rounding its operands.
const LARGE_MATMUL_SPEEDUP = 1.6;
const FLOAT_BYTES = 4;
// The optimizer's three, the factors, the best ones, the gradients of a batch, and a checkpoint of the first five.
const NUMBERS_PER_FACTOR = 12;
const STORED_NUMBERS_PER_FACTOR = 4;
// A register has some versions, and a gradient.
const VERSIONS = 4;
// Of each of the two models, as in kernels/cpu/backward/token-adjoints.h.
const LOGITS_MAX = 2 ** 25;

export interface TuningWork {
  readonly model: TunedModel;
  readonly text: TuningText;
  readonly steps: number;
  /** Of each layer without the head. */
  readonly layerBytes: readonly number[];
  /** The elements of the output matrix: columns, rows. */
  readonly outputShape: readonly number[];
  readonly sourceBytes: number;
  readonly fileBytes: number;
  readonly downloadBytes: number;
}

/** How often a chunk runs forward through the model, or does as much work. */
export function chunkPasses({ text, steps }: Pick<TuningWork, 'text' | 'steps'>) {
  const { scored, heldOut } = text;
  const measured = scored.length + heldOut.length;
  const training =
    STEP_PASSES * BATCH_CHUNKS * steps + (1 + checkedSteps(steps).length) * heldOut.length;
  return { measured, training, all: 2 * measured + training };
}

/** The source's last hidden states and its output matrix, in at most 16 bits; and two checkpoints. */
export function temporaryBytes({ model, text, outputShape }: TuningWork): number {
  const [width = 0, vocabulary = 0] = outputShape;
  const chunks = GROUP_CHUNKS * Math.ceil(text.calibration.chunks.length / GROUP_CHUNKS);
  const numbers =
    chunks * model.positions * width + 2 * STORED_NUMBERS_PER_FACTOR * model.factorCount;
  return FLOAT_BYTES * numbers + 2 * width * vocabulary;
}

/** Without the weights, which the system reads again if they do not fit. */
function layerMemory(model: TunedModel, { from, to }: LayerRange): number {
  let [inputs, widest] = [0, 0];
  for (const [at, { registers, operations, weights }] of model.layers.slice(from, to).entries()) {
    const sizes = rangeSizes(model, { from: from + at, to: from + at + 1 });
    const experts = operations.map((operation) => {
      if (operation.kind !== 'experts') return 0;
      const [inner = 0, hidden = 0] =
        weights.find(({ tensor }) => tensor === operation.down)?.shape ?? [];
      return operation.used * (2 * inner + hidden);
    });
    const widths = [...experts, ...[...registers.values()].map((width) => VERSIONS * width)];
    inputs += sizes.before + sizes.inputs;
    widest = Math.max(widest, model.positions * widths.reduce((sum, width) => sum + width, 0));
  }
  return FLOAT_BYTES * (BATCH_CHUNKS * inputs + widest);
}

/** What a chunk costs in these layers, in multiplications of I8. */
function passCost(model: TunedModel, { from, to }: LayerRange, multiplicationCost: number): number {
  const layers = model.layers.slice(from, to);
  const multiplications = layers.reduce((sum, layer) => sum + layer.multiplications, 0);
  const weights = layers
    .flatMap((layer) => layer.weights)
    .reduce((sum, { shape }) => sum + shape.reduce((product, size) => product * size, 1), 0);
  return multiplicationCost * model.positions * multiplications + WEIGHT_COST * weights;
}

/** The machine that was given the command, which always runs the head. */
interface LocalMachine extends TuningMachine {
  readonly freeBytes: number | undefined;
}

export function estimateTuning(
  work: TuningWork,
  stages: readonly TuningStage[],
  local: LocalMachine,
): RunEstimate {
  const { model, text, layerBytes, sourceBytes, fileBytes, downloadBytes } = work;
  const [width = 0, vocabulary = 0] = work.outputShape;
  const body = { from: 0, to: layerBytes.length };
  const inI8 = (range: LayerRange): number => passCost(model, range, 1) / LARGE_MATMUL_SPEEDUP;
  const inI16 = (range: LayerRange): number =>
    passCost(model, range, I16_COST) / LARGE_MATMUL_SPEEDUP;
  const head = inI16({ from: body.to, to: body.to + 1 });
  const { measured, training } = chunkPasses(work);
  const ownSeconds = (2 * measured * (inI16(body) + 2 * head) + training * head) / local.speed;
  const speed = pipelineSpeed(stages.map(({ machine }) => machine));
  const measure = (text.calibration.chunks.length * inI16(body)) / speed;
  const tune = ownSeconds + (training * inI8(body)) / speed;

  const bytesOf = ({ from, to }: LayerRange): number =>
    layerBytes.slice(from, to).reduce((sum, bytes) => sum + bytes, 0);
  const headNumbers =
    2 * Math.min(LOGITS_MAX, model.positions * vocabulary) +
    GROUP_CHUNKS * model.positions * width +
    NUMBERS_PER_FACTOR * model.factorCount;
  const peerOf = (machine: TuningMachine): EstimatedPeer => {
    const isLocal = machine.peer === local.peer;
    const stage = stages.find((each) => each.machine.peer === machine.peer);
    const range = { from: stage?.from ?? 0, to: stage?.to ?? 0 };
    return {
      name: machine.name,
      fingerprint: machine.fingerprint,
      isLocal,
      share: bytesOf(range) / bytesOf(body),
      ...(stage && { layers: range }),
      fetchBytes: isLocal ? 0 : bytesOf(range),
      diskBytes: isLocal ? temporaryBytes(work) + downloadBytes : bytesOf(range),
      diskOffered: isLocal ? (local.freeBytes ?? null) : null,
      ramBytes: layerMemory(model, range) + (isLocal ? FLOAT_BYTES * headNumbers : 0),
      ramOffered: machine.bytes,
      seconds: (isLocal ? ownSeconds : 0) + (training * inI8(range)) / machine.speed,
    };
  };
  const others = stages.map(({ machine }) => machine).filter(({ peer }) => peer !== local.peer);
  const peers = [local, ...others].map(peerOf);
  return {
    sourceBytes: sourceBytes + fileBytes,
    outputBytes: fileBytes,
    downloadBytes,
    fetchBytes: peers.reduce((sum, peer) => sum + peer.fetchBytes, 0),
    peers,
    weak: [],
    stages: [
      { stage: 'measure', seconds: measure },
      { stage: 'tune', seconds: tune },
    ],
    seconds: measure + tune,
    faults: [],
    basis: ['from the speed of integer matmuls, without downloads or an early stop'],
  };
}
