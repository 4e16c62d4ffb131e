/**
 * The operations of a layer, which kernels/layer/operations.inc defines.
 *
 * The core plans memory by the fields that name a register, and the adapter replaces those and the names of weights
 * with the indexes that the addon takes.
 */

export { type Operation, registerFields, weightFields } from '../build/proto/operations.js';

/** The name of a register. */
export type Register = string;

/** The name of a tensor of the model (as in its GGUF). */
export type TensorName = string;

export type Activation = 'gelu' | 'silu' | 'sigmoid' | 'clamped' | 'identity' | 'tanh';

export type Scoring = 'sigmoid' | 'sqrtsoftplus';
export type UnaryFunction = Scoring | 'signed root' | 'silu' | 'relu2';
