/**
 * Presents a checkpoint that another program saved as transformers would have saved it.
 *
 *   tensors + config.json ──▶ normalize ──▶ tensors with the names and shapes that the families expect
 *
 * No data moves: a tensor gets another name, or says in `saved` how the file differs. The result depends on the
 * headers and config.json alone, so every machine of a cluster computes the same.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint, SourceTensor } from '../checkpoint.ts';
import { checkpointFaults as faults } from '../faults.ts';
import type { JsonObject } from '../json.ts';
import { isUsable } from '../safetensors.ts';
import { compressedTensors } from './compressed-tensors.ts';
import {
  gptOssExperts,
  graniteExperts,
  mixtralExperts,
  sparseMoeBlock,
  weightSuffix,
} from './experts.ts';
import { inkling2 } from './inkling2.ts';
import {
  deepseek4,
  joinedNgramTable,
  kimiExperts,
  lastLayerAsMtp,
  withoutHashes,
} from './large-mixtures.ts';
import { mlxExperts, mlxLinearAttention } from './mlx.ts';
import { modelOptFp8, nvfp4 } from './nvfp4.ts';
import type { Normalizer, Tensor } from './rewrite.ts';

const normalizers: readonly Normalizer[] = [
  nvfp4,
  modelOptFp8,
  compressedTensors,
  inkling2,
  mlxExperts,
  mlxLinearAttention,
  sparseMoeBlock,
  mixtralExperts,
  gptOssExperts,
  weightSuffix,
  graniteExperts,
  joinedNgramTable,
  kimiExperts,
  deepseek4,
  lastLayerAsMtp,
  withoutHashes,
];

type Tensors = Pick<Checkpoint, 'tensors' | 'unusable'>;

/** @throws FaultError QD-2216 if the checkpoint has a tensor in two forms */
export function normalize(stored: Tensors, config: JsonObject): Tensors {
  const all = normalizers.reduce<readonly Tensor[]>(
    (before, normalizer) => normalizer(before, config),
    [...stored.tensors.values(), ...stored.unusable.values()],
  );
  const tensors = new Map<string, SourceTensor>();
  const unusable = new Map<string, Tensor>();
  for (const tensor of all) {
    const { name, file } = tensor;
    const earlier = tensors.get(name) ?? unusable.get(name);
    if (earlier !== undefined) {
      const why = `it is also stored as ${(earlier.saved ?? tensor.saved)?.name}`;
      throw new FaultError(faults.duplicateTensor, { file, tensor: name, why });
    }
    if (isUsable(tensor)) tensors.set(name, tensor);
    else unusable.set(name, tensor);
  }
  return { tensors, unusable };
}
