/** What the tests of streamed sources look at. */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { RunEvent } from '../../proto/events/events.ts';
import { FRAGMENT_BYTES } from '../../proto/peer/peer-messages.ts';
import type { LoopbackHub } from '../support/hub/loopback-hub.ts';
import type { Repository } from '../support/hub/repository.ts';

const isTensorFile = (path: string): boolean => /\.(safetensors|gguf)$/.test(path);

export function tensorFileBytes({ files }: Repository): number {
  return files.reduce((sum, { path, bytes }) => sum + (isTensorFile(path) ? bytes : 0), 0);
}

/** The headers of a checkpoint, which are downloaded twice. */
export async function headerBytes({ files }: Repository): Promise<number> {
  let sum = 0;
  for (const { path, read } of files)
    if (path.endsWith('.safetensors')) sum += 8 + Buffer.from(await read(0, 8)).readUInt32LE();
  return sum;
}

/** The first fragment of each tensor file, which has its header. */
export function firstFragmentBytes({ files }: Repository): number {
  const tensorFiles = files.filter(({ path }) => isTensorFile(path));
  return tensorFiles.reduce((sum, { bytes }) => sum + Math.min(bytes, FRAGMENT_BYTES), 0);
}

export function servedBytes({ served }: LoopbackHub): number {
  return [...served].reduce((sum, [path, bytes]) => sum + (isTensorFile(path) ? bytes : 0), 0);
}

/** The digests, mixes and scores of a run. */
export function resultsOf(events: readonly RunEvent[]): Record<string, unknown> {
  const results = events.flatMap((event): [string, unknown][] => {
    if (event.type === 'output') return [[event.file, event.sha256]];
    if (event.type === 'imatrix') return [['imatrix', event.sha256]];
    if (event.type === 'mix') return [[event.name, [event.probes, event.estimatedKld]]];
    return event.type === 'score' ? [[`score of ${event.file}`, event.all]] : [];
  });
  return Object.fromEntries(results);
}

export const streamedPast =
  (share: number) =>
  (event: RunEvent): boolean =>
    event.type === 'progress' &&
    event.stage === 'stream' &&
    event.bytesDone >= share * event.bytesTotal;

/** Writes a correct local copy of a repository without folders. */
export async function writeRepository({ files }: Repository, folder: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  for (const { path, bytes, read } of files)
    await writeFile(join(folder, path), await read(0, bytes));
}
