/** DeepSeek V3 and R1, and Kimi K2 and K2.5, which have their architecture; the text part. */

import { detail, type Notice } from '../../../../proto/events/notices.ts';
import type { ConfigReader } from '../../checkpoint/config.ts';
import { MTP_TENSOR } from '../../checkpoint/mtp.ts';
import { kimiExperts, lastLayerAsMtp } from '../../checkpoint/normalize/large-mixtures.ts';
import type { Register } from '../forward.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bool } from '../key-values.ts';
import { decoder, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily, tokenizerKeys } from '../kit/define-family.ts';
import { derived, type Hparam, refuse, textConfig, type ValuesOf } from '../kit/hparams.ts';
import { latentAttention } from '../kit/latent-attention.ts';
import { betaNotices, headMatrices, latentHparams, scoreScale } from '../kit/latent-hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { gatingFunctions, scoredExperts, scoredMoe } from '../kit/scored-experts.ts';

export const latentDecoder = {
  activation: decoder.activation,
  ...sizes,
  ...latentHparams,
  vocabularyKey: derived('vocab_size', (h: { readonly vocabulary: number }) => h.vocabulary),
};

/** llama.cpp takes every `deepseek2` of this many layers for DeepSeek V2 Lite. */
export const notLite: Hparam<void, { readonly layers: number; readonly mtpLayers?: number }> = {
  read: (config, { layers, mtpLayers = 0 }) => {
    if (layers > 27 || layers + mtpLayers < 26) return;
    refuse(
      config,
      'num_hidden_layers',
      'with 26 or 27 layers llama.cpp expects a single query matrix',
    );
  },
};

const hparams = {
  ...latentDecoder,
  ...scoredExperts({ scale: 2.5, dense: 3, groups: [8, 4] }),
  notLite,
};
type Latent = Omit<ValuesOf<typeof hparams>, 'notLite'>;

/** @param indexer declares the layer's indexer, given the layer's input and the latent queries */
export function latentLayer(
  l: LayerBuilder,
  h: Latent,
  n: number,
  indexer?: (x: Register, queries: Register) => void,
): void {
  const x = l.norm('input_layernorm', 'attn_norm');
  const options = { ...headMatrices(l, h), scale: scoreScale(h) };
  l.residual(latentAttention(l, x, h, { ...options, indexer: (queries) => indexer?.(x, queries) }));
  l.residual(scoredMoe(l, l.norm('post_attention_layernorm', 'ffn_norm'), h, n));
}

export function latentNotices(config: ConfigReader): Notice[] {
  const { rms_norm_eps: epsilon = 1e-6 } = config.values;
  const inner = `llama.cpp uses rms_norm_eps (${Number(epsilon)}) in the two norms inside attention, where transformers uses 1e-6; the difference is negligible`;
  return [...betaNotices(config), ...(epsilon === 1e-6 ? [] : [detail(inner)])];
}

/** Older files, and those of DeepSeek V2 and other models, have another attention or router. */
export function isLatentGguf(facts: GgufMetadata): boolean {
  // llama.cpp knows the router of GLM-4.7-Flash by the model's size, so its files may lack the key.
  const isFlash = [47, 48].includes(facts.number('block_count', 0)) && facts.vocabulary === 154_880;
  const gating = facts.number('expert_gating_func', isFlash ? gatingFunctions.sigmoid : 0);
  const tensors = ['attn_k_b', 'attn_q_a'];
  return (
    gating === gatingFunctions.sigmoid && tensors.every((name) => facts.has(`blk.0.${name}.weight`))
  );
}

const vocabulary: typeof tokenizerKeys = (checkpoint, rows, options) => {
  const { config, tokenizerConfig } = checkpoint;
  if (String(textConfig(config)['model_type']).startsWith('kimi')) {
    // Kimi's tokenizer_config.json names the end of a document, config.json the end of a turn.
    const stated = Number.isInteger(textConfig(config)['eos_token_id']) && { eos_token: null };
    const own = { ...tokenizerConfig, ...stated, unk_token: null };
    return tokenizerKeys({ ...checkpoint, tokenizerConfig: own }, rows, options);
  }
  // DeepSeek's tokenizer class adds the BOS that tokenizer_config.json asks for, though the post-processor has none.
  return tokenizerKeys(checkpoint, rows, options).map((entry) =>
    entry.key === 'tokenizer.ggml.add_bos_token' && tokenizerConfig['add_bos_token'] === true
      ? bool(entry.key, true)
      : entry,
  );
};

export const deepseek3 = defineFamily({
  architecture: 'deepseek2',
  classes: ['DeepseekV3ForCausalLM', 'KimiK25ForConditionalGeneration'],
  lora: {
    applied: ['token_embd', 'attn_output', ...matrices.scoredMoe],
    rearranged: ['embed_q.weight', 'unembed_out.weight'],
    isGroupedByUnsloth: true,
  },
  savedAs: { normalizers: [kimiExperts, lastLayerAsMtp] },
  claims: (facts) => isLatentGguf(facts) && facts.number('nextn_predict_layers', 0) === 0,
  ropeSettings: ['rope_interleave'],
  notices: latentNotices,
  hparams,
  layer: (l, h, n) => latentLayer(l, h, n),
  leaveOut: () => [
    { pattern: MTP_TENSOR, reason: "llama.cpp's converter drops this MTP layer too" },
  ],
  vocabulary,
});
