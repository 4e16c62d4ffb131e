/**
 * Matches the entries of an imatrix to the tensors of a model.
 *
 *   entries, one by one ──▶ TensorFit.fit ──▶ weights of a tensor
 *                       ──▶ TensorFit.findings ──▶ what fits nothing, and the notices
 *
 * Loaded and freshly computed matrices both go through here, so they behave the same. docs/internals/imatrix.md lists the
 * possible mismatches.
 */

import { layerOf, outputTensor, tokenEmbedding } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import { type Importance, sentence, weightsWanted } from './importance.ts';
import { type Weights, weightsOf } from './weights.ts';

export type WeightedTensor = Pick<ModelTensor, 'name' | 'originalName' | 'aliases' | 'shape'>;

/** In place of a tensor's name: embeddings as the output matrix. */
export const TIED = 'tied embeddings';

interface FittedWeights {
  /** The name in the output, which pruning of layers may have changed. */
  readonly tensor: string;
  /** (slices, columns). */
  readonly weights: Float32Array;
  readonly slices: number;
}

/**
 * Each entry under the names of the tensors that it serves. Tensors with the same input have the same sums,
 * so the entry of a fused tensor serves its parts and the other way round, unless they have their own.
 */
export function servedBy<Entry extends { readonly name: string }>(
  entries: readonly Entry[],
  tensors: readonly WeightedTensor[],
): { readonly name: string; readonly entry: Entry }[] {
  const names = new Set(entries.map(({ name }) => name));
  const own = new Set(tensors.map((tensor) => tensor.originalName ?? tensor.name));
  const serving = new Map<string, string[]>();
  for (const { name, originalName = name, aliases = [] } of tensors) {
    for (const alias of aliases) {
      // In the layer that the tensor had before others were pruned.
      const entry = alias.replace(/\d+/, String(layerOf(originalName)));
      const served = names.has(originalName) ? [] : [originalName];
      if (!own.has(entry)) serving.set(entry, [...(serving.get(entry) ?? []), ...served]);
    }
  }
  return entries.flatMap((entry) =>
    (serving.get(entry.name) ?? [entry.name]).map((name) => ({ name, entry })),
  );
}

// DeepSeek V4 multiplies this matrix in runs. llama-imatrix lists each run, but its rows share their weights.
const IN_RUNS = /\.attn_output_a\.weight$/;

function meanOfRuns(values: Float32Array, columns: number): Float32Array {
  const runs = values.length / columns;
  if (!Number.isInteger(runs) || runs < 2) return values;
  return Float32Array.from({ length: columns }, (_, column) => {
    let sum = 0;
    for (let run = 0; run < runs; run++) sum += values[run * columns + column] ?? 0;
    return sum / runs;
  });
}

/** Takes the entries one by one; holds no numbers. */
export class TensorFit {
  readonly #file: string;
  /** By the name in the matrix's file. */
  readonly #wanted: Map<string, WeightedTensor>;
  readonly #misfits = new Map<string, { values: number; wanted: number }>();
  readonly #unknown: string[] = [];
  readonly #unmeasured: string[] = [];
  /** By size. A plan has only such entries, which would take gigabytes for the largest models. */
  readonly #blank = new Map<string, Weights>();

  /** @param file for faults */
  constructor(file: string, tensors: readonly WeightedTensor[]) {
    this.#file = file;
    this.#wanted = new Map(tensors.map((tensor) => [tensor.originalName ?? tensor.name, tensor]));
    const embedding = this.#wanted.get(tokenEmbedding);
    if (embedding === undefined || this.#wanted.has(outputTensor)) return;
    this.#wanted.set(outputTensor, { name: TIED, shape: embedding.shape });
  }

  /**
   * The weights of the tensor that an entry is for; undefined if it fits none. Every entry is checked,
   * including unknown ones: llama-quantize rejects the file as a whole.
   * @param divisor as `weightsOf` takes it
   * @throws FaultError badCount, badWeight
   */
  fit(name: string, sums: Float32Array, divisor: Float32Array | number): FittedWeights | undefined {
    const { values: all, unmeasured } = this.#weightsOf(name, sums, divisor);
    const tensor = this.#wanted.get(name);
    if (tensor === undefined) {
      this.#unknown.push(name);
      return undefined;
    }
    const wanted = weightsWanted(tensor.shape);
    const values = IN_RUNS.test(name) ? meanOfRuns(all, wanted) : all;
    if (values.length !== wanted) {
      this.#misfits.set(tensor.name, { values: values.length, wanted });
      return undefined;
    }
    const slices = wanted / (tensor.shape[0] ?? 1);
    if (unmeasured > 0) this.#unmeasured.push(`${name} (${unmeasured} of ${slices})`);
    return { tensor: tensor.name, weights: values, slices };
  }

  /** Entries that no token has reached share their weights. */
  #weightsOf(tensor: string, sums: Float32Array, divisor: Float32Array | number): Weights {
    const request = { file: this.#file, tensor, sums, divisor };
    if (typeof divisor === 'number' || divisor.some((count) => count !== 0))
      return weightsOf(request);
    const size = `${sums.length} ${divisor.length}`;
    return this.#blank.getOrInsertComputed(size, () => weightsOf(request));
  }

  findings(): Pick<Importance, 'misfits' | 'notices'> {
    return {
      misfits: this.#misfits,
      notices: [
        ...sentence('the importance matrix has entries that match no tensor:', this.#unknown),
        ...sentence(
          'no token of the calibration text reached some experts of',
          this.#unmeasured,
          'all their columns get weight 1',
        ),
      ],
    };
  }
}
