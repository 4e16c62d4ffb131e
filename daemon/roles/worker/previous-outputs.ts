/**
 * Former outputs: reuses blocks that this machine has of an output under the header or name of an earlier
 * plan.
 *
 *   OutputPlace[] ──▶ findHeld ──▶ HeldFormer ──▶ moveHeld: its blocks are in the new output
 *
 * The earlier output is deleted, finished or not, because the coordinator no longer asks for it. Its
 * blocks need no room twice. Read next: ../outputs/take-over.ts.
 */

import type { OutputPlace } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { findFormer } from '../outputs/find-previous.ts';
import { takeOver } from '../outputs/reuse-blocks.ts';
import type { ReleaseFolders } from './release-folders.ts';

interface FormerPorts {
  readonly folders: ReleaseFolders;
  readonly sha256: Sha256;
}

/** The first place that has its blocks; undefined if none has. */
export async function findHeld(
  output: MappedOutput,
  formers: readonly OutputPlace[],
  { folders, sha256 }: FormerPorts,
): Promise<OutputPlace | undefined> {
  for (const former of formers) {
    if (!(await folders.has(former))) continue;
    const { directory, close } = await folders.open(former.release);
    try {
      const found = await findFormer(output, { directory, file: former.file }, sha256);
      if (found?.output.arithmetic !== output.arithmetic || found === undefined) continue;
      if (found.isSealed) await directory.unseal(former.file);
      return former;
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
  { folders, sha256, drain }: FormerPorts & { readonly drain: AbortSignal },
): Promise<void> {
  const former = await folders.open(release);
  try {
    const progress = { begin: () => undefined, add: () => undefined };
    const places = [{ directory: former.directory, file }];
    await takeOver(output, places, { directory, sha256, progress, drain });
  } finally {
    await former.close();
  }
  await folders.remove(release, file);
}
