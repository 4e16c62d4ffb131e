/** Importance matrices and patterns reach a tensor whether it is fused or stored apart. */

import { expect, test } from 'vitest';
import { servedBy } from '../importance/fit-tensors.ts';
import { mergeMatrices } from '../importance/merge-files.ts';
import { compileOverrides, findOverride, parseTensorTypeOption } from '../recipe/overrides.ts';
import { withAliases } from './fused-tensors.ts';

const named = (stems: string, layer = 0) =>
  stems.split(' ').map((stem) => ({ name: `blk.${layer}.${stem}.weight`, shape: [32, 32] }));
const stemOf = (name: string): string | undefined => name.split('.')[2];

test.each([
  ['attn_qkv', 'attn_q attn_k attn_v', 'attn_q attn_k attn_v'],
  ['attn_qkv_gate', 'attn_qkv attn_gate', 'attn_qkv attn_gate'],
  ['ffn_gate_up', 'ffn_gate ffn_up', 'ffn_gate ffn_up'],
  ['ffn_gate_exps ffn_up_exps', 'ffn_gate_up_exps', 'ffn_gate_up_exps ffn_gate_up_exps'],
  // A tensor's own entry comes first, and one part never stands in for another.
  ['ssm_beta_alpha ssm_beta', 'ssm_beta ssm_alpha', 'ssm_alpha ssm_beta'],
  ['attn_q', 'attn_q attn_k attn_v', 'attn_q'],
  ['attn_qkv', 'attn_qkv attn_gate', 'attn_qkv'],
])('maps the imatrix entries %s onto the tensors %s', (entries, tensors, served) => {
  const found = servedBy(named(entries), withAliases(named(tensors)));
  expect(found.map(({ name }) => stemOf(name)).join(' ')).toBe(served);
});

test('after pruning, a tensor gets the fused entry of its original layer', () => {
  const tensors = named('ffn_gate ffn_up').map((tensor) => ({
    ...tensor,
    originalName: tensor.name.replace('0', '1'),
  }));
  const found = servedBy(named('ffn_gate_up', 1), withAliases(tensors));
  expect(found.map(({ name }) => name)).toEqual(tensors.map(({ originalName }) => originalName));
});

test('imatrices with fused and unfused entries are added up', () => {
  const matrix = (stems: string, sum: number) => {
    const numbers = { sums: Float32Array.of(sum), divisor: Float32Array.of(1) };
    const entries = named(stems).map(({ name }) => ({ name, ...numbers }));
    return { file: stems, entries, datasets: [], chunks: 1, chunkSize: 64 };
  };
  const { entries } = mergeMatrices([matrix('ffn_gate_up', 1), matrix('ffn_gate ffn_up', 2)]);
  expect(entries.map(({ name, sums }) => `${stemOf(name)} ${sums}`)).toEqual([
    'ffn_gate 3',
    'ffn_up 3',
  ]);
});

test.each([
  ['ssm_beta_alpha=f32', 'ssm_beta ssm_alpha ssm_out', ['F32', 'F32', undefined]],
  ['attn_qkv=q8_0 attn=q4_0', 'attn_q attn_k attn_v attn_output', ['Q8_0', 'Q8_0', 'Q8_0', 'Q4_0']],
  ['attn_q\\.=q4_k attn_v=q6_k attn_k=q5_k', 'attn_qkv', ['Q6_K']],
  // A pattern that matches a tensor of the model means that tensor alone, as in llama-quantize.
  ['ffn_up=q8_0', 'ffn_up ffn_gate_up_exps', ['Q8_0', undefined]],
])('applies the patterns %s to the tensors %s', (patterns, stems, types) => {
  const tensors = withAliases(named(stems));
  const overrides = compileOverrides(patterns.split(' ').map(parseTensorTypeOption), tensors);
  expect(tensors.map((tensor) => findOverride(overrides, tensor))).toEqual(types);
});
