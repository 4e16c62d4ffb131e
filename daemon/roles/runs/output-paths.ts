/**
 * Finds the directory of a run's outputs, and those that earlier versions, which named models differently,
 * would have used.
 *
 *   request, source ──▶ findDestination ──▶ directory, previous directories ──▶ findDirsInUse ──▶ those with outputs
 */

import type { OutputRequest } from '../../core/plan/plan.ts';
import { previousNames } from '../../core/plan/previous-names.ts';
import type { OutputsRequest } from '../../core/run/outputs.ts';
import type { Destination } from '../../core/run/run-spec.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { RunPorts } from './run-ports.ts';

export interface NamedDestination extends Destination {
  /** What earlier versions would have called the model. */
  readonly previousNames: readonly string[];
}

export function findDestination(
  request: OutputsRequest,
  { checkpoint }: DescribedSource,
  { remote }: Source,
  { splitPath }: Pick<RunPorts, 'splitPath'>,
): NamedDestination {
  const repository = remote?.repository.replace(/^.*\//, '');
  const named = request.name;
  const names = named === undefined ? previousNames(checkpoint, repository) : [named];
  const outDir = request.kind === 'convert' ? splitPath(request.out).directory : request.out;
  return { outDir, previousDirs: [], previousNames: names, isRelease: false };
}

/** A release has a folder of its own below `out`, named after its model. */
export function releaseDestination(
  out: string,
  name: string,
  names: readonly string[],
): NamedDestination {
  const folderOf = (model: string): string => `${out}/${model}-GGUF`;
  const previousDirs = names.filter((each) => each !== name).map(folderOf);
  return { outDir: folderOf(name), previousDirs, previousNames: names, isRelease: true };
}

/** The previous directories that have any of the outputs, finished or not. */
export async function findDirsInUse(
  { previousDirs }: Pick<Destination, 'previousDirs'>,
  outputs: readonly Pick<OutputRequest, 'previousFiles'>[],
  { freeSpaceOf }: Pick<RunPorts, 'freeSpaceOf'>,
): Promise<readonly string[]> {
  const files = outputs.flatMap(({ previousFiles = [] }) => previousFiles);
  const spaces = await Promise.all(previousDirs.map((directory) => freeSpaceOf(directory, files)));
  return previousDirs.filter((_, index) => (spaces[index]?.allocatedBytes ?? 0) > 0);
}
