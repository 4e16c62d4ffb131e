/**
 * Reads an importance matrix, in either format, for the tensors of one model.
 *
 *   file ──▶ index and numbers (read-imatrix.ts), entry by entry ─┐
 *   measured or merged ImportanceMatrix ──────────────────────────┴▶ Importance
 *                                                (core/importance/importance.ts)
 *
 * Entries without a tensor in the model are checked and dropped, so a file takes no more memory
 * than the weights of the model's own tensors.
 */

import {
  chooseEntries,
  type EntryFilters,
  type ImportanceEntry,
} from '../../core/importance/entries.ts';
import {
  servedBy,
  TensorFit,
  TIED,
  type WeightedTensor,
} from '../../core/importance/fit-tensors.ts';
import type {
  ColumnNumbers,
  Importance,
  TensorImportance,
} from '../../core/importance/importance.ts';
import {
  baseNameOf,
  type ImportanceMatrix,
  type MatrixEntry,
} from '../../core/importance/importance-matrix.ts';
import { meansOf } from '../../core/importance/means.ts';
import { estimatePeak } from '../../core/importance/overflow.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import type { Kernels, PageOut } from '../../ports/index.ts';
import type { OpenFile } from './read-given-file.ts';
import { withMatrix } from './read-imatrix.ts';

interface ImportanceRequest {
  /** An absolute path. */
  readonly path: string;
  /** The path as the user typed it. */
  readonly given: string;
  readonly filters: EntryFilters;
  /** Whether to read the means too, which doubles the memory. */
  readonly readsMeans?: boolean;
}

export interface ImportancePorts {
  readonly openFile: OpenFile;
  readonly splitPath: (path: string) => { file: string };
  readonly kernels: Pick<Kernels, 'sha256'>;
  /** Without it all weights are in memory. */
  readonly pageOut?: PageOut | undefined;
}

/**
 * @param tensors of the model
 * @throws FaultError QD-43xx, and QD-31xx for a damaged GGUF
 */
export async function openImatrix(
  { path, given, filters, readsMeans }: ImportanceRequest,
  tensors: readonly WeightedTensor[],
  ports: ImportancePorts,
): Promise<Importance> {
  const { openFile, splitPath } = ports;
  return await withMatrix(openFile, { path, file: given }, async ({ index, numbers, divisor }) => {
    const { entries, datasets, chunks } = index;
    const source = {
      entries,
      datasets,
      chunks,
      sums: (entry: ImportanceEntry) => numbers(entry.sums),
      signed: ({ signed }: ImportanceEntry) => (readsMeans && signed ? numbers(signed) : undefined),
      divisor,
    };
    return await importanceFrom(
      source,
      { file: splitPath(path).file, given, filters },
      tensors,
      ports,
    );
  });
}

/**
 * The same for a matrix that is not in a file.
 * @param request.file the name that its file has or would have, which the outputs mention
 * @throws FaultError bothFilters, nothingLeft
 */
export async function useMatrix(
  { entries, datasets, chunkCount }: ImportanceMatrix,
  request: MatrixRequest,
  tensors: readonly WeightedTensor[],
  ports: Pick<ImportancePorts, 'kernels' | 'pageOut'>,
): Promise<Importance> {
  const source: MatrixSource<MatrixEntry> = {
    entries,
    // As a file would contain them: names without folders, numbers in binary32.
    datasets: datasets.map(baseNameOf),
    chunks: chunkCount,
    sums: async ({ sums }) => sums,
    divisor: async ({ counts }) => Float32Array.from(counts),
  };
  return await importanceFrom(source, request, tensors, ports);
}

type MatrixRequest = Pick<Importance, 'file' | 'given'> & { readonly filters: EntryFilters };

/** Reads the numbers of entries. */
interface MatrixSource<E extends { readonly name: string }> {
  readonly entries: readonly E[];
  readonly datasets: readonly string[];
  readonly chunks: number;
  sums(entry: E): Promise<Float32Array>;
  signed?(entry: E): Promise<Float32Array> | undefined;
  divisor(entry: E): Promise<Float32Array | number>;
}

async function importanceFrom<E extends { readonly name: string }>(
  source: MatrixSource<E>,
  { file, given, filters }: MatrixRequest,
  tensors: readonly WeightedTensor[],
  ports: Pick<ImportancePorts, 'kernels' | 'pageOut'>,
): Promise<Importance> {
  const entries = chooseEntries(servedBy(source.entries, tensors), filters);
  const fit = new TensorFit(given, tensors);
  const fitted = new Map<string, TensorImportance>();
  const digested = new WeakMap<Float32Array, TensorImportance>();
  for (const { name, entry } of entries) {
    const sums = await source.sums(entry);
    const divisor = await source.divisor(entry);
    const weighted = fit.fit(name, sums, divisor);
    if (weighted === undefined) continue;
    const { tensor, weights, slices } = weighted;
    const counts = typeof divisor === 'number' ? undefined : divisor;
    const tokensMin = counts?.toSorted()[0];
    const known = digested.get(weights);
    const kept =
      known?.digests.length === slices
        ? known
        : {
            ...(await keep(weights, slices, ports)),
            peak: estimatePeak(weights, slices, counts, source.chunks),
          };
    digested.set(weights, kept);
    const signed = await source.signed?.(entry);
    // An entry that lists the runs of a matrix one by one has more numbers than the tensor has weights.
    const means =
      counts && signed?.length === weights.length
        ? await keep(
            meansOf({ file: given, tensor: name, sums: signed, counts, weights }),
            slices,
            ports,
          )
        : undefined;
    fitted.set(tensor, { ...kept, tokensMin, ...(means && { means }) });
  }
  const tied = fitted.get(TIED);
  fitted.delete(TIED);
  return {
    file,
    given,
    entries: new Set(entries.map(({ entry }) => entry)).size,
    dataset: source.datasets[0],
    chunks: source.chunks,
    tensors: fitted,
    tied,
    ...fit.findings(),
  };
}

async function keep(
  numbers: Float32Array,
  slices: number,
  { kernels, pageOut }: Pick<ImportancePorts, 'kernels' | 'pageOut'>,
): Promise<ColumnNumbers> {
  return {
    weights: (await pageOut?.(numbers)) ?? numbers,
    digests: await digestsOf(numbers, slices, kernels),
  };
}

function digestsOf(
  weights: Float32Array,
  slices: number,
  kernels: ImportancePorts['kernels'],
): Promise<Uint8Array[]> {
  const bytes = numberBytes(weights);
  const each = bytes.length / slices;
  return Promise.all(
    Array.from({ length: slices }, (_, slice) =>
      kernels.sha256(bytes.subarray(slice * each, (slice + 1) * each)),
    ),
  );
}
