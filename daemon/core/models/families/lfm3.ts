/** LFM3: LFM2 with sliding windows, a gate for each head of attention, and a norm after each branch. */

import type { Register } from '../forward.ts';
import { bools } from '../key-values.ts';
import { attention, outputGates } from '../kit/attention.ts';
import { headDim, llamaDecoder } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { logits } from '../kit/ends.ts';
import { mlp } from '../kit/feed-forward.ts';
import { fixed, type Hparam, refuse, type ValuesOf } from '../kit/hparams.ts';
import {
  attendingLayers,
  FULL,
  hybridShape,
  localRope,
  readKinds,
  SLIDING,
  slidingOf,
  slidingWindow,
  withFlatRope,
} from '../kit/layer-kinds.ts';
import { matrices } from '../kit/matrices.ts';
import { holderOf, type Rope, readBase, ropeType } from '../kit/rope-config.ts';
import { rope } from '../kit/rope-hparams.ts';
import { CONVOLUTION, lfmHparams, lfmMlp, lfmVocabulary, shortConvolution } from './lfm2.ts';

const defaults = {
  sliding_window: 256,
  rope_parameters: { [FULL]: { partial_rotary_factor: 0.5 }, [SLIDING]: {} },
};

const kinds: Hparam<string[], { readonly layers: number }> = {
  read: (config, { layers }) => {
    const usual = Array.from({ length: layers }, (_, n) => {
      if (n === 0 || n % 2 === 1) return CONVOLUTION;
      return n % 4 === 2 ? FULL : SLIDING;
    });
    const known = { [CONVOLUTION]: CONVOLUTION, [FULL]: FULL, [SLIDING]: SLIDING };
    const list = readKinds(config, known, { layers, default: usual });
    if (list.includes(SLIDING)) return list;
    return refuse(config, 'layer_types', 'llama.cpp needs a layer with a sliding window');
  },
  write: (list) => [
    bools(
      'attention.sliding_window_pattern',
      list.map((kind) => kind === SLIDING),
    ),
  ],
  readBack: (facts) => {
    const attends = attendingLayers(facts);
    const kindOf = (slides: boolean, n: number): string => {
      if (!attends[n]) return CONVOLUTION;
      return slides ? SLIDING : FULL;
    };
    return { layer_types: slidingOf(facts).map(kindOf) };
  },
};

/** Divides the frequency of a pair that is not rotated. */
const UNROTATED = 1e30;

/** The released config.json says `default`, but the model was trained with `proportional`. */
const proportionalRope: Hparam<Rope, { readonly headDim: number }> = {
  ...rope(),
  read: (config, h, checkpoint) => {
    if (checkpoint.isGguf) return rope().read(config, h, checkpoint);
    const stated = (key: string): number =>
      holderOf(config, key).number(key, { min: 0, default: 1 });
    if (!['default', 'proportional'].includes(ropeType(config)) || stated('factor') !== 1) {
      refuse(config, 'rope_type', 'this family supports proportional RoPE without scaling');
    }
    const pairs = h.headDim / 2;
    const rotated = Math.floor(stated('partial_rotary_factor') * pairs);
    const factors = Float32Array.from({ length: pairs }, (_, pair) =>
      pair < rotated ? 1 : UNROTATED,
    );
    return { base: readBase(config, 1e6), factors };
  },
};

const hasPostNorms: Hparam<boolean> = {
  read: (config) => config.boolean('use_sandwich_norm', { default: true }),
  readBack: (facts) => ({ use_sandwich_norm: facts.has('blk.0.post_ffw_norm.weight') }),
};

const hparams = {
  ...lfmHparams,
  ...{ kinds, hasPostNorms, localRope, rope: proportionalRope, window: slidingWindow.window },
  attends: {
    read: (_: unknown, h: { readonly kinds: readonly string[] }) =>
      h.kinds.map((kind) => kind !== CONVOLUTION),
  },
  headDim: headDim({ default: 128 }),
  rotatedKey: llamaDecoder.rotatedKey,
  wholeHeads: fixed('rope_local_share', 1, 'llama.cpp rotates whole heads in layers with a window'),
  gated: fixed('use_attention_gate', true, 'llama.cpp gates the output of every head'),
  bias: fixed('attention_bias', false, 'llama.cpp has no biases in these layers'),
};

export const lfm3 = defineFamily<ValuesOf<typeof hparams>>({
  architecture: 'lfm3',
  classes: ['Lfm3ForCausalLM'],
  savedAs: { spellings: { g_proj: 'gate_proj' } },
  config: ({ file, values }) => withFlatRope(file, { ...defaults, ...values }),
  lora: { applied: [...matrices.dense, ...matrices.shortConvolution, 'attn_gate'] },
  hparams,
  layer(l, h, n) {
    const add = (from: Register, source: string, name: string): void =>
      l.residual(h.hasPostNorms ? l.norm(source, name, { from }) : from);
    const x = l.norm('operator_norm', 'attn_norm');
    const attend = (): Register => {
      const local = h.kinds[n] === SLIDING && { window: h.window, rope: h.localRope };
      const gates = outputGates(l, x, 'gate_proj', h.heads);
      return attention(l, x, h, { qkNorm: true, bias: false, gates, ...local });
    };
    add(
      h.attends[n] ? attend() : shortConvolution(l, x, h.taps),
      'post_operator_norm',
      'post_attention_norm',
    );
    add(
      mlp(l, l.norm('ffn_norm', 'ffn_norm'), h.feedForward, lfmMlp),
      'post_ffn_norm',
      'post_ffw_norm',
    );
  },
  head: (l, h) => logits(l, h, { input: () => l.norm('model.embedding_norm', 'output_norm') }),
  shape: hybridShape,
  vocabulary: lfmVocabulary,
});
