/**
 * Gemma 4 in its three variants: MoE (26B-A4B), dense (31B, 12B), and per-layer embeddings with shared keys and
 * values (E2B, E4B).
 *
 * docs/internals/gemma4.md is its specification. No weight is changed on the way: norms get no +1 (unlike Gemma 1
 * to 3), and q and k are not permuted. Read next: gemma4-hparams.ts.
 */

import { ConfigReader } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { describeGemma4Encoders } from '../encoders/gemma4.ts';
import type { ModelFamily } from '../family.ts';
import type { Register } from '../forward.ts';
import { defineFamily, type FamilyDefinition } from '../kit/define-family.ts';
import { embedding, logits } from '../kit/ends.ts';
import { mlp, softmaxRouter } from '../kit/feed-forward.ts';
import { readHparams } from '../kit/hparams.ts';
import { BRANCH, HIDDEN, type LayerBuilder, NORMED } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { describeVocabulary, suppressedTokens } from '../vocabulary/tokenizer.ts';
import { type Gemma4, gemma4Hparams } from './gemma4-hparams.ts';

const UNIFIED_CLASS = 'Gemma4UnifiedForConditionalGeneration';
const PER_LAYER: Register = 'per_layer_inputs';
/** The per-layer inputs of all layers, one after the other. */
const ALL_INPUTS: Register = 'all_inputs';

/** The embedding and, in models with per-layer embeddings, each layer's share of them. */
function embed(l: LayerBuilder, h: Gemma4): void {
  const { hidden, perLayerWidth: width } = h;
  embedding(l, h, Math.sqrt(hidden));
  if (width === 0) return;
  const all = h.layers * width;
  const matrix = (source: string, name: string, shape: number[]) =>
    l.tensor(`model.${source}.weight`, `per_layer_${name}.weight`, shape);
  const table = matrix('embed_tokens_per_layer', 'token_embd', [h.vocabulary, all]);
  l.lookup('token_inputs', table, Math.sqrt(width));
  // llama-imatrix has no entry for this matmul.
  const projection = matrix('per_layer_model_projection', 'model_proj', [all, hidden]);
  l.ops.matmul(ALL_INPUTS, HIDDEN, projection);
  l.ops.scale(ALL_INPUTS, 1 / Math.fround(Math.sqrt(hidden)));
  l.norm('model.per_layer_projection_norm', 'per_layer_proj_norm', { from: ALL_INPUTS, width });
  l.ops.add(ALL_INPUTS, ALL_INPUTS, 'token_inputs');
  l.ops.scale(ALL_INPUTS, Math.SQRT1_2);
  l.ops.leave(ALL_INPUTS);
  l.slices = { from: ALL_INPUTS, into: PER_LAYER, width };
}

function layer(l: LayerBuilder, h: Gemma4, n: number): void {
  const attended = attention(l, l.norm('input_layernorm', 'attn_norm'), h, n);
  l.residual(l.norm('post_attention_layernorm', 'post_attention_norm', { from: attended }));

  const y = l.norm('pre_feedforward_layernorm', 'ffn_norm');
  const from = mlp(l, y, h.feedForward[n] ?? 0, { activation: 'gelu' });
  if (h.experts > 0) {
    l.norm('post_feedforward_layernorm_1', 'post_ffw_norm_1', { from });
    l.ops.add(from, from, moe(l, h));
  }
  l.residual(l.norm('post_feedforward_layernorm', 'post_ffw_norm', { from }));

  if (h.perLayerWidth > 0) l.residual(perLayerInput(l, h));
  l.ops.multiply(HIDDEN, l.tensor('layer_scalar', 'layer_output_scale.weight', [1]));
}

function attention(l: LayerBuilder, x: Register, h: Gemma4, n: number): Register {
  const angles = h.sliding[n] ? h.rope.sliding : h.rope.full;
  const { width } = angles;
  const queries = project(l, x, 'q', 'queries', h.heads * width);
  l.norm('self_attn.q_norm', 'attn_q_norm', { from: queries, width });
  l.ops.rope(queries, width, l.table(angles));
  const [keys, values] = keysAndValues(l, x, h, n);
  const window = h.sliding[n] ? h.window : 0;
  l.ops.attention({ into: queries, queries, keys, values, width, window, scale: 1 });
  return l.linear(queries, 'self_attn.o_proj', 'attn_output', { into: BRANCH, rows: h.hidden });
}

function project(l: LayerBuilder, x: Register, part: string, into: Register, rows: number) {
  return l.linear(x, `self_attn.${part}_proj`, `attn_${part}`, { into, rows });
}

/** The layer's own, or those of the last layer of its kind that has its own. */
function keysAndValues(l: LayerBuilder, x: Register, h: Gemma4, n: number): [Register, Register] {
  const sliding = h.sliding[n] === true;
  const angles = sliding ? h.rope.sliding : h.rope.full;
  const { width } = angles;
  const rows = (h.layerKvHeads[n] ?? 0) * width;
  const parts = h.keyIsValue && !sliding ? ['k'] : ['k', 'v'];
  const own = h.layers - h.sharedLayers;
  const source = h.sliding.lastIndexOf(sliding, own - 1);
  const shared: [Register, Register] = [`keys.${source}`, `values.${source}`];
  if (n >= own) {
    for (const register of shared) l.ops.read(register, rows);
    // Published files carry these although nothing reads them.
    for (const part of parts) {
      const shape = [rows, h.hidden];
      l.tensor(`self_attn.${part}_proj.weight`, `attn_${part}.weight`, shape, { optional: true });
    }
    l.normWeight('self_attn.k_norm', 'attn_k_norm', width, true);
    return shared;
  }
  const isReadLater = n === source && h.sliding.includes(sliding, own);
  const [keys, values] = isReadLater ? shared : ['keys', 'values'];
  project(l, x, 'k', keys, rows);
  // Where there is no V, it is K as it was before its own norm and RoPE.
  const unnormed = parts.includes('v') ? project(l, x, 'v', values, rows) : keys;
  l.ops.norm(values, unnormed, { width, epsilon: h.epsilon });
  l.norm('self_attn.k_norm', 'attn_k_norm', { from: keys, width });
  l.ops.rope(keys, width, l.table(angles));
  for (const register of isReadLater ? shared : []) l.ops.leave(register);
  return [keys, values];
}

/** The router and the experts read the hidden state, not what the dense part reads. */
function moe(l: LayerBuilder, h: Gemma4): Register {
  const { experts, expertWidth: width, hidden } = h;
  l.ops.norm(NORMED, HIDDEN, { epsilon: h.epsilon });
  l.ops.scale(NORMED, 1 / Math.fround(Math.sqrt(hidden)));
  l.ops.multiply(NORMED, l.tensor('router.scale', 'ffn_gate_inp.scale', [hidden]));
  l.tensor('router.per_expert_scale', 'ffn_down_exps.scale', [experts]);
  const routing = softmaxRouter(l, NORMED, h, { source: 'router.proj' });

  const from = l.norm('pre_feedforward_layernorm_2', 'pre_ffw_norm_2');
  l.tensor('experts.gate_up_proj', 'ffn_gate_up_exps.weight', [experts, 2 * width, hidden], {
    perExpert: ['experts.{E}.gate_proj.weight', 'experts.{E}.up_proj.weight'],
  });
  l.tensor('experts.down_proj', 'ffn_down_exps.weight', [experts, hidden, width], {
    perExpert: ['experts.{E}.down_proj.weight'],
  });
  l.ops.experts({ into: 'mixture', from, routing, used: h.expertsUsed, activation: 'gelu' });
  return l.norm('post_feedforward_layernorm_2', 'post_ffw_norm_2', { from: 'mixture' });
}

function perLayerInput(l: LayerBuilder, { perLayerWidth: rows, hidden }: Gemma4): Register {
  l.ops.input(PER_LAYER, rows);
  const gate = l.linear(HIDDEN, 'per_layer_input_gate', 'inp_gate', { into: 'input_gate', rows });
  l.ops.gate(gate, gate, PER_LAYER, 'gelu');
  const from = l.linear(gate, 'per_layer_projection', 'proj', { into: BRANCH, rows: hidden });
  return l.norm('post_per_layer_input_norm', 'post_norm', { from });
}

// Markers that a chat program must see in the output, so they are not CONTROL.
const userDefined = new Set([
  ...['<|channel>', '<channel|>', '<|tool_call>', '<tool_call|>'],
  ...['<|tool_response>', '<tool_response|>', '<|"|>'],
]);

/** What the assistants have too. */
export const gemma4Parts = {
  config: (root) => (root.has('text_config') ? root.object('text_config') : root),
  embed,
  layer,
  head: (l, h) => logits(l, h, { softcap: h.softcap }),
  tables: (h) => [h.rope.sliding, h.rope.full],
  shape: (h) => ({ kvHeads: h.layerKvHeads[0] ?? 0 }),
  vocabulary: (checkpoint, rows) =>
    describeVocabulary(checkpoint, rows, { model: 'gemma4', userDefined }),
} satisfies Partial<FamilyDefinition<Gemma4>>;

const text = defineFamily<Gemma4>({
  architecture: 'gemma4',
  classes: ['Gemma4ForConditionalGeneration', 'Gemma4ForCausalLM', UNIFIED_CLASS],
  lora: {
    applied: [...matrices.dense, 'inp_gate', 'proj', 'ffn_gate_inp', 'ffn_gate_up_exps'],
    embedding: 'scaled',
    isGroupedByUnsloth: true,
  },
  hparams: gemma4Hparams,
  ...gemma4Parts,
  encoders: (checkpoint, processor) => {
    const config = gemma4Parts.config(new ConfigReader('config.json', checkpoint.config));
    const textWidth = readHparams<Gemma4>(gemma4Hparams, config, checkpoint).hidden;
    const model = { isUnified: isUnified(checkpoint.config), textWidth };
    return describeGemma4Encoders(checkpoint, model, processor);
  },
});

export const gemma4: ModelFamily = {
  ...text,
  describe(checkpoint) {
    const described = text.describe(checkpoint);
    if (!isUnified(checkpoint.config)) return described;
    const rows = described.tensors.find(({ name }) => name === 'token_embd.weight')?.shape[1] ?? 1;
    const parameters = [...described.parameters, ...suppressedTokens(checkpoint, rows)];
    return { ...described, parameters };
  },
};

function isUnified({ architectures }: JsonObject): boolean {
  return Array.isArray(architectures) && architectures[0] === UNIFIED_CLASS;
}
