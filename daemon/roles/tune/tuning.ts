/** What the parts of a tuning share once the source has been measured, and how they find the inputs of layers. */

import type { Report } from '../../../proto/events/events.ts';
import { ropeAnglesOf } from '../../core/models/forward/rope-angles.ts';
import type { LayerPiece } from '../../core/plan/layer-source.ts';
import { OF_SOURCE } from '../../core/score/passes.ts';
import type { LayerRange, TunedModel } from '../../core/tune/tuned-model.ts';
import type { TuningText } from '../../core/tune/tuning-text.ts';
import type { Source, WeightPiece } from '../../ports/index.ts';
import type { TuningKernels } from '../../ports/tuning.ts';
import { assert } from '../../util/assert.ts';
import type { Prepared } from '../pass/prepare-measure.ts';
import type { Reference } from '../score/reference.ts';
import type { Progress } from '../shared/progress.ts';
import { InputEmbeddings } from '../stage/input-embeddings.ts';
import { joinFloats, LayerStack } from './layer-stack.ts';
import type { TunePorts } from './tune-ports.ts';

export interface TuningParts {
  readonly model: TunedModel;
  /** The pass that compares the file with its source. */
  readonly prepared: Prepared;
  readonly reference: Reference;
  /** On this machine's disk. */
  readonly file: Source;
  readonly text: TuningText;
  readonly ports: TunePorts;
  /** Counts layers that a chunk has passed forward. */
  readonly progress: Progress;
  readonly report: Report;
  readonly drain: AbortSignal;
}

export class Tuning {
  readonly parts: TuningParts;
  readonly #kernels: TuningKernels;
  readonly #embeddings: InputEmbeddings;

  constructor(parts: TuningParts) {
    const { prepared, reference, text, ports } = parts;
    this.parts = parts;
    this.#kernels = ports.openTuning();
    const locate = async (tensor: string) => {
      const { weight, pieces } = prepared.sourceOf(tensor);
      return { weight, pieces: pieces.map((piece) => this.#locate(piece)) };
    };
    this.#embeddings = new InputEmbeddings({
      ...{ forward: prepared.forward, model: prepared.model, kernels: this.#kernels },
      reference: reference.stateOf,
      tokens: (chunk) => text.calibration.chunks[chunk] ?? new Int32Array(0),
      findEmbedding: () => ({ embedding: prepared.forward.embedding, locate }),
    });
  }

  /** The activations before the first layer. */
  async embed(chunk: number): Promise<Float32Array> {
    return joinFloats(await this.#embeddings.state(chunk));
  }

  async inputsOf({ from, to }: LayerRange, chunk: number): Promise<Float32Array> {
    const inputs: Float32Array[] = [];
    for (let layer = from; layer < to; layer++) {
      inputs.push(...(await this.#embeddings.inputs(layer, chunk)));
    }
    return joinFloats(inputs);
  }

  /** @param changed gives the file's bytes in place of those on the disk */
  openLayers(
    model: TunedModel,
    range: LayerRange,
    changed?: Pick<Source, 'read'>,
  ): Promise<LayerStack> {
    const { prepared, drain: signal } = this.parts;
    const angles = prepared.forward.tables.map((table) => ropeAnglesOf(table, model.positions));
    const place = (piece: LayerPiece): WeightPiece => {
      const { file, offset, rows, bytes } = piece;
      if (changed === undefined || file.startsWith(OF_SOURCE)) return this.#locate(piece);
      return { rows, bytes, read: (at, into) => changed.read(file, offset + at, into) };
    };
    const locate = async (layer: number) =>
      prepared.weights[layer]?.map(({ pieces }) => pieces.map(place)) ?? [];
    return LayerStack.open({ model, kernels: this.#kernels, angles, locate, signal }, range);
  }

  close(): void {
    this.#embeddings.close();
    this.#kernels.close();
  }

  #locate(piece: LayerPiece): WeightPiece {
    const { file, reference } = this.parts;
    const { offset, rows } = piece;
    if (piece.file.startsWith(OF_SOURCE)) return reference.locate(piece);
    assert(file.path !== undefined, 'the file is on this machine');
    return { path: file.path(piece.file), offset, rows };
  }
}
