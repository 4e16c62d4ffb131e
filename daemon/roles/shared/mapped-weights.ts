/** Keeps results from a changed source out of a forward pass, which maps its weights and so bypasses `Source.read`. */

import type { ForwardKernels, FragmentStore, PlacedWeight, Source } from '../../ports/index.ts';
import type { MappedPiece } from '../../ports/weight-piece.ts';

interface SourceRows {
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
  readonly rows: number;
}

/** @returns undefined if the source has no files on this machine */
export function mapPiece(
  source: Pick<Source, 'path' | 'partial' | 'checkUnchanged'>,
  { file, offset, bytes, rows }: SourceRows,
): MappedPiece | undefined {
  const downloaded = source.partial?.locate({ file, offset, bytes });
  if (downloaded !== undefined) return { ...downloaded, rows };
  const path = source.path?.(file);
  if (path === undefined) return undefined;
  return { path, offset, rows, checkUnchanged: () => source.checkUnchanged(file) };
}

/** Maps a piece that has been checked against its digests. */
export function mapStored(
  store: Pick<FragmentStore, 'path' | 'watch'>,
  { run, key }: { readonly run: string; readonly key: string },
  rows: number,
  offset = 0,
): MappedPiece {
  return { path: store.path(run, key), offset, rows, checkUnchanged: store.watch(run, key) };
}

/** Checks the weights' files after every call, also a failed one: a change explains a NaN or a short file. */
export function guardMappedWeights(kernels: ForwardKernels): ForwardKernels {
  return {
    isa: kernels.isa,
    threads: kernels.threads,
    sizeScratch: kernels.sizeScratch,
    runsOnGpu: async (layers) => (await kernels.runsOnGpu?.(layers)) === true,
    embed: (table, ...job) => kernels.embed(table, ...job).finally(createUnchangedCheck([table])),
    prepareLayer: async (layer, weights, ...rest) => {
      const check = createUnchangedCheck(weights);
      try {
        const prepared = await kernels.prepareLayer(layer, weights, ...rest);
        return {
          scratchBytes: (...size) => prepared.scratchBytes(...size),
          run: (...job) => prepared.run(...job).finally(check),
          close: () => prepared.close(),
        };
      } catch (error) {
        await check();
        throw error;
      }
    },
    unload: async () => await kernels.unload?.(),
    close: () => kernels.close(),
  };
}

function createUnchangedCheck(weights: readonly PlacedWeight[]): () => Promise<unknown> {
  const mapped = weights.flatMap(({ pieces }) => pieces).filter((piece) => 'path' in piece);
  const byPath = new Map(mapped.map((piece) => [piece.path, piece]));
  return () => Promise.all([...byPath.values()].map((piece) => piece.checkUnchanged?.()));
}
