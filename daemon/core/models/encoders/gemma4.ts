/**
 * Describes Gemma 4's vision and audio encoders as a checkpoint's second GGUF (mmproj).
 *
 *   Checkpoint + processor files ──▶ describeGemma4Encoders ──▶ tensors and `clip.*`  (read next: plan/mmproj.ts)
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Described, ModelTensor } from '../family.ts';
import { bool, f32, f32s, str, u32 } from '../key-values.ts';
import { elementsOf } from '../metadata/size-label.ts';
import { withForm, withRuns } from '../stored-form.ts';
import { expectTensors, matchTensors, type SourceShape } from '../tensor-table.ts';
import {
  byColour,
  COLOURS,
  clipShape,
  demand,
  kept,
  LAYERS_MAX,
  matrix,
  ofEncoders,
  PATCH_MAX,
  type Row,
  size,
  WIDTH_MAX,
} from './encoder-table.ts';

interface Encoder {
  readonly kind: 'vision' | 'audio';
  readonly projector: string;
  readonly width: number;
  readonly feedForward: number;
  readonly layers: number;
  readonly heads: number;
  readonly epsilon: number;
  /** Pixels along the side of a patch, or bands of a spectrum. */
  readonly input: number;
  readonly table: readonly Row[];
}

const POOLED = 3;

/** @throws FaultError if a tensor is missing, left over or has a different shape from what config.json says */
export function describeGemma4Encoders(
  checkpoint: Checkpoint,
  { isUnified, textWidth }: { readonly isUnified: boolean; readonly textWidth: number },
  processor: ConfigReader,
): Described {
  const root = new ConfigReader('config.json', checkpoint.config);
  const [tensors, unusable] = [ofEncoders(checkpoint.tensors), ofEncoders(checkpoint.unusable)];
  const names = [...tensors.keys(), ...unusable.keys()];
  const readers = isUnified ? [unifiedVision, unifiedAudio] : [vision, audio];
  // People strip one encoder from a checkpoint and leave its config.
  const encoders = ['vision', 'audio'].flatMap((kind, index) =>
    names.some((name) => name.includes(kind))
      ? (readers[index]?.(root.object(`${kind}_config`), textWidth) ?? [])
      : [],
  );
  const expected = encoders.flatMap(({ table, layers }) => expectTensors(table, undefined, layers));
  return {
    shape: clipShape,
    ...matchTensors(expected, { tensors, unusable }, []),
    parameters: [
      ...encoders.flatMap((encoder) => sizeKeys(encoder, textWidth, processor)),
      ...encoders.flatMap(projectorKeys),
    ],
    vocabulary: [],
  };
}

// ── Metadata, in the order of llama.cpp's own converter ─────────────────────────────────────────

function sizeKeys(encoder: Encoder, textWidth: number, processor: ConfigReader): KeyValue[] {
  const key = (name: string): string => `clip.${encoder.kind}.${name}`;
  const ofVision = (keys: () => KeyValue[]): KeyValue[] =>
    encoder.kind === 'vision' ? keys() : [];
  const colours = (name: string, otherwise: number): KeyValue =>
    f32s(
      key(name),
      processor.has(name)
        ? processor.numbers(name, { length: COLOURS, min: 0, max: 255 })
        : [otherwise, otherwise, otherwise],
    );
  return [
    bool(`clip.has_${encoder.kind}_encoder`, true),
    u32(key('projection_dim'), textWidth),
    // The loader demands an image size, and never uses it.
    ...ofVision(() => [u32(key('image_size'), 224), u32(key('patch_size'), encoder.input)]),
    u32(key('embedding_length'), encoder.width),
    u32(key('feed_forward_length'), encoder.feedForward),
    u32(key('block_count'), encoder.layers),
    u32(key('attention.head_count'), encoder.heads),
    ...ofVision(() => [colours('image_mean', 0), colours('image_std', 1)]),
  ];
}

function projectorKeys({ kind, projector, epsilon, input }: Encoder): KeyValue[] {
  const type = str(`clip.${kind}.projector_type`, projector);
  const norm = f32(`clip.${kind}.attention.layer_norm_epsilon`, epsilon);
  // Without `use_gelu` older loaders take another activation.
  return kind === 'vision'
    ? [type, norm, bool('clip.use_gelu', true)]
    : [type, u32('clip.audio.num_mel_bins', input), norm];
}

// ── Values of config.json; the defaults are those of transformers ───────────────────────────────

function epsilonOf(config: ConfigReader): number {
  return config.number('rms_norm_eps', { min: 1e-12, max: 0.1, default: 1e-6 });
}

// ── Tensors ─────────────────────────────────────────────────────────────────────────────────────

/** Read as these rows, and written with the shape that it has. */
function readAs(tensor: ModelTensor, shape: readonly number[]): ModelTensor {
  return { ...tensor, shape, writtenShape: tensor.shape };
}

/** One row and one task, instead of thousands with a few numbers each. */
const whole: Row['convert'] = (tensor) => readAs(tensor, [elementsOf(tensor.shape)]);

/** The rows of one layer, with the prefixes of its encoder. */
function layerRows(from: string, to: string, isClipped: boolean) {
  const bounds = isClipped ? ['input_max', 'input_min', 'output_max', 'output_min'] : [];
  const scalar: Row['convert'] = (tensor) => ({ ...tensor, shape: [1] });
  return {
    norm: (source: string, name: string, width: number): Row =>
      kept(`${from}.${source}.weight`, `${to}.${name}.weight`, [width]),
    linear: (source: string, name: string, shape: SourceShape): Row[] => [
      matrix(`${from}.${source}.linear.weight`, `${to}.${name}.weight`, shape),
      ...bounds.map((end) => kept(`${from}.${source}.${end}`, `${to}.${name}.${end}`, [], scalar)),
    ],
  };
}

const visionProjection = (shape: SourceShape): Row =>
  matrix('embed_vision.embedding_projection.weight', 'mm.input_projection.weight', shape);
const audioProjection = (shape: SourceShape): Row =>
  matrix('embed_audio.embedding_projection.weight', 'mm.a.input_projection.weight', shape);

function vision(config: ConfigReader, textWidth: number): Encoder {
  demand(config, { hidden_activation: 'gelu_pytorch_tanh', pooling_kernel_size: POOLED });
  if (config.has('rope_parameters')) demand(config.object('rope_parameters'), { rope_theta: 100 });
  const width = size(config, 'hidden_size', 768);
  const feedForward = size(config, 'intermediate_size', 3072);
  const heads = size(config, 'num_attention_heads', 12);
  const patch = size(config, 'patch_size', 16, PATCH_MAX);
  const places = size(config, 'position_embedding_size', 10_240);
  const isClipped = config.boolean('use_clipped_linears', { default: false });
  const { norm, linear } = layerRows('vision_tower.encoder.layers.{N}', 'v.blk.{N}', isClipped);
  const standard = config.boolean('standardize', { default: false }) ? ['bias', 'scale'] : [];
  const table = [
    matrix(
      'vision_tower.patch_embedder.input_proj.weight',
      'v.patch_embd.weight',
      [width, patch * patch * COLOURS],
      (tensor) => ({ ...byColour(tensor), writtenShape: [patch, patch, COLOURS, width] }),
    ),
    kept('vision_tower.patch_embedder.position_embedding_table', 'v.position_embd.weight', [
      2,
      places,
      width,
    ]),
    ...standard.map((name) => kept(`vision_tower.std_${name}`, `v.std_${name}`, [width])),
    visionProjection([textWidth, width]),
    ...['q', 'k', 'v'].flatMap((x) => linear(`self_attn.${x}_proj`, `attn_${x}`, [width, width])),
    ...linear('self_attn.o_proj', 'attn_out', [width, width]),
    ...['q', 'k'].map((x) => norm(`self_attn.${x}_norm`, `attn_${x}_norm`, width / heads)),
    ...linear('mlp.gate_proj', 'ffn_gate', [feedForward, width]),
    ...linear('mlp.up_proj', 'ffn_up', [feedForward, width]),
    ...linear('mlp.down_proj', 'ffn_down', [width, feedForward]),
    norm('input_layernorm', 'ln1', width),
    norm('post_attention_layernorm', 'attn_post_norm', width),
    norm('pre_feedforward_layernorm', 'ln2', width),
    norm('post_feedforward_layernorm', 'ffn_post_norm', width),
  ];
  const layers = size(config, 'num_hidden_layers', 16, LAYERS_MAX);
  const sizes = { width, feedForward, layers, heads, input: patch };
  return { kind: 'vision', projector: 'gemma4v', ...sizes, epsilon: epsilonOf(config), table };
}

function audio(config: ConfigReader, textWidth: number): Encoder {
  demand(config, {
    hidden_act: 'silu',
    attention_chunk_size: 12,
    attention_context_left: 13,
    attention_context_right: 0,
    attention_logit_cap: 50,
    residual_weight: 0.5,
  });
  const width = size(config, 'hidden_size', 1024);
  const heads = size(config, 'num_attention_heads', 8);
  const bands = size(config, 'input_feat_size', 128, 256);
  const out = size(config, 'output_proj_dims', 1536);
  const two = { min: 1, max: WIDTH_MAX, lengthMin: 2, lengthMax: 2, default: [128, 32] };
  const channels = config.integers('subsampling_conv_channels', two);
  const front = 'audio_tower.subsample_conv_projection';
  const table = [
    ...channels.flatMap((count, n) => [
      kept(
        `${front}.layer${n}.conv.weight`,
        `a.conv1d.${n}.weight`,
        [count, channels[n - 1] ?? 1, 3, 3],
        whole,
      ),
      kept(`${front}.layer${n}.norm.weight`, `a.conv1d.${n}.norm.weight`, [count]),
    ]),
    // Each of the two convolutions halves the bands.
    kept(`${front}.input_proj_linear.weight`, 'a.input_projection.weight', [
      width,
      (bands / 4) * (channels[1] ?? 0),
    ]),
    matrix('audio_tower.output_proj.weight', 'a.pre_encode.out.weight', [out, width]),
    kept('audio_tower.output_proj.bias', 'a.pre_encode.out.bias', [out]),
    audioProjection([textWidth, out]),
    ...audioLayer(config, width, heads),
  ];
  const layers = size(config, 'num_hidden_layers', 12, LAYERS_MAX);
  const sizes = { width, feedForward: 4 * width, layers, heads, input: bands };
  return { kind: 'audio', projector: 'gemma4a', ...sizes, epsilon: epsilonOf(config), table };
}

function audioLayer(config: ConfigReader, width: number, heads: number): Row[] {
  const [from, to] = ['audio_tower.layers.{N}', 'a.blk.{N}'];
  const isClipped = config.boolean('use_clipped_linears', { default: true });
  const { norm, linear } = layerRows(from, to, isClipped);
  const taps = size(config, 'conv_kernel_size', 5);
  return [
    ...['', '_1'].flatMap((end, n) => [
      norm(`feed_forward${n + 1}.pre_layer_norm`, `ffn_norm${end}`, width),
      norm(`feed_forward${n + 1}.post_layer_norm`, `ffn_post_norm${end}`, width),
      ...linear(`feed_forward${n + 1}.ffw_layer_1`, `ffn_up${end}`, [4 * width, width]),
      ...linear(`feed_forward${n + 1}.ffw_layer_2`, `ffn_down${end}`, [width, 4 * width]),
    ]),
    norm('norm_pre_attn', 'attn_pre_norm', width),
    norm('norm_post_attn', 'attn_post_norm', width),
    norm('norm_out', 'ln2', width),
    ...['q', 'k', 'v'].flatMap((x) => linear(`self_attn.${x}_proj`, `attn_${x}`, [width, width])),
    ...linear('self_attn.post', 'attn_out', [width, width]),
    matrix(`${from}.self_attn.relative_k_proj.weight`, `${to}.attn_k_rel.weight`, [width, width]),
    kept(`${from}.self_attn.per_dim_scale`, `${to}.per_dim_scale.weight`, [width / heads], (t) =>
      withForm(t, { change: 'softplus' }),
    ),
    ...linear('lconv1d.linear_start', 'conv_pw1', [2 * width, width]),
    ...linear('lconv1d.linear_end', 'conv_pw2', [width, width]),
    kept(
      `${from}.lconv1d.depthwise_conv1d.weight`,
      `${to}.conv_dw.weight`,
      [width, 1, taps],
      (tensor) => ({ ...tensor, shape: [taps, width] }),
    ),
    // llama.cpp has these two names swapped.
    norm('lconv1d.pre_layer_norm', 'conv_norm', width),
    norm('lconv1d.conv_norm', 'norm_conv', width),
  ];
}

// The 12B has no vision or audio layers: it projects patches and samples.

const noLayers = { feedForward: 0, layers: 0, heads: 0 };

function unifiedVision(config: ConfigReader, textWidth: number): Encoder {
  demand(config, { pooling_kernel_size: POOLED });
  const width = size(config, 'mm_embed_dim');
  const patch = size(config, 'patch_size', 16, PATCH_MAX);
  demand(config, { model_patch_size: POOLED * patch });
  const pixels = (POOLED * patch) ** 2 * COLOURS;
  const norm = (source: string, n: number, count: number, convert?: Row['convert']): Row[] =>
    ['weight', 'bias'].map((end) =>
      kept(`vision_embedder.${source}.${end}`, `v.patch_norm.${n}.${end}`, [count], convert),
    );
  const places = size(config, 'mm_posemb_size');
  const table = [
    matrix('vision_embedder.patch_dense.weight', 'v.patch_embd.weight', [width, pixels], byColour),
    kept('vision_embedder.patch_dense.bias', 'v.patch_embd.bias', [width]),
    ...norm('patch_ln1', 1, pixels, byColour),
    ...norm('patch_ln2', 2, width),
    ...norm('pos_norm', 3, width),
    kept('vision_embedder.pos_embedding', 'v.position_embd.weight', [places, 2, width], byAxis),
    visionProjection([textWidth, width]),
  ];
  const sizes = { ...noLayers, width, input: patch };
  return { kind: 'vision', projector: 'gemma4uv', ...sizes, epsilon: epsilonOf(config), table };
}

// Each row is a piece of the source, and a lease names at most this many (peer.proto).
const PIECES_MAX = 256;

/** The checkpoint interleaves the x and y rows of each position; llama.cpp has a table per axis. */
function byAxis(tensor: ModelTensor): ModelTensor {
  const [width = 0, , places = 1] = tensor.shape;
  const order = Array.from({ length: 2 * places }, (_, row) =>
    row < places ? 2 * row : 2 * (row - places) + 1,
  );
  let rows = PIECES_MAX;
  while (order.length % rows !== 0) rows--;
  const moved = { ...(withRuns(tensor, order) ?? tensor), shape: [width, places, 2] };
  return readAs(moved, [width, rows, order.length / rows]);
}

function unifiedAudio(config: ConfigReader, textWidth: number): Encoder {
  const width = size(config, 'audio_embed_dim', 640);
  const table = [audioProjection([textWidth, width])];
  const sizes = { ...noLayers, width, input: 128 };
  return { kind: 'audio', projector: 'gemma4ua', ...sizes, epsilon: epsilonOf(config), table };
}
