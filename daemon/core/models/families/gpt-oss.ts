/**
 * gpt-oss: 20b, 120b, and their fine-tunes.
 *
 * Heads have sinks, even layers a window, and every matmul a bias. The experts are published in MXFP4;
 * transformers saves them after training as transposed matrices. In both forms the rows of gate and up
 * alternate.
 */

import { type Checkpoint, sourceDtypes } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { ModelTensor } from '../family.ts';
import { u32 } from '../key-values.ts';
import { TRANSPOSED_BYTES_MAX, withForm } from '../stored-form.ts';
import { expectTensors, foreignMtp, inGguf, type Matched, matchTensors } from '../tensor-table.ts';
import {
  type DecoderConfig,
  decoderParameters,
  readDecoderConfig,
  refuse,
} from './decoder-config.ts';
import { customDecoder } from './decoder-family.ts';
import { plainForward } from './decoder-forward.ts';
import { decoderConfigOf } from './decoder-hparams.ts';
import {
  attentionRows,
  bias,
  endRows,
  layer,
  matrix,
  needless,
  norm,
  type Row,
} from './decoder-tensors.ts';

const CLASS = 'GptOssForCausalLM';
// As long as the longest context.
const WINDOW_MAX = 2 ** 24;

interface GptOssConfig extends DecoderConfig {
  readonly window: number;
}

export const gptOss = customDecoder<GptOssConfig>({
  architecture: 'gpt-oss',
  classes: [CLASS],
  read,
  match,
  parameters: (c) =>
    decoderParameters('gpt-oss', c).toSpliced(
      -1,
      0,
      u32('gpt-oss.attention.sliding_window', c.window),
    ),
  forward: (c, tensors) =>
    plainForward(c, tensors, {
      activation: 'clamped',
      windowOf: (n) => (slides(n) ? c.window : 0),
    }),
  configOf: (facts) => ({
    ...decoderConfigOf(facts, CLASS),
    intermediate_size: facts.number('expert_feed_forward_length'),
    sliding_window: facts.number('attention.sliding_window'),
  }),
});

const slides = (n: number): boolean => n % 2 === 0;

function read({ config }: Checkpoint): GptOssConfig {
  const values = {
    rms_norm_eps: 1e-5,
    rope_theta: 150_000,
    ...config,
    norm_topk_prob: true,
    moe_intermediate_size: config['intermediate_size'] ?? null,
    // llama.cpp always needs an output matrix.
    tie_word_embeddings: false,
  };
  const common = readDecoderConfig(values, { headDim: 64, hasExperts: true });
  const file = new ConfigReader('config.json', config);
  for (const [key, fixed] of Object.entries({ swiglu_limit: 7, swiglu_alpha: 1.702 })) {
    if (file.number(key, { default: fixed }) !== fixed)
      refuse(file, key, `llama.cpp assumes ${fixed}`);
  }
  const kinds = file.strings('layer_types', { lengthMax: common.layers, default: [] });
  if (kinds.some((kind, n) => kind !== (slides(n) ? 'sliding_attention' : 'full_attention'))) {
    refuse(file, 'layer_types', 'llama.cpp uses a sliding window in exactly the even layers');
  }
  const window = file.integer('sliding_window', { min: 1, max: WINDOW_MAX, default: 128 });
  return { ...common, window };
}

function match(c: GptOssConfig, checkpoint: Checkpoint): Matched {
  const experts = c.moe?.experts ?? 0;
  const rows: Row[] = [
    norm('input_layernorm', 'attn_norm'),
    ...attentionRows({}),
    bias('self_attn.o_proj', 'attn_output', () => [c.hidden], false),
    { source: 'self_attn.sinks', name: 'attn_sinks.weight', shape: () => [c.heads], keepF32: true },
    norm('post_attention_layernorm', 'post_attention_norm'),
    { ...matrix('mlp.router', 'ffn_gate_inp', () => [experts, c.hidden]), keepF32: true },
    bias('mlp.router', 'ffn_gate_inp', () => [experts], false),
    ...(checkpoint.isGguf
      ? ['gate', 'up'].flatMap((part) =>
          expertRows(checkpoint, part, [experts, c.feedForward, c.hidden]),
        )
      : expertRows(checkpoint, 'gate_up', [experts, 2 * c.feedForward, c.hidden])),
    ...expertRows(checkpoint, 'down', [experts, c.hidden, c.feedForward]),
  ];
  const table = [...endRows, ...rows.map(layer)];
  const expected = expectTensors(checkpoint.isGguf ? inGguf(table) : table, c, c.layers);
  const { tensors, leftOut } = matchTensors(expected, checkpoint, [...needless, foreignMtp]);
  return { tensors: checkpoint.isGguf ? tensors : tensors.flatMap(gateAndUp), leftOut };
}

/** One projection of all experts, in the form that the checkpoint has, and their biases. */
function expertRows(
  { isGguf, unusable }: Checkpoint,
  part: string,
  [experts, rows, columns]: readonly [number, number, number],
): Row[] {
  const source = `mlp.experts.${part}_proj`;
  const name = `ffn_${part}_exps`;
  const weight = matrix(source, name, () => [experts, rows, columns]);
  const biases = {
    source: `${source}_bias`,
    name: `${name}.bias`,
    shape: () => [experts, rows],
    keepF32: true,
  };
  if (isGguf) return [weight, biases];
  const shape = [columns, rows, experts];
  if ([...unusable.keys()].some((each) => each.endsWith(`${source}_blocks`))) {
    const convert = (tensor: ModelTensor): ModelTensor => ({ ...tensor, shape });
    return [
      {
        ...weight,
        source: `${source}_blocks`,
        shape: () => [experts, rows, columns / 32, 16],
        convert,
      },
      biases,
    ];
  }
  if (rows * columns * sourceDtypes.F32 > TRANSPOSED_BYTES_MAX) {
    const most = TRANSPOSED_BYTES_MAX / sourceDtypes.F32;
    refuse(
      { file: 'config.json' },
      'intermediate_size',
      `quantd transposes experts of up to ${most} numbers`,
    );
  }
  const convert = (tensor: ModelTensor): ModelTensor =>
    withForm({ ...tensor, shape }, { isTransposed: true });
  return [{ ...weight, source, shape: () => [experts, columns, rows], convert }, biases];
}

/** Splits a fused tensor into gate and up. */
function gateAndUp(tensor: ModelTensor): ModelTensor[] {
  if (!tensor.name.includes('gate_up')) return [tensor];
  const isBias = tensor.name.endsWith('.bias');
  const shape = tensor.shape.map((size, axis) => (axis === (isBias ? 0 : 1) ? size / 2 : size));
  return ['gate', 'up'].map((part) =>
    withForm(
      { ...tensor, name: tensor.name.replace('gate_up', part), shape },
      { alternating: isBias ? 'columns' : 'rows', isOdd: part === 'up' },
    ),
  );
}
