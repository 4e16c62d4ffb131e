/** Unquantized checkpoints of MLX, as mlx_lm.fuse and mlx_lm.convert save them. */

import { FaultError } from '../../../../proto/fault.ts';
import { checkpointFaults as faults } from '../faults.ts';
import { type Normalizer, renamed, type Tensor } from './rewrite.ts';

const STACKED = /\.(?:switch_mlp|experts\.switch_glu)(?=\.(?:gate|up|down)_proj\.weight$)/;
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

const isConvolution = ({ name }: Tensor): boolean => name.endsWith('.linear_attn.conv1d.weight');

/** Whether it is a Qwen3.5 with the convolutions of MLX: [channels, taps, 1]. */
export function hasMlxConvolutions(tensors: readonly Tensor[]): boolean {
  const shapes = tensors.filter(isConvolution).map(({ shape }) => shape);
  const isMoved = ([, taps = 0, ...rest]: readonly number[]) => taps > 1 && `${rest}` === '1';
  return shapes.length > 0 && shapes.every(isMoved);
}

/** Whenever MLX moves that axis, it also adds 1 to the weights of the norms, as transformers does at run time. */
export const mlxLinearAttention: Normalizer = (tensors) => {
  if (!hasMlxConvolutions(tensors)) return tensors;
  return tensors.map((tensor) => {
    const { name, shape } = tensor;
    const [channels = 0, taps = 0] = shape;
    if (isConvolution(tensor)) return { ...tensor, shape: [channels, 1, taps] };
    return name.endsWith('norm.weight') ? renamed(tensor, name, { isPlusOne: true }) : tensor;
  });
};
