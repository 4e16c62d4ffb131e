/**
 * Opens a GGUF as a source: reads the headers of all its files, never a tensor.
 *
 *   Source of one named file ──▶ openGguf ──▶ GgufPart[]  (read next: models/from-gguf/gguf-model.ts)
 */

import type { GgufFolder } from '../../core/checkpoint/gguf-folder.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import type { Source } from '../../ports/index.ts';
import { readGguf } from './inspect.ts';
import { fileIn } from './read-file.ts';

/**
 * The named file and, if it is a part of a split GGUF, the files beside it with the names of the other
 * parts. describeGguf checks whether they are complete.
 * @throws FaultError QD-31xx if one of them is not a valid GGUF
 */
export async function openGguf(
  source: Pick<Source, 'list' | 'read'>,
  named: string,
  signal?: AbortSignal,
): Promise<readonly GgufPart[]> {
  const sizes = new Map((await source.list()).map(({ file, bytes }) => [file, bytes]));
  const open = async (file: string): Promise<GgufPart> => {
    const reader = fileIn(source, file, sizes.get(file) ?? 0, signal);
    return { file, gguf: await readGguf(reader, file) };
  };
  const first = await open(named);
  if (first.gguf.split === undefined) return [first];
  const parts = [first];
  // One at a time: reading a hostile header may take much memory.
  for (const file of sizes.keys()) if (file !== named) parts.push(await open(file));
  return parts;
}

/** The files of a source that names none. @param path its folder, unless it is on a hub */
export async function listGgufFolder(source: Source, path: string): Promise<GgufFolder> {
  const files = (await source.list()).map(({ file }) => file);
  const { remote } = source;
  if (remote === undefined) return { name: path, isRepository: false, files };
  const { repository, folder } = remote;
  const name = folder === undefined ? repository : `${repository}/${folder}`;
  return { name, isRepository: folder === undefined, files };
}
