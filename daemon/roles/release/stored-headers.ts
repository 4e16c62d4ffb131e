/**
 * Stores the headers of outputs in a release's folder, by their digests, and joins one to the tensors of another file.
 *
 * A new header waits there until it is uploaded, and an old one until the lockfile no longer names it.
 */

import type { LockedOutput } from '../../../proto/formats/lockfile.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FolderFiles } from '../../ports/index.ts';
import type { ReleaseFile } from '../../ports/release.ts';

interface HeaderPorts {
  readonly openFolder: (directory: string) => FolderFiles;
  readonly sha256: Sha256;
}

const SUFFIX = '.header';

export async function storeHeader(
  outDir: string,
  header: Uint8Array,
  { openFolder, sha256 }: HeaderPorts,
): Promise<void> {
  await openFolder(outDir).write(`.quantd/${sha256(header).toHex()}${SUFFIX}`, header);
}

export async function findHeader(
  outDir: string,
  { header: digest }: LockedOutput,
  { openFolder, sha256 }: HeaderPorts,
): Promise<Uint8Array | undefined> {
  const header = await openFolder(outDir).read(`.quantd/${digest}${SUFFIX}`);
  return header && sha256(header).toHex() === digest ? header : undefined;
}

/** Deletes all stored headers but those that these outputs have. */
export async function pruneHeaders(
  outDir: string,
  kept: readonly LockedOutput[],
  { openFolder }: HeaderPorts,
): Promise<void> {
  const state = openFolder(`${outDir}/.quantd`);
  const names = new Set(kept.map(({ header }) => `${header}${SUFFIX}`));
  for (const name of (await state.list()) ?? []) {
    if (/^[0-9a-f]{64}\.header$/.test(name) && !names.has(name)) await state.remove(name);
  }
}

/** Reads a file of `bytes` bytes that begins with `header`, and ends as `earlier` does. */
export function withHeader(
  header: Uint8Array,
  bytes: number,
  earlier: ReleaseFile,
): ReleaseFile['read'] {
  const shift = earlier.bytes - bytes;
  return async (offset, into, signal) => {
    const start = header.subarray(offset, offset + into.length);
    into.set(start);
    if (start.length === into.length) return;
    await earlier.read(offset + start.length + shift, into.subarray(start.length), signal);
  };
}
