/**
 * Renders imatrix statistics as text.
 *
 *   ImportanceStatistics ──▶ renderStatistics ──▶ lines, none wider than the terminal
 *
 * The column headings are those of llama-imatrix --show-statistics; docs/internals/imatrix.md says what they mean.
 */

import { printable } from '../../proto/encoding/escape.ts';
import type {
  Distances,
  ImportanceStatistics,
  LayerStatistics,
  TensorStatistics,
} from '../../proto/events/importance-statistics.ts';
import { tableText } from '../format.ts';
import { cut } from './inspect-view.ts';

// Narrower than this no line of numbers fits, so lines are allowed to wrap.
const WIDTH_MIN = 100;

const HEADINGS = [
  'Layer',
  'Σ(Act²)',
  'Min',
  'Max',
  'μ',
  'σ',
  '% Active',
  'N',
  'Entropy',
  'E (norm)',
  'ZD',
  'CosSim',
  'Tensor',
] as const;

// Those of today's llama-imatrix.
const SPREAD_HEADINGS = ['Layer', 'Mean', 'StdDev', 'Skew', 'Kurt', 'H Norm', '∑ E[A²]'];
const DISTANCE_HEADINGS = ['Gain', 'L2 Dist', 'CosSim', 'PCC', 'Cov'];

/** The lines: what file it is, then its tensors and its layers by the older columns and by today's. */
export function renderStatistics(statistics: ImportanceStatistics, width: number): string[] {
  const { file, datasets, chunks, chunkSize, tensors, layers } = statistics;
  const of = datasets.length === 0 ? 'unnamed texts' : datasets.join(', ');
  const lines = [
    `${file} · ${chunks} chunks of ${chunkSize} tokens · computed from ${of}`,
    '',
    ...tableOf(HEADINGS, tensors.map(tensorRow)),
    '',
    ...tableOf(['Layer', 'Σ(Act²)', 'ZD', 'CosSim'], layers.map(layerRow)),
    '',
    ...tableOf([...SPREAD_HEADINGS, ...DISTANCE_HEADINGS, 'Tensor'], tensors.map(statsRow)),
    '',
    ...tableOf(
      ['Layer', '∑ E[A²]', ...DISTANCE_HEADINGS],
      layers.map(({ layer, sum, stats }) => [String(layer), sum.toFixed(2), ...distances(stats)]),
    ),
  ];
  return lines.map((line) => cut(printable(line), Math.max(width, WIDTH_MIN)));
}

function tableOf(headings: readonly string[], rows: readonly string[][]): string[] {
  const numbers = [...headings.keys()].filter((column) => headings[column] !== 'Tensor');
  return tableText([headings, ...rows], numbers);
}

function statsRow({ layer, tensor, stats }: TensorStatistics): string[] {
  return [
    String(layer ?? '-'),
    ...[stats.mean, stats.std_deviation].map((value) => value.toFixed(4)),
    ...[stats.skewness, stats.kurtosis].map((value) => value.toFixed(2)),
    percentText(stats.h_norm),
    stats.sum_sq.toFixed(2),
    ...distances(stats),
    tensor,
  ];
}

function distances({ gain, l2_dist, cossim, pearson, covariance }: Partial<Distances>): string[] {
  return [gain, l2_dist, cossim, pearson, covariance].map(similarityText);
}

// The name comes last: it is the widest, and the one that can be truncated without loss.
function tensorRow(tensor: TensorStatistics): string[] {
  return [
    tensor.layer === undefined ? '-' : String(tensor.layer),
    tensor.sum.toFixed(2),
    tensor.least.toFixed(4),
    tensor.most.toFixed(4),
    tensor.mean.toFixed(4),
    tensor.deviation.toFixed(4),
    percentText(tensor.active),
    String(tensor.columns),
    tensor.entropy.toFixed(4),
    percentText(tensor.evenness),
    percentText(tensor.outliers),
    similarityText(tensor.similarity),
    tensor.tensor,
  ];
}

function layerRow({ layer, sum, outliers, similarity }: LayerStatistics): string[] {
  return [String(layer), sum.toFixed(2), percentText(outliers), similarityText(similarity)];
}

function percentText(percent: number): string {
  return `${percent.toFixed(2)}%`;
}

function similarityText(similarity: number | undefined): string {
  return similarity === undefined ? '-' : similarity.toFixed(4);
}
