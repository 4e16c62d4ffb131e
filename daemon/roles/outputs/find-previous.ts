/**
 * Checks whether an existing file has the blocks of an output, under whatever header.
 *
 *   OutputDirectory, name ──▶ header and journal ──▶ core/plan/previous-output.ts ──▶ FoundPrevious
 */

import { FaultError } from '../../../proto/fault.ts';
import { type GgufFile, parseGrowingGguf } from '../../core/gguf/reader.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import { type PreviousOutput, previousOutput } from '../../core/plan/previous-output.ts';
import type { OutputDirectory, PeekedOutput } from '../../ports/index.ts';
import type { Download } from './output-assembler.ts';

/** A file that may have blocks of an output. */
export interface PreviousFile {
  readonly directory: OutputDirectory;
  readonly file: string;
}

export interface FoundPrevious extends PreviousOutput, PreviousFile {
  /** The file is finished, so programs may be reading it. */
  readonly isSealed: boolean;
}

// Large enough for any header without a tokenizer, and costs one read.
const FIRST_READ_BYTES = 65_536;

/**
 * Undefined if there is no file of that name, or it has other blocks.
 * @param successor looks at the file that will replace `file`
 */
export async function findPrevious(
  wanted: MappedOutput,
  previous: PreviousFile,
  { sha256, download }: { readonly sha256: Sha256; readonly download?: Download | undefined },
  successor = false,
): Promise<FoundPrevious | undefined> {
  const { directory, file } = previous;
  const opened = await directory.open(file, 0, { overwrite: false, successor });
  try {
    if (opened.state !== 'partial' && opened.state !== 'sealed') return undefined;
    const found = await readHeader(opened, file);
    if (found === undefined) return undefined;
    const journal = await opened.readJournal();
    const output = previousOutput(sha256, wanted, { ...found, journal, download: download?.id });
    return output && { ...previous, ...output, isSealed: opened.state === 'sealed' };
  } finally {
    await opened.close();
  }
}

/** Undefined if the header is incomplete, or not that of a GGUF. */
export async function readHeader(
  file: PeekedOutput,
  name: string,
): Promise<{ readonly header: Uint8Array; readonly gguf: GgufFile } | undefined> {
  for (let bytes = FIRST_READ_BYTES; ;) {
    const prefix = new Uint8Array(Math.min(bytes, file.bytes));
    await file.read(0, prefix);
    try {
      const parsed = parseGrowingGguf(name, prefix);
      // The padding after the header belongs to it, and may need another read.
      const wanted = parsed.kind === 'need' ? parsed.bytes : parsed.gguf.dataStart;
      if (parsed.kind === 'gguf' && wanted <= prefix.length) {
        return { header: prefix.slice(0, wanted), gguf: parsed.gguf };
      }
      if (prefix.length === file.bytes) return undefined;
      bytes = wanted;
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      return undefined;
    }
  }
}
