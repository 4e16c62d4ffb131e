/**
 * Chooses the groups of tensors whose sensitivity is measured, and the text to measure it on.
 *
 *   tensors ──▶ probesOf ──▶ a group for each kind and band of layers;  calibration ──▶ excerptOf
 */

import { type Calibration, GROUP_CHUNKS } from '../calibration/chunks.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import { type Category, categoryOf, isOfExperts, layerOf } from '../models/categories.ts';
import type { CountedPositions } from '../models/forward/description.ts';

export interface Probe {
  /** Such as `values`; for a tensor outside of the layers its name. */
  readonly kind: string;
  /** The kind with its layers, for people. */
  readonly label: string;
  readonly tensors: readonly string[];
}

/** Tokens of each of the 16 chunks on which a probe is compared with the source. */
export const PROBE_TOKENS = 32;
/** And of those from which a search estimates the importance. */
export const SHORT_PASS_TOKENS: number = 4 * PROBE_TOKENS;
export const PROBE_POSITIONS: CountedPositions = { firstScored: 8 };
/** A few tokens would decide so short a probe, so it ignores this share of them, the most divergent. */
export const TRIMMED_SHARE = 0.2;
// In the layers. With more, the search would take longer than computing the imatrix on the default text.
const PROBES_MAX = 15;
// Where the bands of layers meet, as shares of all layers: the first and the last layers are the most sensitive.
const BAND_SHARES = [1 / 8, 3 / 4] as const;

const kinds: Partial<Record<Category, string>> = {
  query: 'queries and keys',
  key: 'queries and keys',
  value: 'values',
  qkv: 'values',
  'kv-b': 'values',
  'attention-output': 'output of attention',
  gate: 'gate and up',
  up: 'gate and up',
  down: 'down',
};

export function categoryInProbe(name: string): Category {
  return name.includes('.ssm_out.') ? 'attention-output' : categoryOf(name);
}

function kindOf(name: string, hasExperts: boolean): string {
  const kind = kinds[categoryInProbe(name)] ?? 'other products';
  if (!hasExperts || !name.includes('.ffn_')) return kind;
  return isOfExperts(name) ? `${kind} of experts` : 'feed-forward of every token';
}

/** The first layer of each band, and the end of the last. */
function bandEdges(layers: number, kinds: number): number[] {
  const bands = Math.min(layers, Math.floor(PROBES_MAX / kinds) || 1);
  const inner = BAND_SHARES.slice(0, bands - 1).map((share) => edgeAt(share, layers));
  return [...new Set([0, ...inner, layers])];
}

function edgeAt(share: number, layers: number): number {
  return Math.max(1, Math.floor(share * layers));
}

/** Which of all three bands a layer is in. */
export function bandOf(layer: number, layers: number): 0 | 1 | 2 {
  const [middle, last] = BAND_SHARES;
  if (layer < edgeAt(middle, layers)) return 0;
  return layer < edgeAt(last, layers) ? 1 : 2;
}

export function probesOf(names: readonly string[]): Probe[] {
  const hasExperts = names.some(isOfExperts);
  const inLayers = names.flatMap((name) => {
    const layer = layerOf(name);
    return layer === undefined ? [] : [{ name, layer, kind: kindOf(name, hasExperts) }];
  });
  const layers = inLayers.reduce((most, { layer }) => Math.max(most, layer + 1), 0);
  const present = [...new Set(inLayers.map(({ kind }) => kind))].sort();
  const edges = bandEdges(layers, present.length);
  const banded = present.flatMap((kind) =>
    edges.slice(1).map((to, band): Probe => {
      const from = edges[band] ?? 0;
      const own = inLayers.filter(
        (one) => one.kind === kind && one.layer >= from && one.layer < to,
      );
      const label = `${kind}, ${to - from > 1 ? `layers ${from} to ${to - 1}` : `layer ${from}`}`;
      return { kind, label, tensors: own.map(({ name }) => name) };
    }),
  );
  const outside = names.filter((name) => layerOf(name) === undefined);
  return [
    ...outside.map((name) => ({
      kind: name,
      label: name.replace(/\.weight$/, ''),
      tensors: [name],
    })),
    ...banded.filter(({ tensors }) => tensors.length > 0),
  ];
}

/**
 * The tensors that are more sensitive than their probes show: queries and keys, since a probe has little context, and
 * the first and the last layer, which share a band with others. docs/internals/settings.md has the measurements.
 */
export function underratedTensors(names: readonly string[]): Set<string> {
  const lastLayer = names.reduce((last, name) => Math.max(last, layerOf(name) ?? 0), 0);
  return new Set(
    names.filter((name) => {
      const category = categoryOf(name);
      const layer = layerOf(name);
      return category === 'query' || category === 'key' || layer === 0 || layer === lastLayer;
    }),
  );
}

/** Short chunks from all over a calibration, so that they have the same proportions of each kind of text. */
export function excerptOf(
  { chunks, chunkTokens, bos, digest }: Calibration,
  wanted: { readonly chunks: number; readonly tokens: number },
  sha256: Sha256,
): Calibration {
  const tokens = Math.min(wanted.tokens, chunkTokens);
  const inChunk = Math.floor(chunkTokens / tokens);
  const short = Array.from({ length: wanted.chunks }, (_, at) => {
    const chunk = chunks[Math.floor(((2 * at + 1) * chunks.length) / (2 * wanted.chunks))] ?? [];
    const ids = Int32Array.from(chunk.slice((at % inChunk) * tokens).slice(0, tokens));
    if (bos !== undefined) ids[0] = bos;
    return ids;
  });
  return {
    chunkTokens: tokens,
    chunks: short,
    reserve: [],
    datasets: [],
    digest: digestFields(sha256, ['excerpt', digest, wanted.chunks, tokens]),
    bos,
  };
}

/** The parts of a search in tokens that pass the model. The probes have one more pass, through the source. */
export function searchTokens(probes: number): Record<'shortPass' | 'probes', number> {
  return {
    shortPass: GROUP_CHUNKS * SHORT_PASS_TOKENS,
    probes: (1 + probes) * GROUP_CHUNKS * PROBE_TOKENS,
  };
}

/** For each layer, the tokens of the probes that start after it, from cached activations (score/probe-prefix.ts). */
export function countSkippedTokens(probes: readonly Probe[], layers: number): number[] {
  const starts = probes.map(({ tensors }) =>
    Math.min(...tensors.map((name) => layerOf(name) ?? 0)),
  );
  return Array.from({ length: layers }, (_, layer) => {
    return starts.filter((start) => start > layer).length * GROUP_CHUNKS * PROBE_TOKENS;
  });
}
