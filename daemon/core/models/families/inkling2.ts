/**
 * Inkling 2 Mini. Nothing rotates, and each branch attends to the hidden states of earlier blocks of layers.
 *
 * The middle layers run several times. Every pass starts from the same states, and from the second on controllers
 * mix the results of the pass before into each input.
 */

import { ConfigReader } from '../../checkpoint/config.ts';
import { inklingLayout } from '../../checkpoint/normalize/inkling2.ts';
import type { Spellings } from '../../checkpoint/normalize/saved-forms.ts';
import { describeInklingEncoder } from '../encoders/inkling2.ts';
import type { Visit } from '../forward/visits.ts';
import type { Register, TensorName } from '../forward.ts';
import { u32 } from '../key-values.ts';
import { defineFamily, type tokenizerKeys, withRuleName } from '../kit/define-family.ts';
import { embeddingRows, logits } from '../kit/ends.ts';
import { scoredRouter } from '../kit/feed-forward.ts';
import { textConfig } from '../kit/hparams.ts';
import {
  BRANCH,
  HIDDEN,
  type LayerBuilder,
  NORMED,
  type TensorOptions,
} from '../kit/layer-builder.ts';
import { withForm, withOddHalf } from '../stored-form.ts';
import { ggufShape } from '../tensor-table.ts';
import { type Heads, hparams, type Inkling2 } from './inkling2-hparams.ts';

const STATE_EPSILON = 1e-6;
/** The inputs of a layer, in the order of the rows of its queries. */
const INPUTS = ['q', 'k', 'v', 'ffn'] as const;
type Input = (typeof INPUTS)[number];
const CONTROLLERS: Readonly<Record<Input, string>> = { q: 'attn', k: 'k', v: 'v', ffn: 'mlp' };

/** One visit of a layer while it is built. */
interface Step extends Visit {
  readonly l: LayerBuilder;
  readonly h: Inkling2;
  /** The hidden states before each block so far. */
  readonly states: Register[];
  /** What the pass before has left; empty in the first. */
  readonly results: readonly Register[];
}

/** The hidden states before the first `count` blocks. Those inside the loop differ from pass to pass. */
function blockStates({ loop, blockLayers }: Inkling2, count: number, pass: number): Register[] {
  return Array.from({ length: count }, (_, block) => {
    const isInLoop = block * blockLayers > loop.start && block * blockLayers < loop.end;
    return isInLoop ? `block ${block} of pass ${pass}` : `block ${block}`;
  });
}

/** Reads the states of earlier layers, and starts another pass if one is due. */
function beginVisit(l: LayerBuilder, h: Inkling2, { layer, pass }: Visit): Step {
  const { start, end, passes } = h.loop;
  const first = start / h.blockLayers;
  const states = blockStates(h, Math.ceil(layer / h.blockLayers), layer < end ? pass : passes - 1);
  for (const state of states) l.ops.read(state, h.hidden);
  if (pass === 0) return { l, h, layer, pass, states, results: [] };
  const [initial = '', ...appended] = blockStates(h, end / h.blockLayers, pass - 1).slice(first);
  for (const state of appended) l.ops.read(state, h.hidden);
  const last = `end of pass ${pass - 1}`;
  if (layer === start) {
    l.ops.copy(last, HIDDEN);
    l.ops.leave(last);
    l.ops.read(initial, h.hidden);
    l.ops.copy(HIDDEN, initial);
  } else l.ops.read(last, h.hidden);
  return { l, h, layer, pass, states, results: [...appended, last] };
}

/** The normalized states side by side, for `depthAttention`. */
function stack(l: LayerBuilder, into: Register, states: readonly Register[]): Register {
  l.ops.join(into, states);
  l.ops.norm(into, into, { width: l.ops.width(HIDDEN), epsilon: STATE_EPSILON });
  return into;
}

function query(l: LayerBuilder, source: string, name: string, rows = 1): TensorName {
  const shape = [...(rows > 1 ? [rows] : []), l.ops.width(HIDDEN)];
  return l.tensor(source, `${name}.weight`, shape, { keepF32: true });
}

/** In place: y = (1 − tanh(forget · z)) ⊙ y + tanh(gain · z) ⊙ message */
function control({ l, h, results }: Step, y: Register, input: Input): void {
  if (results.length === 0) return;
  const queries = query(l, 'message_query', 'loop_msg_query', INPUTS.length);
  l.ops.depthAttention('message', 'results', queries, INPUTS.indexOf(input));
  const linear = (from: Register, part: string, into: Register, rows: number): Register => {
    const source = `controllers.${CONTROLLERS[input]}.${part}_weight`;
    return project(l, from, source, `loop_${input}_ctrl_${part}`, { into, rows, keepF32: true });
  };
  l.ops.join('pair', [y, 'message']);
  l.ops.norm('pair', 'pair', { width: h.hidden, epsilon: l.epsilon });
  const z = linear('pair', 'down', 'control', h.loop.rank);
  const forgotten = linear(z, 'forget', 'forgotten', h.hidden);
  l.ops.gate(forgotten, forgotten, y, 'tanh');
  l.ops.scale(forgotten, -1);
  l.ops.add(y, y, forgotten);
  const gained = linear(z, 'gain', 'gained', h.hidden);
  l.ops.gate(gained, gained, 'message', 'tanh');
  l.ops.add(y, y, gained);
}

/** As `l.linear`, for a matrix whose name in the checkpoint does not end in `.weight`. */
function project(
  l: LayerBuilder,
  from: Register,
  source: string,
  name: string,
  { into, rows, keepF32 }: { into: Register; rows: number; keepF32?: true },
): Register {
  const weight = l.tensor(source, `${name}.weight`, [rows, l.ops.width(from)], { keepF32 });
  l.ops.collect(from, weight);
  l.ops.matmul(into, from, weight);
  return into;
}

/** The inputs of q, k and v. A sliding layer outside of the loop has one for all three. */
function attentionInputs(step: Step): Record<'q' | 'k' | 'v', Register> {
  const { l, h, layer, states } = step;
  const slides = h.isSliding[layer];
  if (layer > 0) stack(l, 'attention states', [...states, HIDDEN]);
  const inputOf = (input: Input): Register => {
    const x = `input of ${input}`;
    if (layer > 0) {
      const queries = query(l, 'attn_query', 'attn_res_query', slides ? 1 : 3);
      l.ops.depthAttention(x, 'attention states', queries, slides ? 0 : INPUTS.indexOf(input));
    } else l.ops.copy(x, HIDDEN);
    control(step, x, input);
    if (slides) return l.norm('attn_norm', 'attn_norm', { from: x });
    return l.norm(`${input}_input_norm`, `attn_${input}_inp_norm`, { from: x });
  };
  const q = inputOf('q');
  const isShared = slides && (layer < h.loop.start || layer >= h.loop.end);
  return isShared ? { q, k: q, v: q } : { q, k: inputOf('k'), v: inputOf('v') };
}

/** Declares a matrix that stays in F32, and that the checkpoint has in another shape. */
function reshaped(
  l: LayerBuilder,
  source: string,
  name: string,
  [rows, columns]: readonly [number, number],
  { sourceShape, convert = (tensor) => tensor }: Pick<TensorOptions, 'sourceShape' | 'convert'>,
): TensorName {
  return l.tensor(source, `${name}.weight`, [rows, columns], {
    keepF32: true,
    sourceShape,
    convert: (tensor) => convert({ ...tensor, shape: ggufShape([rows, columns]) }),
  });
}

/** In place: a register plus its causal convolution, scaled by the number of terms. */
function addConvolution(
  step: Step,
  x: Register,
  weight: TensorName,
  tokenTaps?: Register,
): Register {
  const { l, h } = step;
  const convolved = `convolved ${x}`;
  l.ops.copy(convolved, x);
  l.ops.convolve(convolved, weight, undefined, { isLinear: true, tokenTaps });
  l.ops.add(x, x, convolved);
  l.ops.scale(x, 1 / Math.sqrt(1 + (tokenTaps ? 2 : 1) * h.taps));
  return x;
}

function shortConvolution(step: Step, x: Register, source: string, name: string): Register {
  const { l, h } = step;
  const width = l.ops.width(x);
  const sourceShape = [width, 1, h.taps];
  return addConvolution(
    step,
    x,
    reshaped(l, `${source}.weight`, name, [width, h.taps], { sourceShape }),
  );
}

/** In full layers each token adds to the taps of its convolution. */
function keysOrValues(
  step: Step,
  x: Register,
  part: 'k' | 'v',
  { kvHeads, headDim }: Heads,
): Register {
  const { l, h, layer } = step;
  const rows = kvHeads * headDim;
  const y = l.linear(x, `attn.w${part}_dv`, `attn_${part}`, { into: part, rows });
  const [source, name] = [`attn.${part}_sconv`, `attn_${part}_conv`];
  if (h.isSliding[layer]) return shortConvolution(step, y, source, name);
  const options = { into: 'taps', rows: kvHeads * h.taps };
  const tokenTaps = project(l, x, `${source}.weight_proj`, `${name}_proj`, options);
  const weight = reshaped(l, `${source}.static_w`, name, [rows, h.taps], {
    sourceShape: [h.taps, rows],
    convert: (tensor) => withForm(tensor, { isTransposed: true, isReversed: true }),
  });
  return addConvolution(step, y, weight, tokenTaps);
}

function attention(step: Step): Register {
  const { l, h, layer } = step;
  const slides = h.isSliding[layer];
  const sizes = slides ? h.attention.sliding : h.attention.full;
  const { heads, headDim } = sizes;
  const x = attentionInputs(step);
  const clipped = (part: 'q' | 'rel', source: string, width: number, limit: number): Register => {
    const y = l.linear(x.q, `attn.${source}`, `attn_${part}`, { into: part, rows: heads * width });
    const name = `attn_${part}_clip.weight`;
    l.ops.multiply(
      y,
      l.tensor(`attn.${part}_l2_clip.scale`, name, [heads, width], { keepF32: true }),
    );
    l.ops.clip(y, width, limit);
    if (!slides) l.ops.logScale(y, h.logScaleAlpha, h.logScaleFloor);
    return y;
  };
  const queries = clipped('q', 'wq_du', headDim, h.qkClip);
  const relative = clipped('rel', 'wr_du', h.relativeWidth, h.relativeClip);
  const gate = l.linear(x.q, 'attn.gate_attn', 'attn_gate', {
    into: 'gate',
    rows: heads * headDim,
  });
  const tokenSinks = l.linear(x.q, 'attn.attn_sink_proj', 'attn_sink_proj', {
    into: 'sinks',
    rows: heads,
  });
  const keys = keysOrValues(step, x.k, 'k', sizes);
  l.ops.clip(keys, headDim, h.qkClip);
  const values = keysOrValues(step, x.v, 'v', sizes);
  l.ops.norm(values, values, { width: headDim, epsilon: l.epsilon });
  const extent = slides ? h.window : h.relativeExtent;
  const distances = reshaped(
    l,
    'attn.rel_logits_proj.proj',
    'attn_rel_bias',
    [extent, h.relativeWidth],
    {
      sourceShape: [h.relativeWidth, extent],
      convert: (tensor) => withForm(tensor, { isTransposed: true }),
    },
  );
  l.ops.attention({
    ...{ into: queries, queries, keys, values, tokenSinks, relative, distances },
    ...{
      width: headDim,
      window: slides ? h.window : 0,
      scale: Math.fround(1 / Math.sqrt(headDim)),
    },
  });
  l.ops.gate(gate, gate, queries, 'sigmoid');
  const output = l.linear(gate, 'attn.wo_ud', 'attn_output', { into: BRANCH, rows: h.hidden });
  return shortConvolution(step, output, 'attn_sconv', 'attn_post_conv');
}

function feedForward(step: Step): Register {
  const { l, h, states } = step;
  const x = 'input of ffn';
  const queries = query(l, 'mlp_query', 'ffn_res_query');
  l.ops.depthAttention(x, stack(l, 'ffn states', [...states, HIDDEN]), queries);
  control(step, x, 'ffn');
  l.norm('mlp_norm', 'ffn_norm', { from: x });
  const routing = scoredRouter(l, x, h, { source: 'mlp.gate', bias: 'mlp.gate.bias' });
  const { experts, expertWidth, hidden, expertsUsed: used, gateCap, upCap } = h;
  const gateUp = [experts, 2 * expertWidth, hidden];
  if (h.hasExpertHalves) l.tensor('mlp.experts.gate_up_proj', 'ffn_gate_up_exps.weight', gateUp);
  else
    l.tensor('mlp.experts.w13_weight', 'ffn_gate_up_exps.weight', gateUp, { convert: withOddHalf });
  l.tensor('mlp.experts.w2_weight', 'ffn_down_exps.weight', [experts, hidden, expertWidth]);
  l.ops.experts({ into: BRANCH, from: x, routing, used, activation: 'situ', gateCap, upCap });
  return shortConvolution(step, BRANCH, 'mlp_sconv', 'ffn_post_conv');
}

/** The hidden state joins the earlier ones, and starts again from zero. */
function beginBlock({ l, h, layer, pass, states }: Step): void {
  const state = blockStates(h, states.length + 1, pass).at(-1) ?? '';
  states.push(state);
  // A later pass has started from this state.
  if (pass === 0 || layer > h.loop.start) {
    l.ops.copy(state, HIDDEN);
    l.ops.leave(state);
  }
  l.ops.scale(HIDDEN, 0);
}

/** config.json's `eos_token_id` ends both a text and a turn, whatever the tokenizer's files say. */
const vocabulary: typeof tokenizerKeys = (checkpoint, rows, options) => {
  const text = textConfig(checkpoint.config);
  // transformers saves its default in text_config, even for a vocabulary without that token.
  const config = new ConfigReader(
    'config.json',
    Number(text['eos_token_id']) < rows ? text : checkpoint.config,
  );
  const id = config.integer('eos_token_id', { min: 0, max: rows - 1 });
  const ends = ['eos', 'eot'].map((name) => u32(`tokenizer.ggml.${name}_token_id`, id));
  const others = withRuleName('gpt-4o', 'inkling2')(checkpoint, rows, options);
  return [...others.filter(({ key }) => ends.every((end) => end.key !== key)), ...ends];
};

const spellings: Spellings = {
  // As published.
  'model.llm': 'model',
  'model.embed': 'model.embed_tokens',
  'model.unembed': 'lm_head',
  // As transformers holds them. PEFT's all-linear includes the vision encoder.
  'vision_tower.merger.linear_1': 'visual.proj_in',
  'vision_tower.merger.linear_2': 'visual.proj_out',
  vision_tower: 'visual.backbone',
  fc1: 'c_fc',
  fc2: 'c_proj',
  'embed_tokens.embed_norm': 'embed_norm',
  'final_input.query': 'attn_res.output_query',
  'attention_input.query': 'attn_query',
  'mlp_input.query': 'mlp_query',
  input_layernorm: 'attn_norm',
  q_input_layernorm: 'q_input_norm',
  k_input_layernorm: 'k_input_norm',
  v_input_layernorm: 'v_input_norm',
  post_attention_layernorm: 'mlp_norm',
  self_attn: 'attn',
  'q_proj.linear': 'wq_du',
  'q_proj.norm': 'q_l2_clip',
  'k_proj.linear': 'wk_dv',
  'k_proj.sconv': 'k_sconv',
  'v_proj.linear': 'wv_dv',
  'v_proj.sconv': 'v_sconv',
  'o_proj.linear': 'wo_ud',
  'o_proj.gate_proj': 'gate_attn',
  sink_proj: 'attn_sink_proj',
  'relative_position_bias.linear': 'wr_du',
  'relative_position_bias.norm': 'rel_l2_clip',
  relative_position_bias: 'rel_logits_proj',
  post_attention_convolution: 'attn_sconv',
  post_mlp_convolution: 'mlp_sconv',
  'conv1d.weight': 'weight',
  static_weight: 'static_w',
  'weight_proj.weight': 'weight_proj',
  e_score_correction_bias: 'bias',
  'experts.down_proj': 'experts.w2_weight',
  q_message_gate: 'controllers.attn',
  k_message_gate: 'controllers.k',
  v_message_gate: 'controllers.v',
  mlp_message_gate: 'controllers.mlp',
  'down_proj.weight': 'down_weight',
  'forget_gate_proj.weight': 'forget_weight',
  'message_gate_proj.weight': 'gain_weight',
};

/** transformers 5 saves three keys under other names. */
function publishedConfig({ file, values }: ConfigReader): ConfigReader {
  const text = textConfig(values);
  return new ConfigReader(file, {
    model_max_length: text['max_position_embeddings'] ?? null,
    sconv_kernel_size: text['conv_kernel_size'] ?? null,
    intermediate_size: text['moe_intermediate_size'] ?? null,
    ...text,
  });
}

export const inkling2 = defineFamily({
  architecture: 'inkling2_loop',
  classes: ['Inkling2LoopForConditionalGeneration'],
  lora: { embedding: 'normalized', rearranged: ['experts.gate_up_proj', 'message_input.query'] },
  savedAs: { spellings, normalizers: [inklingLayout] },
  config: publishedConfig,
  hparams,
  vocabulary,
  encoders: describeInklingEncoder,
  embed(l, h) {
    embeddingRows(l, h, HIDDEN);
    l.ops.leave(l.norm('model.embed_norm', 'token_embd_norm', { into: HIDDEN }));
  },
  layer(l, h, layer, pass) {
    const step = beginVisit(l, h, { layer, pass });
    if (pass > 0) stack(l, 'results', step.results);
    const attended = attention(step);
    if (layer % h.blockLayers === 0) beginBlock(step);
    l.residual(attended);
    l.residual(feedForward(step));
  },
  head(l, h) {
    const states = blockStates(h, Math.ceil(h.layers / h.blockLayers), h.loop.passes - 1);
    for (const state of states) l.ops.read(state, h.hidden);
    const input = (): Register => {
      const queries = query(l, 'model.attn_res.output_query', 'output_res_query');
      l.ops.depthAttention(NORMED, stack(l, 'states', [...states, HIDDEN]), queries);
      return l.norm('model.norm', 'output_norm', { from: NORMED });
    };
    logits(l, h, { input, softcap: h.softcap });
  },
});
