/**
 * Measured outputs: what is quantized with the matrix of a simulated measurement.
 *
 *   WorldModel + matrix ──▶ modelWith ──▶ importance, outputs, plan
 */

import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import { layoutGguf, quantizedOrder } from '../../daemon/core/gguf/layout.ts';
import type { MatrixEntry } from '../../daemon/core/importance/importance-matrix.ts';
import type { Model } from '../../daemon/core/models/family.ts';
import { type OutputRequest, planRun } from '../../daemon/core/plan/plan.ts';
import { useMatrix } from '../../daemon/roles/inputs/open-imatrix.ts';
import { CHUNK_TOKENS, type WorldModel } from './measured-model.ts';
import type { GeneratedModel } from './model.ts';
import { sha256 } from './sha256.ts';

const FILE = 'world-imatrix.gguf';
/** For each output the types of its matrices, in turn; what is one row stays F32. */
const TYPES: readonly (readonly BlockTypeName[])[] = [['Q4_0'], ['Q5_1', 'Q8_0', 'Q4_0', 'BF16']];

/** As the outputs of a real run: the number of chunks stands in the header, and moves nothing. */
export function outputsOf(model: Model, chunks: number): OutputRequest[] {
  return TYPES.map((choices, index) => {
    const types = new Map<string, BlockTypeName>();
    for (const [at, { name, shape }] of model.tensors.entries()) {
      types.set(name, shape.length > 1 ? (choices[at % choices.length] ?? 'F32') : 'F32');
    }
    const placed = quantizedOrder(model.tensors).map(({ name, shape }) => {
      return { name, shape, type: types.get(name) ?? 'F32' };
    });
    const metadata = [
      { key: 'general.architecture', value: { type: 'string', value: 'simulated' } },
      { key: 'simulated.output', value: { type: 'u32', value: index } },
      { key: 'quantize.imatrix.dataset', value: { type: 'string', value: 'text' } },
      { key: 'quantize.imatrix.chunks_count', value: { type: 'u32', value: chunks } },
    ] as const;
    return {
      file: `world-${index}.gguf`,
      layout: layoutGguf({ metadata, tensors: placed }),
      types,
    };
  });
}

/** Where nothing is quantized. */
export function modelWithout({ files, fileDigests }: WorldModel): GeneratedModel {
  const wanted = { tensors: [], outputs: [], importance: new Map() };
  return { ...wanted, files, plan: planRun({ ...wanted, fileDigests, sha256 }) };
}

/** Everything that follows of a matrix, as a run has it and as it is expected. */
export async function modelWith(
  { model, files, fileDigests }: WorldModel,
  entries: readonly MatrixEntry[],
  chunks: number,
): Promise<GeneratedModel> {
  const { tensors } = model;
  const matrix = { entries, datasets: [], chunkCount: 0, chunkSize: CHUNK_TOKENS };
  const wanted = { file: FILE, given: FILE, filters: { include: [], exclude: [] } };
  const kernels = { sha256: async (bytes: Uint8Array) => sha256(bytes) };
  const { tensors: importance } = await useMatrix(matrix, wanted, tensors, { kernels });
  const outputs = outputsOf(model, chunks);
  const plan = planRun({ tensors, outputs, fileDigests, importance, sha256 });
  return { tensors, files, importance, outputs, plan };
}
