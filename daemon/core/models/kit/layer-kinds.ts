/**
 * The rows (hparams.ts) of models whose layers differ: some have a sliding window, or no attention at all.
 *
 * config.json names the kind of each layer. A GGUF has lists with an entry for each.
 */

import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bools, f32, i32s } from '../key-values.ts';
import { sizes } from './decoder-hparams.ts';
import { allButEvery, CONTEXT_MAX, type Hparam, integer, LAYERS_MAX, refuse } from './hparams.ts';
import { type Rope, readBase } from './rope-config.ts';

export const FULL = 'full_attention';
export const SLIDING = 'sliding_attention';
const KV_HEADS = 'attention.head_count_kv';
const PATTERN = 'attention.sliding_window_pattern';

interface KindList {
  /** `layer_types` by default. */
  readonly key?: string;
  /** Unset if the list itself gives the number of layers. */
  readonly layers?: number;
  readonly default?: readonly string[];
}

/** @param meanings what each name in the list stands for; other names are refused */
export function readKinds<Kind>(
  config: ConfigReader,
  meanings: Readonly<Record<string, Kind>>,
  { key = 'layer_types', layers, default: usual }: KindList,
): Kind[] {
  const length = { lengthMin: layers ?? 1, lengthMax: layers ?? LAYERS_MAX };
  const known = new Map(Object.entries(meanings));
  const why = `supported: ${[...known.keys()].join(', ')}`;
  const names = config.strings(key, { ...length, default: usual });
  return names.map((name) => known.get(name) ?? refuse(config, key, why));
}

/** The length of a GGUF's lists, which include the MTP layer. */
export const blocksOf = (facts: GgufMetadata): number =>
  Math.max(0, Math.min(Math.floor(facts.number('block_count')), LAYERS_MAX));

export const attendingLayers = (facts: GgufMetadata): boolean[] =>
  facts.numbers(KV_HEADS, blocksOf(facts)).map((count) => count !== 0);

export interface Hybrid {
  readonly heads: number;
  /** For each layer of the GGUF. */
  readonly attends: readonly boolean[];
}

/** A GGUF has 0 for a layer without attention. */
export const kvHeadsByLayer: Hparam<number, Hybrid> = {
  read: sizes.kvHeads.read,
  write: (count, h) => [
    i32s(
      KV_HEADS,
      h.attends.map((attends) => (attends ? count : 0)),
    ),
  ],
  readBack: (facts) => {
    const counts = [...new Set(facts.numbers(KV_HEADS, blocksOf(facts)))].filter(Boolean);
    // Several different counts are refused as a list.
    return { num_key_value_heads: counts.length > 1 ? counts : (counts[0] ?? null) };
  },
};

/** For `shape`: llama.cpp's type rules look only at layer 0. */
export const hybridShape = (h: Hybrid & { readonly kvHeads: number }) => ({
  layers: h.attends.length,
  kvHeads: h.attends[0] ? h.kvHeads : 0,
});

export const slidingOf = (facts: GgufMetadata): readonly boolean[] =>
  facts.flags(PATTERN, blocksOf(facts));

const sliding: Hparam<readonly boolean[], { readonly layers: number }> = {
  read: (config, { layers }) => readKinds(config, { [SLIDING]: true, [FULL]: false }, { layers }),
  write: (list) => [bools(PATTERN, list)],
  readBack: (facts) => ({
    layer_types: slidingOf(facts).map((slides) => (slides ? SLIDING : FULL)),
  }),
};

/** Where llama.cpp also takes a number: the last of every so many layers has full attention. */
export const periodicSliding: typeof sliding = {
  ...sliding,
  readBack: (facts) => {
    const list = facts.isList(PATTERN)
      ? slidingOf(facts)
      : allButEvery(facts.number(PATTERN), blocksOf(facts));
    return { layer_types: list.map((slides) => (slides ? SLIDING : FULL)) };
  },
};

/** Where llama.cpp reads from the file which layers have the window. */
export const slidingWindow = {
  window: integer('sliding_window', 'attention.sliding_window', { max: CONTEXT_MAX }),
  sliding,
};

/**
 * transformers 5 has an object of RoPE settings for each kind of layer. That of the full layers becomes the
 * model's; the sliding layers get `rope_local_base_freq`, as in transformers 4, and `rope_local_share`.
 */
export function withFlatRope(file: string, values: JsonObject): ConfigReader {
  const config = new ConfigReader(file, values);
  const { rope_parameters: kinds } = values;
  if (!isJsonObject(kinds) || !(FULL in kinds)) return config;
  const local = config.object('rope_parameters').object(SLIDING);
  if (local.string('rope_type', { default: 'default' }) !== 'default') {
    refuse(config, 'rope_parameters', 'llama.cpp does not scale RoPE in layers with a window');
  }
  return new ConfigReader(file, {
    ...values,
    rope_parameters: config.object('rope_parameters').object(FULL).values,
    rope_local_base_freq: readBase(local),
    rope_local_share: local.number('partial_rotary_factor', { default: 1 }),
  });
}

/** Of the layers with a window. */
export const localRope: Hparam<Rope> = {
  read: (config) => ({ base: readBase(config, 10_000, 'rope_local_base_freq') }),
  write: ({ base }) => [f32('rope.freq_base_swa', base)],
  readBack: (facts) => ({ rope_local_base_freq: facts.number('rope.freq_base_swa', 10_000) }),
};
