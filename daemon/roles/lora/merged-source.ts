/**
 * Presents an adapter and its base model as the files of the merged checkpoint.
 *
 *   read of a range ──▶ a header, a small file of either, or rows of tensors (merged-rows.ts)
 *
 * So plans, leases, passes and streaming need to know nothing of adapters. Other machines pull merged rows from
 * this one; they cannot download them.
 */

import type { Notice } from '../../../proto/events/notices.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import {
  encodeIndex,
  INDEX_FILE,
  MERGE_VERSION,
  type MergedFile,
  mergedDigest,
  type PlacedTensor,
} from '../../core/lora/merged-files.ts';
import { isChanged } from '../../core/lora/merged-tensor.ts';
import type {
  MergedParts,
  RemoteFiles,
  Source,
  SourceEntry,
  WeightPiece,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { mapPiece } from '../shared/mapped-weights.ts';
import { AdapterValues } from './adapter-values.ts';
import { MergedRows, type RowKernels } from './merged-rows.ts';

export interface MergedPorts {
  readonly kernels: RowKernels;
  readonly sha256: Sha256;
}

interface Inputs extends Omit<MergedParts, 'changes' | 'estimateKept' | 'locate' | 'findInBase'> {
  readonly files: readonly MergedFile[];
  /** The base model's small files, under the names that `small` has. */
  readonly baseFiles: Source;
  /** The other files that each contributes. */
  readonly small: { readonly base: readonly string[]; readonly adapter: readonly string[] };
  readonly generated: ReadonlyMap<string, Uint8Array>;
  readonly notices: readonly Notice[];
}

export class MergedSource implements Source {
  readonly notices: readonly Notice[];
  readonly place: Source['place'];
  readonly remote: RemoteFiles | undefined;
  readonly merged: MergedParts;
  readonly #inputs: Inputs;
  readonly #sha256: Sha256;
  readonly #rows: MergedRows;
  readonly #files: ReadonlyMap<string, MergedFile>;
  readonly #generated: ReadonlyMap<string, Uint8Array>;
  #sharedDigests: Promise<readonly string[]> | undefined;

  constructor(inputs: Inputs, { kernels, sha256 }: MergedPorts) {
    const { files, baseFiles: _, small, generated, notices, ...parts } = inputs;
    const { base, adapter } = parts;
    const values = new AdapterValues(adapter, kernels);
    this.notices = [...(adapter.notices ?? []), ...(base.notices ?? []), ...notices];
    this.place = adapter.place;
    this.#inputs = inputs;
    this.#sha256 = sha256;
    this.#rows = new MergedRows(adapter, values, kernels);
    this.#files = new Map(files.map((each) => [each.file, each]));
    this.#generated = new Map([...generated, [INDEX_FILE, encodeIndex(files)]]);
    const changes = files.flatMap(({ file, tensors }) =>
      tensors.filter(isChanged).map((tensor) => ({
        name: tensor.name,
        tensor,
        range: { file, offset: tensor.offset, bytes: tensor.bytes },
        findTrained: (signal: AbortSignal) => this.#rows.findTrained(tensor, base, signal),
      })),
    );
    const locate = this.#locate.bind(this);
    const all = files.flatMap(({ tensors }) => tensors);
    const estimateKept: MergedParts['estimateKept'] = (dtype, signal) =>
      this.#rows.estimateKept(all, base, dtype, signal);
    const findInBase: MergedParts['findInBase'] = ({ file, offset, bytes }) =>
      overlapping(this.#files.get(file)?.tensors ?? [], offset, offset + bytes).map(
        (one) => one.base,
      );
    this.merged = { ...parts, changes, locate, findInBase, estimateKept };
    this.remote = this.#joinRemotes();
  }

  async list(): Promise<readonly SourceEntry[]> {
    const { baseFiles, adapter, small, files } = this.#inputs;
    const select = async (source: Source, names: readonly string[]) => {
      const wanted = new Set(names);
      return (await source.list()).filter(({ file }) => wanted.has(file));
    };
    return [
      ...(await select(baseFiles, small.base)),
      ...(await select(adapter, small.adapter)),
      ...files.map(({ file, bytes }) => ({ file, bytes })),
      ...[...this.#generated].map(([file, { length }]) => ({ file, bytes: length })),
    ].sort((a, b) => (a.file < b.file ? -1 : 1));
  }

  read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    return this.#read(this.#inputs.base, file, offset, into, signal);
  }

  async digest(file: string, signal?: AbortSignal, onDone?: (bytes: number) => void) {
    const { base } = this.#inputs;
    const generated = this.#generated.get(file);
    if (generated !== undefined) return this.#sha256(generated).toHex();
    const merged = this.#files.get(file);
    if (merged === undefined) return await this.#owner(file).digest(file, signal, onDone);
    const report = (bytes: number) => onDone?.(Math.min(bytes, merged.bytes));
    const [own, [baseConfig = '', adapter = '', adapterConfig = '']] = await Promise.all([
      base.digest(merged.baseFile, signal, report),
      this.#digestShared(signal),
    ]);
    return mergedDigest(this.#sha256, MERGE_VERSION, {
      base: own,
      baseConfig,
      adapter,
      adapterConfig,
    });
  }

  async isAt(path: string): Promise<boolean> {
    const { base, adapter } = this.#inputs;
    return (await base.isAt?.(path)) === true || (await adapter.isAt?.(path)) === true;
  }

  async checkUnchanged(): Promise<void> {
    await this.#inputs.adapter.checkUnchanged();
    await this.#inputs.base.checkUnchanged();
  }

  async close(): Promise<void> {
    await this.#inputs.adapter.close().finally(() => this.#inputs.base.close());
  }

  /** Once for all files, which are hashed in parallel. */
  #digestShared(signal: AbortSignal | undefined): Promise<readonly string[]> {
    const { base, adapter, weightsFile } = this.#inputs;
    this.#sharedDigests ??= Promise.all([
      base.digest('config.json', signal),
      adapter.digest(weightsFile, signal),
      adapter.digest(ADAPTER_FILE, signal),
    ]).catch((error: unknown) => {
      this.#sharedDigests = undefined;
      throw error;
    });
    return this.#sharedDigests;
  }

  #owner(file: string): Source {
    const { baseFiles, adapter, small } = this.#inputs;
    return small.adapter.includes(file) ? adapter : baseFiles;
  }

  async #read(base: Pick<Source, 'read'>, ...wanted: Parameters<Source['read']>): Promise<void> {
    const [file, offset, into, signal] = wanted;
    const merged = this.#files.get(file);
    const head = merged?.header ?? this.#generated.get(file);
    if (head === undefined) return await this.#owner(file).read(...wanted);
    const end = offset + into.length;
    assert(end <= (merged?.bytes ?? head.length), `${file} is read within its length`);
    into.set(head.subarray(offset, end));
    for (const tensor of overlapping(merged?.tensors ?? [], offset, end)) {
      const from = Math.max(offset, tensor.offset);
      const part = into.subarray(from - offset, tensor.offset + tensor.bytes - offset);
      await this.#rows.read(tensor, base, from - tensor.offset, part, signal);
    }
  }

  #locate({ file, offset, bytes, rows }: Parameters<MergedParts['locate']>[0]): WeightPiece {
    const [tensor] = overlapping(this.#files.get(file)?.tensors ?? [], offset, offset + bytes);
    assert(tensor !== undefined, `a piece of ${file} is in a tensor`);
    const { base, saved, dtype, replacements, updates } = tensor;
    const stored = saved ?? base;
    const isStored = stored.dtype === dtype && replacements.length + updates.length === 0;
    const place = {
      file: stored.file,
      offset: stored.offset + offset - tensor.offset,
      bytes,
      rows,
    };
    const mapped = isStored ? mapPiece(this.#inputs[saved ? 'adapter' : 'base'], place) : undefined;
    return mapped ?? { rows, bytes, read: (at, into) => this.read(file, offset + at, into) };
  }

  /** A merged file is here when its file of the base model and the adapter are. */
  #joinRemotes(): RemoteFiles | undefined {
    const { base, adapter, weightsFile } = this.#inputs;
    const main = base.remote ?? adapter.remote;
    if (main === undefined) return undefined;
    const inBase = (files: readonly string[]): string[] =>
      files.flatMap((file) => this.#files.get(file)?.baseFile ?? []);
    return {
      repository: main.repository,
      commit: main.commit,
      folder: main.folder,
      hubUrl: main.hubUrl,
      notices: [...(adapter.remote?.notices ?? []), ...(base.remote?.notices ?? [])],
      missingBytes: async (files) =>
        ((await adapter.remote?.missingBytes([weightsFile])) ?? 0) +
        ((await base.remote?.missingBytes(inBase(files))) ?? 0),
      fetch: async (files, onBytes, signal) => {
        await adapter.remote?.fetch([weightsFile], onBytes, signal);
        await base.remote?.fetch(inBase(files), onBytes, signal);
      },
      read: (...wanted) => this.#read(base.remote ?? base, ...wanted),
      readUnverified: (...wanted) =>
        this.#read({ read: base.remote?.readUnverified ?? base.read.bind(base) }, ...wanted),
      cachedBytes: () => main.cachedBytes(),
      forget: async (isDry) => {
        await adapter.remote?.forget(isDry);
        await base.remote?.forget(isDry);
      },
    };
  }
}

/** The tensors with bytes in [start, end); they are in the order of their offsets. */
function overlapping(tensors: readonly PlacedTensor[], start: number, end: number): PlacedTensor[] {
  const findFirst = (isPast: (tensor: PlacedTensor) => boolean): number => {
    let [low, high] = [0, tensors.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const tensor = tensors[middle];
      if (tensor !== undefined && isPast(tensor)) high = middle;
      else low = middle + 1;
    }
    return low;
  };
  const first = findFirst(({ offset, bytes }) => offset + bytes > start);
  return tensors.slice(
    first,
    findFirst(({ offset }) => offset >= end),
  );
}
