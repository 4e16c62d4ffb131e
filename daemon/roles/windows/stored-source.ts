/**
 * Windows of a source that is on the disk as a whole. They limit how many Gram matrices are stored at a time, or how
 * much of the source has to stay in the page cache.
 */

import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { mergeAdjacent } from '../../core/run/byte-ranges.ts';
import { findHome } from '../../core/run/home-plan.ts';
import type { Strategy } from '../../core/run/strategy.ts';
import type { LayerWindow, WindowRange } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { runInTurn } from '../../util/run-in-turn.ts';
import { fetchFiles } from '../inputs/fetch-source.ts';
import { Progress } from '../shared/progress.ts';
import { findWeightSource } from './weight-files.ts';
import { singleWindow, type WindowParts, type Windows } from './windows.ts';

const READ_BYTES = 8 * 2 ** 20;

export function storedWindows(
  { all, pass, overlap, source, files, start, clock, report, drain }: WindowParts,
  {
    sharesSweeps,
    loading,
    homes,
    heldBytes,
  }: Pick<Strategy, 'sharesSweeps' | 'loading' | 'homes' | 'heldBytes'>,
): Windows {
  const isReadHere = ({ layer }: WindowRange): boolean => !findHome(homes, layer)?.keeper;
  const fetch: Windows['fetch'] = async (wanted, purpose, runner) => {
    await start?.();
    const names = files.map(({ file }) => file);
    if (source.remote) await fetchFiles(source.remote, names, new Progress(clock, report), drain);
    if (loading === 'on-demand') return await singleWindow.fetch(wanted, purpose, runner);
    const disk = new Mutex();
    const load = ({ ranges }: LayerWindow, signal: AbortSignal) =>
      disk.run(() => readIntoCache(findWeightSource(source), ranges.filter(isReadHere), signal));
    const loadedMax = runner.runningMax + Number(loading === 'ahead');
    await runInTurn(wanted, { ...runner, load, loadedMax }, drain);
  };
  const holdsResults = heldBytes !== undefined;
  return { ...singleWindow, all, pass, overlap, sharesSweeps, holdsResults, fetch };
}

/** Hard disks and network drives serve large sequential reads many times faster than the page faults of a pass. */
async function readIntoCache(
  source: Pick<Source, 'read'>,
  ranges: readonly SourceRange[],
  signal: AbortSignal,
): Promise<void> {
  const buffer = new Uint8Array(READ_BYTES);
  for (const { file, offset, bytes } of mergeAdjacent(ranges)) {
    for (let done = 0; done < bytes; done += READ_BYTES) {
      const part = buffer.subarray(0, bytes - done);
      await source.read(file, offset + done, part, signal);
      // The cache evicts pages that were read once before those of finished windows. This read does not reach the disk.
      await source.read(file, offset + done, part, signal);
    }
  }
}
