/**
 * Remembers where this machine read the calibration texts that its releases leave out.
 *
 *   SHA-256 of a text ──▶ its path, stored in the data directory and never in a release
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedText } from '../../../proto/formats/lockfile.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { findChecked, keepChecked } from '../sums/finished-matrices.ts';

export type PrivateTextPorts = Pick<RunPorts, 'finished' | 'kernels' | 'sha256'>;

const idOf = (digest: string, { sha256 }: PrivateTextPorts): string =>
  runId(sha256, ['path of a private text', digest]);

export async function rememberText(
  digest: string,
  path: string,
  ports: PrivateTextPorts,
): Promise<void> {
  await keepChecked(idOf(digest, ports), new TextEncoder().encode(path), ports);
}

/** The path of the text, unless the file has gone or changed. */
export async function findText(
  { sha256 }: Pick<LockedText, 'sha256'>,
  ports: PrivateTextPorts & Pick<RunPorts, 'openFile'>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const stored = await findChecked(idOf(sha256, ports), ports);
  if (stored === undefined) return undefined;
  const path = new TextDecoder().decode(stored.bytes);
  try {
    await (await ports.openFile(path)).close();
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
  return (await ports.kernels.sha256File(path, signal)).toHex() === sha256 ? path : undefined;
}
