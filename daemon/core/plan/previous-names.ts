/**
 * The names that earlier versions gave to the outputs of an unnamed model.
 *
 *   Checkpoint ──▶ previousNames ──▶ previousFiles ──▶ files whose blocks a run may reuse
 *
 * A name alone decides nothing: roles/outputs/reuse-blocks.ts validates a file by the ids of its units.
 */

import type { Checkpoint } from '../checkpoint/checkpoint.ts';

/**
 * Earlier names of the model: 0.1.0 took its repository, or only the config.
 * @param repository without its owner, if the source is from a hub
 */
export function previousNames(
  checkpoint: Pick<Checkpoint, 'config'> | undefined,
  repository: string | undefined,
): string[] {
  if (repository !== undefined) return [repository];
  if (checkpoint === undefined) return [];
  const { config } = checkpoint;
  const stated = [config['_name_or_path'], config['model_type']].find(
    (value) => typeof value === 'string' && value !== '',
  );
  return [String(stated ?? 'model').replace(/^.*[/\\]/, '')];
}

/**
 * Earlier names of an output.
 * @param name the model's name, which prefixes the output's
 */
export function previousFiles(file: string, name: string, previous: readonly string[]): string[] {
  if (!file.startsWith(`${name}-`)) return [];
  return previous.filter((each) => each !== name).map((each) => each + file.slice(name.length));
}
