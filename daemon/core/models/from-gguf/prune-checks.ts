/** Decides whether llama.cpp runs the remaining layers of a pruned model as before, and finds layers for which it does. */

import { FaultError } from '../../../../proto/fault.ts';
import { layerOf } from '../categories.ts';
import type { Model } from '../family.ts';
import { GgufMetadata } from '../gguf-facts.ts';
import { ggufModelFaults } from '../gguf-faults.ts';
import { mtpLayerNumbers } from './drop-mtp.ts';
import {
  findDepthRule,
  findLayerPattern,
  hasFeature,
  type LayerPattern,
} from './layer-patterns.ts';

// A suggestion starts at most this far from the request, and differs this much in length. It covers the longest period.
const SUGGESTION_DISTANCE_MAX = 8;
// DeepSeek 4 has an indexer in the layers with this compression ratio.
const INDEXED_RATIO = 4;

type Layers = readonly number[];

export class PruneChecks {
  readonly #shape: Model['shape'];
  readonly #facts: GgufMetadata;
  readonly #pattern: LayerPattern | undefined;
  /** In ascending order, without MTP layers. */
  readonly #layers: Layers;
  /** llama.cpp needs a layer of each of these kinds. */
  readonly #kinds: ReadonlyMap<number, string>;

  /** @param model with all of its layers */
  constructor(model: Model) {
    this.#shape = model.shape;
    this.#facts = new GgufMetadata(model);
    this.#pattern = findLayerPattern(model.shape.architecture, this.#facts);
    const layers = new Set(model.tensors.flatMap(({ name }) => layerOf(name) ?? []));
    for (const layer of mtpLayerNumbers(model)) layers.delete(layer);
    this.#layers = [...layers].sort((a, b) => a - b);
    // Only layers without a window read these factors, and llama.cpp refuses a tensor that is left over.
    const hasFactors = this.#facts.has('rope_freqs.weight');
    this.#kinds = classifyLayers(
      model,
      hasFactors ? this.#list('attention.sliding_window_pattern') : [],
    );
  }

  /** Why no keys can describe the remaining layers, if so. */
  findObstacle(pruned: Layers): string | undefined {
    if (this.#shape.visits !== undefined) return 'all its layers run in blocks of a fixed length';
    if (this.#facts.has('per_layer_model_proj.weight'))
      return 'its embedding has columns for every layer';
    const first = Math.min(...pruned);
    const ofNgrams = this.#list('ple.layers').findLast((layer) => Number(layer) >= first);
    if (ofNgrams !== undefined)
      return `layer ${ofNgrams} reads the n-gram table, and must keep its number`;
    const kept = this.#keep(pruned);
    if (this.#list('attention.indexer.types')[kept[0] ?? 0] === false)
      return 'the first layer would have no indexer';
    const left = new Set(kept.map((layer) => this.#kinds.get(layer)));
    const lost = [...this.#kinds.values()].find((kind) => !left.has(kind));
    return lost && `no ${lost} layer would be left`;
  }

  /** Why a remaining layer would not run as it did, if so. */
  findChange(pruned: Layers): string | undefined {
    const kept = this.#keep(pruned);
    return (
      this.#findDepthChange(kept) ??
      (this.#pattern?.isListed ? undefined : this.#findShift(kept)) ??
      this.#findLostInput(pruned, kept) ??
      this.#findLostAttention(kept)
    );
  }

  noteOlderBuilds(pruned: Layers): string[] {
    if (this.#findShift(this.#keep(pruned)) === undefined) return [];
    return [
      `the pruned file needs a recent llama.cpp, such as v0.9.0: build 9222 ignores its list of layer types. For older builds, prune the last layers or ${this.#pattern?.period} consecutive ones`,
    ];
  }

  explainRefusal(pruned: Layers, why: string): FaultError {
    const what = 'llama.cpp would not run the model correctly without these layers';
    const others = this.#suggest(pruned).map((layers) => `--prune-layers ${layers.join(',')}`);
    const hint =
      others.length > 0
        ? `use ${others.join(' or ')}`
        : 'leave out --prune-layers, and choose a smaller type instead';
    return new FaultError({ ...ggufModelFaults.badLayer, what }, { why, hint });
  }

  /** Consecutive layers that pass all checks: those most like the request, and the last ones. */
  #suggest(pruned: Layers): Layers[] {
    const count = this.#layers.length;
    const lengths = listNearby(new Set(pruned).size).filter(
      (length) => length > 0 && length < count,
    );
    const starts = listNearby(Math.min(...pruned)).filter((start) => start >= 0);
    const inner = lengths.flatMap((length) =>
      starts
        .filter((start) => start + length < count)
        .map((start) => this.#layers.slice(start, start + length)),
    );
    const last = lengths.map((length) => this.#layers.slice(-length));
    const works = (layers: Layers): boolean =>
      !this.findObstacle(layers) && !this.findChange(layers);
    return [inner.find(works), last.find(works)].filter((layers) => layers !== undefined);
  }

  #findDepthChange(kept: Layers): string | undefined {
    const rule = findDepthRule(this.#shape.architecture, this.#facts);
    if (rule === undefined) return undefined;
    const { depths, feature } = rule;
    if (depths.includes(this.#layers.length) === depths.includes(kept.length)) return undefined;
    return `llama.cpp assumes ${feature} if there are exactly ${depths.join(' or ')} layers, and ${kept.length} would be left`;
  }

  #findShift(kept: Layers): string | undefined {
    const pattern = this.#pattern;
    if (pattern === undefined) return undefined;
    const { feature, period, position } = pattern;
    const index = kept.findIndex(
      (layer, renumbered) => hasFeature(pattern, layer) !== hasFeature(pattern, renumbered),
    );
    if (index < 0) return undefined;
    return `layer ${kept[index]} would become layer ${index}, and llama.cpp gives ${feature} to layers ${position}, ${position + period} and so on`;
  }

  /** Some layers get more than the previous layer's output. */
  #findLostInput(pruned: Layers, kept: Layers): string | undefined {
    const deepstack = this.#facts.number('n_deepstack_layers', 0);
    if (pruned.some((layer) => layer < deepstack))
      return `llama.cpp adds image features after each layer below ${deepstack}`;
    if (deepstack > 0 && kept.length <= deepstack)
      return 'no layer would be left to read the last image features';
    const firstSharing = this.#shape.layers - this.#facts.number('attention.shared_kv_layers', 0);
    const source = pruned.find((layer) => layer === firstSharing - 1 || layer === firstSharing - 2);
    if (source !== undefined && kept.some((layer) => layer >= firstSharing))
      return `later layers use the keys and values of layer ${source}`;
    const hasIndexer = this.#list('attention.indexer.types');
    for (const indexer of pruned.filter((layer) => hasIndexer[layer] === true)) {
      const next = kept.find((layer) => layer > indexer);
      if (next !== undefined && hasIndexer[next] === false)
        return `layer ${next} uses the indexer of layer ${hasIndexer.lastIndexOf(true, next)}`;
    }
    return undefined;
  }

  /** llama.cpp aborts if it prepares a mask or a cache that no layer uses. */
  #findLostAttention(kept: Layers): string | undefined {
    const isLost = (has: (layer: number) => boolean): boolean =>
      this.#layers.some(has) && !kept.some(has);
    const ratios = this.#list('attention.compress_ratios');
    if (isLost((layer) => ratios[layer] === INDEXED_RATIO))
      return 'no layer with an indexer would be left';
    const listed = this.#list('attention.sliding_window_pattern');
    const pattern = this.#pattern;
    const slides = (layer: number): boolean =>
      Boolean(
        listed[layer] ?? (pattern?.feature === 'full attention' && !hasFeature(pattern, layer)),
      );
    if (isLost(slides)) return 'no sliding-window layer would be left';
    if (isLost((layer) => !slides(layer))) return 'no full-attention layer would be left';
    return undefined;
  }

  #keep(pruned: Layers): Layers {
    const dropped = new Set(pruned);
    return this.#layers.filter((layer) => !dropped.has(layer));
  }

  #list(key: string): readonly unknown[] {
    return this.#facts.isList(key) ? this.#facts.list(key) : [];
  }
}

/** The nearest first. */
function listNearby(center: number): number[] {
  const distances = Array.from({ length: SUGGESTION_DISTANCE_MAX }, (_, index) => index + 1);
  return [center, ...distances.flatMap((distance) => [center + distance, center - distance])];
}

function classifyLayers(model: Model, sliding: readonly unknown[]): Map<number, string> {
  const layersWith = (pattern: RegExp): number[] =>
    model.tensors.flatMap(({ name }) => (pattern.test(name) ? (layerOf(name) ?? []) : []));
  const kinds = new Map<number, string>();
  for (const layer of layersWith(/\.attn_output\./))
    kinds.set(layer, sliding[layer] ? 'sliding-window' : 'full-attention');
  for (const layer of layersWith(/\.(?:ssm_|shortconv\.)/)) kinds.set(layer, 'recurrent');
  for (const layer of mtpLayerNumbers(model)) kinds.delete(layer);
  return kinds;
}
