/** Unquantized checkpoints of MLX, as mlx_lm.fuse and mlx_lm.convert save them. */

import { FaultError } from '../../../../proto/fault.ts';
import { checkpointFaults as faults } from '../faults.ts';
import { type Normalizer, renamed, type Tensor } from './rewrite.ts';

const STACKED = /\.(?:switch_mlp|experts\.switch_glu)(?=\.\w+\.weight$)/;
// Four times what the largest published model has; each becomes an object in memory.
const MATRICES_MAX = 400_000;

/** MLX stacks each projection of all experts in one tensor. */
export const mlxExperts: Normalizer = (tensors) => {
  let total = 0;
  return tensors.flatMap((tensor) => {
    const [count = 0, ...shape] = tensor.shape;
    if (shape.length !== 2 || count === 0 || !STACKED.test(tensor.name)) return tensor;
    total += count;
    if (total > MATRICES_MAX) {
      const why = `its experts have more than ${MATRICES_MAX} matrices`;
      throw new FaultError(faults.tooManyTensors, { file: tensor.file, why });
    }
    const bytes = tensor.bytes / count;
    return Array.from({ length: count }, (_, expert) => {
      const matrix = { ...tensor, shape, offset: tensor.offset + expert * bytes, bytes };
      return renamed(matrix, tensor.name.replace(STACKED, `.experts.${expert}`));
    });
  });
};

const isConvolution = ({ name }: Tensor): boolean => /\.conv(?:1d)?\.weight$/.test(name);
const hasMovedAxis = ({ shape: [, taps = 0, ...rest] }: Tensor): boolean =>
  taps > 1 && `${rest}` === '1';

/** MLX has the kernel of a convolution as [channels, taps, 1]. The elements are in the same order. */
export function restoreKernelShape<Stored extends Tensor>(tensor: Stored): Stored {
  if (!isConvolution(tensor) || !hasMovedAxis(tensor)) return tensor;
  const [channels = 0, taps = 0] = tensor.shape;
  return { ...tensor, shape: [channels, 1, taps] };
}

export function hasMlxConvolutions(tensors: readonly Tensor[]): boolean {
  const kernels = tensors.filter((tensor) => isConvolution(tensor) && tensor.shape.length === 3);
  return kernels.length > 0 && kernels.every(hasMovedAxis);
}

export const mlxConvolutions: Normalizer = (tensors) =>
  hasMlxConvolutions(tensors) ? tensors.map(restoreKernelShape) : tensors;

/** In some families MLX adds 1 to the weights of the norms whenever it moves that axis. */
export const mlxNorms: Normalizer = (tensors) => {
  if (!hasMlxConvolutions(tensors)) return tensors;
  return tensors.map((tensor) =>
    tensor.name.endsWith('norm.weight')
      ? renamed(tensor, tensor.name, { isPlusOne: true })
      : tensor,
  );
};
