/** Reads the files of a checkpoint, each within a size limit. */

import { FaultError } from '../../../proto/fault.ts';
import { isTemplateFile } from '../../core/checkpoint/chat-templates.ts';
import {
  isDenseFile,
  isModuleConfig,
  type SourceRange,
  type SourceTensor,
  type UnusableTensor,
} from '../../core/checkpoint/checkpoint.ts';
import { parseJsonFile } from '../../core/checkpoint/config.ts';
import { checkpointFaults as faults } from '../../core/checkpoint/faults.ts';
import type { JsonObject } from '../../core/checkpoint/json.ts';
import { parseTensorHeader } from '../../core/checkpoint/safetensors.ts';
import { placeTokenizer } from '../../core/checkpoint/tokenizer-folder.ts';
import type { Source } from '../../ports/index.ts';
import { SAMPLE_BYTES } from './compare-tensors.ts';
import { type FileReader, fileIn, readBytes } from './read-file.ts';
import { readTensorHeader } from './read-pytorch.ts';

// Published models have up to five.
export const MODULES_MAX = 16;
// Published models have one to three.
const TEMPLATES_MAX = 32;

/** The files at the top of a source, read whole or by their header, its chat templates and modules. */
export class TopFiles {
  readonly names: readonly string[];
  readonly templates: readonly string[];
  readonly #source: Source;
  readonly #sizes: ReadonlyMap<string, number>;
  readonly #signal: AbortSignal | undefined;

  constructor(
    source: Source,
    entries: Awaited<ReturnType<Source['list']>>,
    signal: AbortSignal | undefined,
  ) {
    const top = entries.filter(({ file }) => !file.includes('/'));
    const templates = entries.filter(({ file }) => isTemplateFile(file)).slice(0, TEMPLATES_MAX);
    this.names = top.map(({ file }) => file);
    this.templates = templates.map(({ file }) => file);
    const modules = entries
      .filter(({ file }) => isModuleConfig(file) || isDenseFile(file))
      .slice(0, MODULES_MAX);
    const all = [...top, ...templates, ...modules];
    this.#sizes = new Map(all.map(({ file, bytes }) => [file, bytes]));
    this.#source = source;
    this.#signal = signal;
  }

  size(file: string): number {
    return this.#sizes.get(file) ?? 0;
  }

  async bytes(file: string, bytesMax: number): Promise<Uint8Array> {
    const bytes = this.size(file);
    if (bytes > bytesMax) {
      const why = `${bytes} bytes, the limit is ${bytesMax}`;
      throw new FaultError(faults.fileTooLarge, { file, why });
    }
    return await readBytes(this.#reader(file), 0, bytes);
  }

  async json(file: string, bytesMax: number): Promise<JsonObject | undefined> {
    if (!this.#sizes.has(file)) return undefined;
    return parseJsonFile(file, await this.bytes(file, bytesMax));
  }

  async header(file: string): Promise<readonly (SourceTensor | UnusableTensor)[]> {
    const header = await readTensorHeader(this.#reader(file), file);
    return parseTensorHeader(file, this.size(file), header);
  }

  async beginning({ file, offset, bytes }: SourceRange): Promise<Uint8Array> {
    return await readBytes(this.#reader(file), offset, Math.min(bytes, SAMPLE_BYTES));
  }

  #reader(file: string): FileReader {
    return fileIn(this.#source, file, this.size(file), this.#signal);
  }
}

/** Presents the small files of a source as if its tokenizer were at the top. The caller still closes the source. */
export async function withTokenizerAtTop(source: Source): Promise<Source> {
  const entries = await source.list();
  const paths = placeTokenizer(entries.map(({ file }) => file));
  if ([...paths].every(([name, path]) => name === path)) return source;
  const sizes = new Map(entries.map(({ file, bytes }) => [file, bytes]));
  const pathOf = (file: string): string => paths.get(file) ?? file;
  return {
    list: async () => [...paths].map(([file, path]) => ({ file, bytes: sizes.get(path) ?? 0 })),
    read: (file, ...rest) => source.read(pathOf(file), ...rest),
    digest: (file, ...rest) => source.digest(pathOf(file), ...rest),
    isAt: source.isAt?.bind(source),
    checkUnchanged: () => source.checkUnchanged(),
    close: async () => undefined,
  };
}
