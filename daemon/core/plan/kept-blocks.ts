/**
 * Finds the weights of an output in its extents, on a machine that has only those and not the file.
 *
 *   a piece of the file + extents by offset ──▶ partsOf ──▶ rows of each extent
 */

import { mostOf } from '../../../proto/peer/peer-codec.ts';
import type { KeptExtents } from '../../../proto/peer/peer-messages.ts';
import type { TaskExtentIndex } from './extent-list.ts';
import type { LayerPiece } from './layer-source.ts';
import type { Plan, PlannedOutput } from './plan.ts';

interface Span {
  readonly offset: number;
  readonly bytes: number;
}

interface ExtentPart<Extent> {
  readonly extent: Extent;
  /** Within the extent. */
  readonly offset: number;
  readonly bytes: number;
  readonly rows: number;
}

/** The name of an output among machines. One with a draft has the name that its blocks got when they were made. */
export function shortId({ id, draft }: Pick<PlannedOutput, 'id' | 'draft'>): string {
  return (draft ?? id).subarray(0, 16).toHex();
}

/** The places of a lease's extents in the outputs. Further ones than a lease can name are sent from the file. */
export function keptExtents(
  { tasks, outputs }: Plan,
  task: number,
  leased: readonly TaskExtentIndex[],
): KeptExtents {
  const places = leased.flatMap((index, at) =>
    (tasks[task]?.extents[index]?.placements ?? []).flatMap(({ output, extent }) => {
      const file = outputs[output];
      const offset = file?.extents[extent]?.offset;
      return file && offset !== undefined ? { extent: at, output: shortId(file), offset } : [];
    }),
  );
  const outlastsWindow = outputs.some(({ draft }) => draft !== undefined) || undefined;
  return { outlastsWindow, places: places.slice(0, mostOf('KeptExtents', 'places')) };
}

/**
 * @param extents in ascending order
 * @returns undefined unless they have all bytes of the piece
 */
export function partsOf<Extent extends Span>(
  extents: Pick<readonly Extent[], 'at' | 'length'>,
  piece: Span & Pick<LayerPiece, 'rows'>,
): ExtentPart<Extent>[] | undefined {
  let [low, high] = [0, extents.length];
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if ((extents.at(middle)?.offset ?? 0) <= piece.offset) low = middle;
    else high = middle;
  }
  const parts: ExtentPart<Extent>[] = [];
  for (let at = piece.offset, index = low; at < piece.offset + piece.bytes; index++) {
    const extent = extents.at(index);
    if (extent === undefined || extent.offset > at) return undefined;
    const bytes = Math.min(piece.offset + piece.bytes, extent.offset + extent.bytes) - at;
    const rows = (piece.rows * bytes) / piece.bytes;
    if (bytes <= 0 || !Number.isInteger(rows)) return undefined;
    parts.push({ extent, offset: at - extent.offset, bytes, rows });
    at += bytes;
  }
  return parts;
}

/** The `shortId` of each of these files. */
export function shortIds({ outputs }: Plan, files: readonly string[]): Map<string, string> {
  const own = outputs.filter(({ file }) => files.includes(file));
  return new Map(own.map((output) => [output.file, shortId(output)]));
}
