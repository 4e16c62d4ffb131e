/**
 * Reads the header of a model file, never a tensor, and reports its content.
 *
 *   file ──▶ inspectFile ──▶ InspectReport (proto/reports/inspect.ts) ──▶ cli/views/inspect-view.ts
 */

import { FaultError } from '../../../proto/fault.ts';
import type {
  InspectEntry,
  InspectReport,
  InspectScalar,
  InspectTensor,
  InspectTotals,
  InspectTypeTotal,
  InspectValue,
} from '../../../proto/reports/inspect.ts';
import { offerFiles } from '../../core/checkpoint/gguf-folder.ts';
import { parseSafetensorsHeader } from '../../core/checkpoint/safetensors.ts';
import { paddedShape } from '../../core/gguf/layout.ts';
import type { KeyValue, MetadataValue } from '../../core/gguf/metadata.ts';
import { type GgufFile, parseGguf } from '../../core/gguf/reader.ts';
import { firstOf } from '../../core/gguf/stored-elements.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { runFaults } from '../shared/faults.ts';
import { type FileReader, fileIn, readBytes, readSafetensorsHeader } from './read-file.ts';

// As many as one line of a terminal shows.
const ARRAY_SHOWN_MAX = 8;
// Chat templates, the longest texts that people look at, are about 20 000 characters.
const TEXT_SHOWN_MAX = 65_536;
// For texts in arrays: longer than any useful token.
const ELEMENT_SHOWN_MAX = 256;
// Large enough for any header without a tokenizer, and costs one read.
const FIRST_READ_BYTES = 65_536;

/**
 * Reports the content of a GGUF or safetensors file.
 * @param file its name, for the report and for faults
 * @throws FaultError if it is neither, or its header breaks the format's rules
 */
export async function inspectFile(reader: FileReader, file: string): Promise<InspectReport> {
  const first = await readBytes(reader, 0, 4);
  const isGguf = String.fromCharCode(...first) === 'GGUF';
  return !isGguf && file.endsWith('.safetensors')
    ? inspectSafetensors(reader, file)
    : reportGguf(file, await readGguf(reader, file));
}

/**
 * The same for a file of a repository, which the source names. Keeps nothing of it, and closes the
 * source.
 * @throws FaultError also if the source names no file
 */
export async function inspectRemote(source: Source): Promise<InspectReport> {
  const { named } = source;
  try {
    if (named === undefined) {
      const files = (await source.list()).map(({ file }) => file);
      const name = source.remote?.repository ?? '';
      throw new FaultError(runFaults.noFileNamed, offerFiles({ name, isRepository: true, files }));
    }
    const entry = (await source.list()).find(({ file }) => file === named);
    assert(entry !== undefined, 'a source lists the file that it names');
    return await inspectFile(fileIn(source, named, entry.bytes), named);
  } finally {
    await source.remote?.forget(true);
    await source.close();
  }
}

/**
 * Reads the header of a GGUF, in as few reads as its length allows.
 * @throws FaultError QD-31xx
 */
export async function readGguf(reader: FileReader, file: string): Promise<GgufFile> {
  let prefix = await readBytes(reader, 0, FIRST_READ_BYTES);
  for (;;) {
    const result = parseGguf(file, reader.bytes, prefix);
    if (result.kind === 'gguf') return result.gguf;
    const longer = new Uint8Array(result.bytes);
    longer.set(prefix);
    await reader.read(prefix.length, longer.subarray(prefix.length));
    prefix = longer;
  }
}

function reportGguf(file: string, gguf: GgufFile): InspectReport {
  const tensors = gguf.tensors.map((tensor) => {
    const { name, type, offset, bytes } = tensor;
    return { name, type, shape: paddedShape(tensor), offset, bytes };
  });
  return {
    kind: 'gguf',
    file,
    bytes: gguf.fileBytes,
    version: gguf.version,
    split: gguf.split,
    metadata: gguf.metadata.map(shortenEntry),
    tensors,
    totals: totalsOf(tensors),
    notices: gguf.notices,
  };
}

async function inspectSafetensors(reader: FileReader, file: string): Promise<InspectReport> {
  const { bytes } = reader;
  const header = await readSafetensorsHeader(reader, file);
  const tensors = parseSafetensorsHeader(file, bytes, header).map((tensor) => ({
    name: tensor.name,
    type: tensor.dtype,
    shape: tensor.shape,
    offset: tensor.offset,
    bytes: tensor.bytes,
  }));
  const metadata = safetensorsMetadata(header);
  const totals = totalsOf(tensors);
  return { kind: 'safetensors', file, bytes, metadata, tensors, totals, notices: [] };
}

/** The metadata strings of a header, which has been checked to contain only strings there. */
function safetensorsMetadata(header: Uint8Array): InspectEntry[] {
  const json = JSON.parse(new TextDecoder().decode(header)) as {
    readonly __metadata__?: Readonly<Record<string, string>>;
  };
  return Object.entries(json.__metadata__ ?? {}).map(([key, text]) => ({
    key,
    value: shortenValue({ type: 'string', value: text }),
  }));
}

function shortenEntry({ key, value }: KeyValue): InspectEntry {
  return { key, value: shortenValue(value) };
}

function shortenValue(value: MetadataValue): InspectValue {
  if (value.type === 'array') {
    const shown = firstOf<number | bigint | boolean | string>(value.value, ARRAY_SHOWN_MAX);
    const first = shown.map((element) => jsonScalar(element, ELEMENT_SHOWN_MAX));
    return { type: 'array', of: value.of, length: value.value.length, first };
  }
  const { type } = value;
  const shown = jsonScalar(value.value, TEXT_SHOWN_MAX);
  return type === 'string' && value.value.length > TEXT_SHOWN_MAX
    ? { type, value: shown, length: value.value.length }
    : { type, value: shown };
}

function jsonScalar(value: number | bigint | boolean | string, unitsMax: number): InspectScalar {
  if (typeof value === 'bigint') return value.toString();
  if (typeof value === 'number') return Number.isFinite(value) ? value : String(value);
  if (typeof value === 'boolean' || value.length <= unitsMax) return value;
  // A surrogate pair that would be cut in half is left out as a whole.
  const cutsPair = (value.codePointAt(unitsMax - 1) ?? 0) > 0xffff;
  return value.slice(0, cutsPair ? unitsMax - 1 : unitsMax);
}

/** The totals of each type, the one with the most bytes first, and of all together. */
export function totalsOf(
  tensors: readonly Pick<InspectTensor, 'type' | 'shape' | 'bytes'>[],
): InspectTotals {
  const types = new Map<string, InspectTypeTotal>();
  for (const { type, shape, bytes } of tensors) {
    const sum = types.get(type) ?? { type, tensors: 0, elements: 0, bytes: 0 };
    const elements = shape.reduce((product, size) => product * size, 1);
    types.set(type, {
      type,
      tensors: sum.tensors + 1,
      elements: sum.elements + elements,
      bytes: sum.bytes + bytes,
    });
  }
  const sorted = [...types.values()].sort((a, b) => b.bytes - a.bytes);
  const elements = sorted.reduce((sum, type) => sum + type.elements, 0);
  const bytes = sorted.reduce((sum, type) => sum + type.bytes, 0);
  const bitsPerWeight = elements === 0 ? 0 : (8 * bytes) / elements;
  return { elements, bytes, bitsPerWeight, types: sorted };
}
