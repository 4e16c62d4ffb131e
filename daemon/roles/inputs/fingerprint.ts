/** Computes the SHA-256 of the source's files, which is part of every unit id. */

import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { Model } from '../../core/models/family.ts';
import { listRanges } from '../../core/models/row-groups.ts';
import type { Source } from '../../ports/index.ts';
import type { Progress } from '../shared/progress.ts';

/** The digest of every file with a wanted tensor. */
export async function fingerprint(
  source: Source,
  model: Model,
  all: readonly SourceFile[],
  progress: Progress,
  drain: AbortSignal,
): Promise<Map<string, string>> {
  return digestFiles(source, wantedFiles(model, all), progress, drain);
}

/** The digest of each file, computed in parallel. */
export async function digestFiles(
  source: Pick<Source, 'digest'>,
  files: readonly SourceFile[],
  progress: Progress,
  drain: AbortSignal,
): Promise<Map<string, string>> {
  progress.begin(
    'fingerprint',
    files.reduce((sum, { bytes }) => sum + bytes, 0),
  );
  const digests = await Promise.all(
    files.map(async ({ file, bytes }) => {
      let counted = 0;
      const count = (done: number): void => {
        progress.add(done - counted);
        counted = done;
      };
      const digest = await source.digest(file, drain, (done) => done > counted && count(done));
      count(bytes);
      return [file, digest] as const;
    }),
  );
  return new Map(digests);
}

/** The files with a wanted tensor. */
export function wantedFiles(model: Model, all: readonly SourceFile[]): SourceFile[] {
  const wanted = new Set(model.tensors.flatMap(listRanges).map(({ file }) => file));
  return all.filter(({ file }) => wanted.has(file));
}

/**
 * Starts hashing the largest of these files, which takes longest. The others would compete with the run's benchmarks.
 * @returns the source's `digest`, which joins that work
 */
export function hashAhead(
  source: Pick<Source, 'digest'>,
  files: readonly SourceFile[],
  signal: AbortSignal,
): Pick<Source, 'digest'> {
  const [largest] = files.toSorted((a, b) => b.bytes - a.bytes);
  if (largest === undefined) return source;
  let report: ((bytes: number) => void) | undefined;
  const hashing = source.digest(largest.file, signal, (bytes) => report?.(bytes));
  // A run that gets as far as its digests reports the error.
  hashing.catch(() => undefined);
  return {
    digest: (file, drain, onDone) => {
      if (file !== largest.file) return source.digest(file, drain, onDone);
      report = onDone;
      return hashing;
    },
  };
}
