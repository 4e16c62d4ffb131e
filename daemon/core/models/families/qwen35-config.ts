/**
 * Reads and writes the Qwen3.5 values that decoder-config.ts does not cover.
 *
 *   Checkpoint ──▶ readQwen35 ──▶ Qwen35Config ──▶ qwen35Parameters ──▶ keys ──▶ qwen35ConfigOf
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { countMtp } from '../../checkpoint/mtp.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { GgufFacts } from '../gguf-facts.ts';
import { bools, i32s, u32 } from '../key-values.ts';
import {
  type DecoderConfig,
  decoderParameters,
  LAYERS_MAX,
  readDecoderConfig,
  refuse,
  textConfig,
  WIDTH_MAX,
} from './decoder-config.ts';
import { decoderConfigOf } from './decoder-hparams.ts';
import type { LinearHeads } from './linear-attention.ts';
import { holderOf } from './rope-config.ts';

// Published models have up to 16 key heads and 64 value heads. Each head of q, k and v may be one of the 256
// pieces of a lease.
const KEY_HEADS_MAX = 48;
const VALUE_HEADS_MAX = 128;
// The limits of the kernels; published models use 128 and 4.
const LINEAR_WIDTH_MAX = 256;
const TAPS_MAX = 8;

/** Every fourth layer has full attention. */
const USUAL_INTERVAL = 4;
const LINEAR = 'linear_attention';
const FULL = 'full_attention';

export interface Qwen35Config extends DecoderConfig {
  /** `layers` without the MTP layer, which drafts a further token and has no part in a forward pass. */
  readonly textLayers: number;
  /** For each of `layers`. */
  readonly isLinear: readonly boolean[];
  readonly linear: LinearHeads;
  readonly taps: number;
  /** The M-RoPE sections for time, height and width; for text all three are the same position. */
  readonly sections: readonly number[];
  /** The width of the shared expert, where there are experts. */
  readonly shared: number | undefined;
  /** Why the checkpoint's MTP layer is left out, if it is. */
  readonly mtpProblem?: string;
}

/** @throws FaultError as readDecoderConfig does */
export function readQwen35(checkpoint: Checkpoint, hasExperts: boolean): Qwen35Config {
  const { config } = checkpoint;
  const ofExperts = hasExperts && { norm_topk_prob: true, intermediate_size: 1 };
  const common = readDecoderConfig(
    { ...ofExperts, ...config },
    { headDim: 256, rotatedShare: 0.25, hasExperts },
  );
  const file = new ConfigReader('config.json', textConfig(config));
  if (!file.boolean('attn_output_gate', { default: true })) {
    refuse(file, 'attn_output_gate', 'llama.cpp gates the output of every head');
  }
  // transformers saves no MTP layer, but keeps mtp_num_hidden_layers.
  const hasMtp = countMtp(checkpoint) > 0;
  const isLinear = [...readKinds(file, common.layers), ...(hasMtp ? [false] : [])];
  const sections = { min: 0, max: WIDTH_MAX, lengthMin: 3, lengthMax: 4, default: [11, 11, 10] };
  return {
    ...common,
    layers: isLinear.length,
    textLayers: common.layers,
    isLinear,
    linear: readLinear(file),
    taps: file.integer('linear_conv_kernel_dim', { min: 2, max: TAPS_MAX, default: 4 }),
    sections: holderOf(file, 'mrope_section').integers('mrope_section', sections),
    shared: hasExperts
      ? file.integer('shared_expert_intermediate_size', { min: 1, max: WIDTH_MAX })
      : undefined,
  };
}

function readKinds(file: ConfigReader, layers: number): boolean[] {
  if (!file.has('layer_types')) {
    const range = { min: 1, max: WIDTH_MAX, default: USUAL_INTERVAL };
    const interval = file.integer('full_attention_interval', range);
    return Array.from({ length: layers }, (_, n) => (n + 1) % interval !== 0);
  }
  const kinds = file.strings('layer_types', { lengthMin: layers, lengthMax: layers });
  if (kinds.some((kind) => kind !== LINEAR && kind !== FULL)) {
    refuse(file, 'layer_types', `supported: ${LINEAR} and ${FULL}`);
  }
  return kinds.map((kind) => kind === LINEAR);
}

function readLinear(file: ConfigReader): LinearHeads {
  const keyHeads = file.integer('linear_num_key_heads', {
    min: 1,
    max: KEY_HEADS_MAX,
    default: 16,
  });
  const heads = file.integer('linear_num_value_heads', {
    min: 1,
    max: VALUE_HEADS_MAX,
    default: 32,
  });
  if (heads % keyHeads !== 0) {
    file.wrong('linear_num_value_heads', `${heads} is not divisible by ${keyHeads} key heads`);
  }
  const widths = { min: 1, max: LINEAR_WIDTH_MAX, default: 128 };
  const width = file.integer('linear_key_head_dim', widths);
  if (file.integer('linear_value_head_dim', widths) !== width) {
    refuse(file, 'linear_value_head_dim', 'it must equal linear_key_head_dim');
  }
  return { heads, keyHeads, width };
}

/** In the order of llama.cpp's own converter. */
export function qwen35Parameters(architecture: string, c: Qwen35Config): KeyValue[] {
  const key = (name: string): string => `${architecture}.${name}`;
  const common = decoderParameters(architecture, c).filter(
    (each) => c.moe === undefined || each.key !== key('feed_forward_length'),
  );
  const rope = common.findIndex((each) => each.key.startsWith(key('rope.')));
  const { heads, keyHeads, width } = c.linear;
  return [
    ...common.toSpliced(
      rope,
      0,
      i32s(key('rope.dimension_sections'), [...c.sections, 0].slice(0, 4)),
    ),
    ...(c.shared === undefined ? [] : [u32(key('expert_shared_feed_forward_length'), c.shared)]),
    ...(c.layers === c.textLayers ? [] : [u32(key('nextn_predict_layers'), 1)]),
    u32(key('ssm.conv_kernel'), c.taps),
    u32(key('ssm.state_size'), width),
    u32(key('ssm.group_count'), keyHeads),
    u32(key('ssm.time_step_rank'), heads),
    u32(key('ssm.inner_size'), heads * width),
    bools(key('attention.recurrent_layers'), c.isLinear),
    // Written regardless of the layers, as that converter does: llama.cpp uses the list.
    u32(key('full_attention_interval'), USUAL_INTERVAL),
    u32(key('rope.dimension_count'), c.rope.width ?? c.headDim),
  ];
}

export function qwen35ConfigOf(facts: GgufFacts, architecture: string): JsonObject {
  const layers = facts.number('block_count') - facts.number('nextn_predict_layers', 0);
  const headDim = facts.number('attention.key_length');
  const heads = facts.number('ssm.time_step_rank');
  // Older files have no list of the kinds.
  const kindOf = (n: number): string => (facts.has(`blk.${n}.ssm_a`) ? LINEAR : FULL);
  return {
    ...decoderConfigOf(facts, architecture),
    num_hidden_layers: layers,
    layer_types: Array.from({ length: Math.min(layers, LAYERS_MAX) }, (_, n) => kindOf(n)),
    partial_rotary_factor: facts.number('rope.dimension_count', headDim) / headDim,
    linear_conv_kernel_dim: facts.number('ssm.conv_kernel'),
    linear_num_key_heads: facts.number('ssm.group_count'),
    linear_num_value_heads: heads,
    linear_key_head_dim: facts.number('ssm.state_size'),
    linear_value_head_dim: facts.number('ssm.inner_size') / heads,
    shared_expert_intermediate_size: facts.number('expert_shared_feed_forward_length', 0),
  };
}
