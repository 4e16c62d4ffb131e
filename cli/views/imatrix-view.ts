/**
 * The events about an importance matrix, as text.
 *
 *   RunEvent ──▶ renderCalibration, renderMeasured, renderCoverage, … ──▶ lines
 */

import type { EventOf, LayerCoverage } from '../../proto/events/events.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countText, tableText } from '../format.ts';

// The worst layers say enough about a text.
const LAYERS_SHOWN_MAX = 8;
const EXPERTS_SHOWN_MAX = 12;

/** The texts with their sizes and chunks. */
export function renderCalibration(event: EventOf<'calibration'>): string[] {
  const { files, chunks, chunkTokens, tokens } = event;
  const rows = files.map((file) => [
    `  ${file.name}`,
    bytesText(file.bytes),
    `${file.tokens} tokens`,
    `${file.chunks} chunks`,
  ]);
  return [
    `text     ${chunks} chunks of ${chunkTokens} tokens · ${countText(tokens)} tokens`,
    ...tableText(rows, [1, 2, 3]),
  ];
}

/** The share of each machine, and the bytes between machines. */
export function renderMeasured({ peers, stateBytes, sumsBytes }: EventOf<'measured'>): string[] {
  if (peers.length === 0) return [];
  const rows = peers.map(({ name, steps, sourceBytes }) => [
    name,
    String(steps),
    bytesText(sourceBytes),
  ]);
  return [
    ...tableText([['machine', 'calibration steps', 'weights received'], ...rows], [1, 2]),
    `sent between machines meanwhile: ${bytesText(stateBytes + sumsBytes)}`,
  ];
}

/** The layers whose experts received the fewest tokens. */
export function renderCoverage({ floor, layers }: EventOf<'coverage'>): string[] {
  const below = layers.reduce((sum, { belowFloor }) => sum + belowFloor, 0);
  const experts = layers.reduce((sum, layer) => sum + layer.experts, 0);
  const reached = `experts  ${experts} in ${layers.length} layers`;
  if (below === 0) {
    const least = Math.min(...layers.map(({ least }) => least));
    return [`${reached} · each has seen at least ${least} tokens`];
  }
  const worst = layers
    .filter(({ belowFloor }) => belowFloor > 0)
    .toSorted((a, b) => b.belowFloor - a.belowFloor || a.layer - b.layer);
  const shown = worst.slice(0, LAYERS_SHOWN_MAX);
  const more = worst.length - shown.length;
  return [
    `${reached} · ${below} have seen fewer than ${floor} tokens, so their statistics are unreliable`,
    ...tableText(shown.map(coverageRow), [1, 2]),
    ...(more > 0 ? [`  and ${more} more ${more === 1 ? 'layer' : 'layers'}`] : []),
  ];
}

function coverageRow({ layer, least, median, below, belowFloor }: LayerCoverage): string[] {
  const shown = below.slice(0, EXPERTS_SHOWN_MAX);
  const more = belowFloor - shown.length;
  const names = `${shown.join(' ')}${more > 0 ? ` and ${more} more` : ''}`;
  return [`  layer ${layer}`, `least ${least}`, `median ${median}`, `too few: ${names}`];
}

export function renderPerplexity({ value, error, tokens }: EventOf<'perplexity'>): string {
  return `ppl      ${value.toFixed(4)} ± ${error.toFixed(4)} over ${tokens} tokens`;
}

export function renderImatrix(event: EventOf<'imatrix'>): string[] {
  const { path, sha256, entries, chunks, bytes, measuredAt } = event;
  const reused = `reused   the imatrix computed ${measuredAt?.slice(0, 16).replace('T', ' ')} UTC from the same inputs`;
  return [
    ...(measuredAt === undefined ? [] : [reused]),
    `imatrix  ${path} · ${bytesText(bytes)} · ${entries} tensors · ${chunks} chunks`,
    `         SHA-256 ${sha256}`,
  ];
}
