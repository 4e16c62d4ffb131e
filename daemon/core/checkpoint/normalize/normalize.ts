/**
 * Presents a checkpoint that another program saved as its publisher would have saved it.
 *
 *   tensors + config.json + a family's SavedForms ──▶ normalize ──▶ the names and shapes that it expects
 *
 * No data moves: a tensor gets another name, or says in `saved` how the file differs. The result depends on the
 * headers and config.json alone, so every machine of a cluster computes the same.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint, SourceTensor } from '../checkpoint.ts';
import { checkpointFaults as faults } from '../faults.ts';
import type { JsonObject } from '../json.ts';
import { isUsable } from '../safetensors.ts';
import { withoutActivationScales } from './activation-scales.ts';
import { compressedTensors } from './compressed-tensors.ts';
import { weightSuffix } from './experts.ts';
import { mlxConvolutions, mlxExperts, mlxNorms } from './mlx.ts';
import { modelOptFp8, nvfp4 } from './nvfp4.ts';
import { type Normalizer, renameAll, type Tensor } from './rewrite.ts';
import { respell, type SavedForms } from './saved-forms.ts';

function listNormalizers(forms: SavedForms): Normalizer[] {
  return [
    withoutActivationScales,
    nvfp4,
    modelOptFp8,
    compressedTensors,
    mlxExperts,
    ...(forms.hasShiftedMlxNorms ? [mlxNorms] : []),
    mlxConvolutions,
    // With that suffix, the name would not say whether the matrices are transposed.
    ...(forms.hasTransposedExperts ? [] : [weightSuffix]),
    (tensors) => renameAll(tensors, (name) => respell(name, forms.spellings)),
    ...(forms.normalizers ?? []),
  ];
}

type Tensors = Pick<Checkpoint, 'tensors' | 'unusable'>;

/** @throws FaultError QD-2216 if the checkpoint has a tensor in two forms */
export function normalize(stored: Tensors, config: JsonObject, forms: SavedForms): Tensors {
  const all = listNormalizers(forms).reduce<readonly Tensor[]>(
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
