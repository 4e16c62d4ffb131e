/** Copies small ranges of the source while a window has them, for work that can only start later. */

import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { contains, mergeAdjacent } from '../../core/run/byte-ranges.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import type { WindowTask } from './sweep.ts';
import { createLocator } from './weight-files.ts';

// Each range waits for a sync, and perhaps for another machine.
const RANGES_AT_A_TIME = 4;

/** @param ranges those that have no copy yet; each is copied in the last window that reads it */
export function copyRanges<Range extends SourceRange>(
  ranges: readonly Range[],
  windows: readonly LayerWindow[],
  source: Pick<Source, 'read' | 'merged'>,
  keep: (range: Range, bytes: Uint8Array) => Promise<void>,
): WindowTask {
  const byWindow = new Map<LayerWindow | undefined, Range[]>();
  const locate = createLocator(source);
  const spans = windows.flatMap((window) =>
    mergeAdjacent(window.ranges).map((span) => ({ window, span })),
  );
  for (const range of ranges) {
    const [stored = range] = locate(range);
    const window = spans.findLast(({ span }) => contains(span, stored))?.window;
    const own = byWindow.get(window) ?? [];
    own.push(range);
    byWindow.set(window, own);
  }
  return {
    tokens: 0,
    readsSource: true,
    needs: (window) => byWindow.has(window),
    run: async (window) => {
      await mapConcurrently(byWindow.get(window) ?? [], RANGES_AT_A_TIME, async (range) => {
        const bytes = new Uint8Array(range.bytes);
        await source.read(range.file, range.offset, bytes);
        await keep(range, bytes);
      });
      byWindow.delete(window);
    },
  };
}
