/**
 * Finds the directory of a run's outputs, and those that earlier versions, which named models differently,
 * would have used.
 *
 *   request, source ──▶ placesOf ──▶ directory, previous directories ──▶ placesInUse ──▶ those with outputs
 */

import type { OutputRequest } from '../../core/plan/plan.ts';
import { previousNames } from '../../core/plan/previous-names.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { Run, RunPorts } from './run-ports.ts';

export type OutputPlaces = Pick<Run, 'place' | 'previous'>;

export function placesOf(
  request: Run['request'],
  { checkpoint }: DescribedSource,
  { remote }: Source,
  { splitPath }: Pick<RunPorts, 'splitPath'>,
): OutputPlaces & { readonly previousNames: readonly string[] } {
  const repository = remote?.repository.replace(/^.*\//, '');
  const named = request.name;
  const names = named === undefined ? previousNames(checkpoint, repository) : [named];
  const own = request.kind === 'convert' ? splitPath(request.out).directory : request.out;
  return { previousNames: names, place: own, previous: [] };
}

/** A release has a folder of its own below `out`, named after its model. */
export function releasePlaces(out: string, name: string, names: readonly string[]): OutputPlaces {
  const folderOf = (model: string): string => `${out}/${model}-GGUF`;
  return { place: folderOf(name), previous: names.filter((each) => each !== name).map(folderOf) };
}

/** The previous directories that have any of the outputs, finished or not. */
export async function placesInUse(
  { previous }: Pick<OutputPlaces, 'previous'>,
  outputs: readonly Pick<OutputRequest, 'previousFiles'>[],
  { freeSpaceOf }: Pick<RunPorts, 'freeSpaceOf'>,
): Promise<readonly string[]> {
  const files = outputs.flatMap(({ previousFiles = [] }) => previousFiles);
  const spaces = await Promise.all(previous.map((place) => freeSpaceOf(place, files)));
  return previous.filter((_, index) => (spaces[index]?.allocatedBytes ?? 0) > 0);
}
