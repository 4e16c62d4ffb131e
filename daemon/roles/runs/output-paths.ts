/**
 * Output places: the directory of a run's outputs, and those where earlier versions, which named the
 * model otherwise, would have put them.
 *
 *   request, source ──▶ placesOf ──▶ directory, former directories ──▶ placesInUse ──▶ those with outputs
 */

import type { OutputRequest } from '../../core/plan/plan.ts';
import { formerNames } from '../../core/plan/previous-names.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { Run, RunPorts } from './run-ports.ts';

export type OutputPlaces = Pick<Run, 'place' | 'former'>;

/** Takes the model's name, and the names that earlier versions gave it. */
export type ChoosePlaces = (name: string, formerNames: readonly string[]) => OutputPlaces;

/** @param choose replaces the directory that the request names */
export function placesOf(
  request: Run['request'],
  { name, checkpoint }: DescribedSource,
  { remote }: Source,
  { splitPath }: Pick<RunPorts, 'splitPath'>,
  choose?: ChoosePlaces,
): OutputPlaces & { readonly formerNames: readonly string[] } {
  const repository = remote?.repository.replace(/^.*\//, '');
  const named = request.name;
  const names = named === undefined ? formerNames(checkpoint, repository) : [named];
  const own = request.kind === 'convert' ? splitPath(request.out).directory : request.out;
  return { formerNames: names, ...(choose?.(name, names) ?? { place: own, former: [] }) };
}

/** The former directories that have any of the outputs, finished or not. */
export async function placesInUse(
  { former }: Pick<OutputPlaces, 'former'>,
  outputs: readonly Pick<OutputRequest, 'formerFiles'>[],
  { roomOf }: Pick<RunPorts, 'roomOf'>,
): Promise<readonly string[]> {
  const files = outputs.flatMap(({ formerFiles = [] }) => formerFiles);
  const rooms = await Promise.all(former.map((place) => roomOf(place, files)));
  return former.filter((_, index) => (rooms[index]?.allocatedBytes ?? 0) > 0);
}
