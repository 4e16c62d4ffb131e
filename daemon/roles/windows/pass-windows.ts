/** Opens windows for `imatrix` and `score`, so that a large local source is read once instead of once for each group. */

import type { PassSpec } from '../../core/run/passes.ts';
import { choosePassWindows } from '../../core/run/strategy.ts';
import type { Clock, DiskSpace, Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { MeasureContext } from '../pass/prepare-measure.ts';
import type { Offer } from '../shared/offers.ts';
import { storedWindows } from './stored-source.ts';
import { cutWindows, listWeightFiles } from './weight-files.ts';
import { singleWindow, type Windows } from './windows.ts';

export interface PassWindowPorts {
  readonly clock: Clock;
  readonly offer: Offer;
  readonly totalMemoryBytes: number;
  readonly dataDirectory: string;
  readonly freeSpaceOf: (
    directory: string,
    files: readonly string[],
  ) => Promise<DiskSpace | undefined>;
}

export async function openPassWindows(
  { source, described }: { readonly source: Source; readonly described: DescribedSource },
  pass: PassSpec,
  { clock, offer, totalMemoryBytes, dataDirectory, freeSpaceOf }: PassWindowPorts,
  { homes, report, drain }: Pick<MeasureContext, 'homes' | 'report' | 'drain'>,
): Promise<Windows> {
  if (source.remote || offer.bytesPerSecond === 0) return singleWindow;
  const space = await freeSpaceOf(dataDirectory, []);
  const data = space && { id: space.disk, drive: space.drive, freeBytes: space.freeBytes };
  const files = listWeightFiles(source, described);
  const weights = { files, cutWindows: () => cutWindows(source, described, pass.forward) };
  const workers = homes.workers.map(({ hello }) => hello.totalMemoryBytes ?? Infinity);
  const chosen = choosePassWindows(pass, weights, data, [totalMemoryBytes, ...workers]);
  if (chosen === undefined) return singleWindow;
  const { windows: all, loading } = chosen;
  return storedWindows(
    { all, pass, source, files: described.files, clock, report, drain },
    { sharesSweeps: true, loading },
  );
}
