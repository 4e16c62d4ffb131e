/** Finds the stored bytes behind a source's weights. An adapter's merged files are computed from its base model's. */

import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { tensorsOf } from '../../core/models/families.ts';
import type { Forward } from '../../core/models/forward.ts';
import { type LayerWindow, type LocateRange, smallestWindows } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { measuredOf } from '../pass/measure-source.ts';

export function findWeightSource(source: Source): Source {
  return source.merged?.base ?? source;
}

export function listWeightFiles(
  { merged }: Source,
  { files }: DescribedSource,
): readonly SourceFile[] {
  return merged?.baseTensors.files ?? files;
}

export function createLocator({ merged }: Pick<Source, 'merged'>): LocateRange {
  return merged?.findInBase ?? ((range) => [range]);
}

/** @param forward undefined if the run has no pass */
export function cutWindows(
  source: Source,
  described: DescribedSource,
  forward: Forward | undefined,
): LayerWindow[] {
  const runnable = forward && {
    forward,
    tensors: [...tensorsOf(measuredOf(described)), ...described.whole.tensors],
  };
  return smallestWindows(modelRead(described).tensors, runnable, createLocator(source));
}
