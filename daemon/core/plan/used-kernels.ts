/**
 * Determines which kernel self-tests the bytes of a run depend on.
 *
 *   types of tensors ────────┐
 *   Forward, layers measured ┴─▶ names ──▶ digestsOf ──▶ Digests ──▶ lockfiles; digestOver: one for all
 *
 * So a kernel that is added or changed touches only what uses it.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { Digests, SelfTests } from '../../../proto/self-tests.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import type { Forward, Layer, Operation, TensorName, Weight } from '../models/forward.ts';

/** The digests of `names`, sorted by name; types that are only copied have none. */
export function digestsOf(all: Digests, names: Iterable<string>): Digests {
  const known = [...new Set(names)].filter((name) => Object.hasOwn(all, name)).sort();
  return Object.fromEntries(known.map((name) => [name, all[name] ?? '']));
}

/** One digest for all names and digests together. */
export function digestOver(sha256: Sha256, digests: Digests): Uint8Array {
  const names = Object.keys(digests).sort();
  return digestFields(
    sha256,
    names.flatMap((name) => [name, digests[name] ?? '']),
  );
}

/** The self-test for outliers with negligible importance. */
export const FAR_VALUES = 'far values';

// The types that have them, with importance.
export const affineTypes: ReadonlySet<string> = new Set(['Q4_1', 'Q5_1', 'Q2_K', 'Q4_K', 'Q5_K']);

// They affect a block if their column weighs less than 2^-34 of another one; this threshold adds a margin.
const FAINT = 2 ** -24;

/** Whether blocks of an affine type with these weights of their columns can have far values. */
export function hasFaintColumns(weights: Float32Array): boolean {
  let [least, most] = [Number.POSITIVE_INFINITY, 0];
  for (let at = 0; at < weights.length; at++) {
    const weight = weights[at] ?? 0;
    if (weight < least) least = weight;
    if (weight > most) most = weight;
  }
  return least < most * FAINT;
}

/**
 * Identifies the kernels that make blocks of these types, since ids do not depend on them.
 * @param types and FAR_VALUES, if there can be any
 */
export function blocksArithmetic(sha256: Sha256, all: Digests, types: Iterable<string>): string {
  return digestOver(sha256, digestsOf(all, types)).toHex();
}

/** One digest for all kernels of a program, in hex. */
export function programDigest(sha256: Sha256, { types, operations }: SelfTests): string {
  return sha256(joinBytes([digestOver(sha256, types), digestOver(sha256, operations)])).toHex();
}

/**
 * The self-tested operations that a measurement carries out.
 * @param layers that are run, with the head if it is measured: MeasuredModel.layers
 */
export function usedOperations({ embedding }: Forward, layers: readonly Layer[]): Set<string> {
  const names = [embedding.layer, ...layers].flatMap(({ operations, weights, precision }) => {
    const byName = new Map(weights.map((weight) => [weight.tensor, weight]));
    return operations.flatMap((operation) => testsOf(operation, byName, precision));
  });
  // Looking rows up also scales them.
  return new Set(['elements', ...names]);
}

function variantTest(
  operation: Extract<Operation, { kind: 'convolve' | 'delta' | 'apply' }>,
): string {
  switch (operation.kind) {
    case 'convolve':
      return operation.isLinear || operation.tokenTaps ? 'linear convolve' : 'convolve';
    case 'delta':
      return operation.lowerBound === undefined ? 'delta' : 'channel delta';
    case 'apply':
      return ['silu', 'relu2'].includes(operation.function) ? 'activate' : 'apply';
  }
}

function attentionTests(operation: Extract<Operation, { kind: 'attention' }>): string[] {
  const { summaries, sinks, tokenSinks, relative } = operation;
  const names = ['attention'];
  if (summaries ?? sinks) names.push('sinks');
  if (summaries) names.push('summaries');
  if (tokenSinks ?? relative) names.push('relative attention');
  return names;
}

function testsOf(
  operation: Operation,
  weights: ReadonlyMap<TensorName, Weight>,
  precision: Layer['precision'],
): string[] {
  const matmul = (tensor: TensorName): string => {
    const weight = weights.get(tensor);
    return `product ${weight === undefined || weight.isKeptF32 ? 'F32' : (precision ?? 'F32')}`;
  };
  switch (operation.kind) {
    case 'norm':
    case 'rotate':
    case 'route':
    case 'dot':
    case 'pool':
    case 'scan':
      return [operation.kind];
    case 'convolve':
    case 'delta':
    case 'apply':
      return [variantTest(operation)];
    case 'depth attention':
      return ['dot', 'exp', 'elements'];
    case 'clip':
      return ['dot', 'elements'];
    case 'choose':
      return ['apply', 'choose'];
    case 'connect':
      return ['apply', 'sinkhorn'];
    case 'attention':
      return attentionTests(operation);
    case 'take':
    case 'put':
    case 'mix':
    case 'scale':
    case 'log scale':
    case 'multiply':
    case 'bias':
    case 'add':
    case 'unpair':
      return ['elements'];
    case 'product':
      return [matmul(operation.weight)];
    case 'collect':
      return ['squares'];
    case 'moments': {
      const gram = [`gram ${precision ?? 'I16'}`];
      return operation.weighsFirst ? [...gram, 'dot'] : gram;
    }
    case 'head moments':
      return ['dot', 'exp', 'rotate', 'elements'];
    case 'gate':
      return [operation.limit ? 'limited' : operation.activation];
    case 'experts': {
      const { activation, limit, gateUp, down } = operation;
      const gate = activation === 'relu2' ? 'activate' : activation;
      return [matmul(gateUp), matmul(down), limit ? 'limited' : gate, 'squares', 'elements'];
    }
    case 'compare':
      return [matmul(operation.weight), matmul(operation.sourceWeight), 'log-sum', 'exp'];
    case 'loss':
      return [matmul(operation.weight), 'log-sum', 'exp'];
  }
}
