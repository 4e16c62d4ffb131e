/**
 * Chooses the groups of tensors whose sensitivity is measured, and the text to measure it on.
 *
 *   tensors ──▶ probesOf ──▶ a group for each kind and band of layers;  calibration ──▶ excerptOf
 */

import { type Calibration, GROUP_CHUNKS } from '../calibration/chunks.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import { type Category, categoryOf, isOfExperts, layerOf } from '../models/categories.ts';

export interface Probe {
  /** Such as `values`; for a tensor outside of the layers its name. */
  readonly kind: string;
  /** The kind with its layers, for people. */
  readonly label: string;
  readonly tensors: readonly string[];
}

/** Tokens of each of the 16 chunks on which a probe, and a finalist, is compared with the source. */
export const PROBE_TOKENS = 64;
export const FINALIST_TOKENS = 128;
// In the layers. With more, the search would take longer than computing the imatrix on the default text.
const PROBES_MAX = 15;
const BANDS_MAX = 3;
export const FINALIST_NAMES = ['finalist-1', 'finalist-2', 'finalist-3'] as const;
export const FINALISTS_MAX: number = FINALIST_NAMES.length;
// For the progress bar: building the finalists of a dense model takes about as long as this many tokens.
const BUILDING_TOKENS = 2048;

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

function kindOf(name: string, hasExperts: boolean): string {
  const category = name.includes('.ssm_out.') ? 'attention-output' : categoryOf(name);
  const kind = kinds[category] ?? 'other products';
  if (!hasExperts || !name.includes('.ffn_')) return kind;
  return isOfExperts(name) ? `${kind} of experts` : 'feed-forward of every token';
}

export function probesOf(names: readonly string[]): Probe[] {
  const hasExperts = names.some(isOfExperts);
  const inLayers = names.flatMap((name) => {
    const layer = layerOf(name);
    return layer === undefined ? [] : [{ name, layer, kind: kindOf(name, hasExperts) }];
  });
  const layers = inLayers.reduce((most, { layer }) => Math.max(most, layer + 1), 0);
  const present = [...new Set(inLayers.map(({ kind }) => kind))].sort();
  const bands = Math.min(BANDS_MAX, layers, Math.floor(PROBES_MAX / present.length) || 1);
  const banded = present.flatMap((kind) =>
    Array.from({ length: bands }, (_, band): Probe => {
      const [from, to] = [
        Math.floor((band * layers) / bands),
        Math.floor(((band + 1) * layers) / bands),
      ];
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

/** The parts of a search in tokens that pass the model: one pass for the source, and one for each that is compared. */
export function searchTokens(probes: number): Record<'probes' | 'building' | 'finalists', number> {
  return {
    probes: (1 + probes) * GROUP_CHUNKS * PROBE_TOKENS,
    building: BUILDING_TOKENS,
    finalists: (1 + FINALISTS_MAX) * GROUP_CHUNKS * FINALIST_TOKENS,
  };
}
