/** Reads the parts of a source's files that describe its tensors. */

import type { Checkpoint, SourceFile, UnusableTensor } from '../../core/checkpoint/checkpoint.ts';
import { CONFIG_BYTES_MAX, parseJsonFile } from '../../core/checkpoint/config.ts';
import type { Source } from '../../ports/index.ts';
import { fileIn } from './read-file.ts';
import { readTensorHeader } from './read-pytorch.ts';

const CONFIG = 'config.json';

interface Headers<File> {
  /** The bytes of config.json, or its values where the weights have corrected them. */
  readonly config: Uint8Array;
  /** Each file with its header, without the length; of a GGUF, whose header is not text, with its tensors. */
  readonly files: readonly (File & { readonly header: Uint8Array | readonly UnusableTensor[] })[];
}

export async function readHeaders<File extends SourceFile>(
  source: Source,
  { isGguf, config: values, tensors, unusable }: Checkpoint,
  files: readonly File[],
): Promise<Headers<File>> {
  if (isGguf) {
    const listed = [...tensors.values(), ...unusable.values()];
    return {
      config: new TextEncoder().encode(JSON.stringify(values)),
      files: files.map((each) => {
        return { ...each, header: listed.filter(({ file }) => file === each.file) };
      }),
    };
  }
  const entries = await source.list();
  const size = entries.find(({ file }) => file === CONFIG)?.bytes ?? 0;
  const config = new Uint8Array(Math.min(size, CONFIG_BYTES_MAX));
  await source.read(CONFIG, 0, config);
  const own = JSON.stringify(values);
  const isAsRead = JSON.stringify(parseJsonFile(CONFIG, config)) === own;
  const described: (File & { readonly header: Uint8Array })[] = [];
  for (const each of files) {
    const reader = fileIn(source, each.file, each.bytes);
    described.push({ ...each, header: await readTensorHeader(reader, each.file) });
  }
  return { config: isAsRead ? config : new TextEncoder().encode(own), files: described };
}
