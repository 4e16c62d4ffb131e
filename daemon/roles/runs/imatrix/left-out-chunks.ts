/**
 * Remembers that a run has left out bad calibration chunks. Its files then name fewer chunks than its text has, and
 * would look like another run's when the command is repeated.
 *
 * The marker has its own folder, because it has to outlive the sums.
 */

import { CheckedFiles } from '../../windows/checked-files.ts';
import type { PassInputs } from '../open-run.ts';

const MARKER = 'left out';

export async function noteLeftOutChunks(run: PassInputs): Promise<void> {
  const folder = await openFolder(run);
  await folder.write(MARKER, new Uint8Array(0));
}

export async function hasLeftOutChunks(run: PassInputs): Promise<boolean> {
  const folder = await openFolder(run);
  return folder.has(MARKER);
}

function openFolder({ spec, described, ports }: PassInputs): Promise<CheckedFiles> {
  return CheckedFiles.open([MARKER, spec.outDir, described.name], ports);
}
