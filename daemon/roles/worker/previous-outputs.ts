/**
 * Reuses the blocks that this machine has of an output under the header of an earlier plan.
 *
 *   OutputPlace[] ──▶ findHeld ──▶ moveHeld: its blocks are in the new output
 *
 * The earlier output is deleted, finished or not, because the coordinator no longer asks for it. Its blocks
 * never take space twice. Read next: ../outputs/reuse-blocks.ts.
 */

import type { OutputPlace } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import { hasSameKernels } from '../../core/plan/extent-journal.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { findPrevious } from '../outputs/find-previous.ts';
import { type TakeOverPorts, takeOver } from '../outputs/reuse-blocks.ts';
import type { ReleaseFolders } from './release-folders.ts';

interface PreviousPorts {
  readonly folders: ReleaseFolders;
  readonly sha256: Sha256;
}

/** The first location that has its blocks; undefined if none has. */
export async function findHeld(
  output: MappedOutput,
  previousPlaces: readonly OutputPlace[],
  { folders, sha256 }: PreviousPorts,
): Promise<OutputPlace | undefined> {
  for (const previous of previousPlaces) {
    if (!(await folders.has(previous))) continue;
    const { directory, close } = await folders.open(previous.release);
    try {
      const found = await findPrevious(output, { directory, file: previous.file }, { sha256 });
      if (found === undefined || !hasSameKernels(found.output, output)) continue;
      if (found.isSealed) await directory.unseal(previous.file);
      return previous;
    } finally {
      await close();
    }
  }
  return undefined;
}

/** @param directory of the new output */
export async function moveHeld(
  output: MappedOutput,
  { release, file }: OutputPlace,
  directory: OutputDirectory,
  { folders, sha256, download, drain }: PreviousPorts & Pick<TakeOverPorts, 'download' | 'drain'>,
): Promise<void> {
  const previous = await folders.open(release);
  try {
    const progress = { begin: () => undefined, add: () => undefined };
    const places = [{ directory: previous.directory, file }];
    await takeOver(output, places, { directory, sha256, download, progress, drain });
  } finally {
    await previous.close();
  }
  await folders.remove(release, file);
}
