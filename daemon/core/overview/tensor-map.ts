/** Arranges the tensors of a plan by kind and layer, with the progress of each (proto/reports/overview.ts). */

import { MAP_LAYERS_MAX, MAP_ROWS_MAX, type MapRow } from '../../../proto/reports/overview.ts';

export interface MappedTask {
  readonly tensor: string;
  readonly cell: 'o' | 'w' | '#';
}

export function tensorMap(tasks: readonly MappedTask[]): MapRow[] {
  const tensors = new Map<string, string>();
  for (const { tensor, cell } of tasks) {
    tensors.set(tensor, (tensors.get(tensor) ?? cell) === cell ? cell : 'w');
  }
  const rows = new Map<string, { readonly cells: string[]; readonly isLayered: boolean }>();
  let layers = 0;
  for (const [tensor, cell] of tensors) {
    const [, encoder = '', number, kind = tensor] = /^(.*?)blk\.(\d+)\.(.*)$/.exec(tensor) ?? [];
    const [name, layer] = [`${encoder}${kind}`.replace(/\.weight$/, ''), Number(number ?? 0)];
    if (layer >= MAP_LAYERS_MAX) continue;
    const row = rows.getOrInsert(name, { cells: [], isLayered: number !== undefined });
    row.cells[layer] = cell;
    layers = Math.max(layers, layer + 1);
  }
  return [...rows].slice(0, MAP_ROWS_MAX).map(([name, { cells, isLayered }]) => {
    const all = Array.from({ length: isLayered ? layers : 1 }, (_, at) => cells[at] ?? '.');
    return { name, cells: all.join('') };
  });
}
