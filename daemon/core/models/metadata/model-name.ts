/**
 * Finds a model's name, and where it comes from.
 *
 *   --name, repository, card, folders, config.json ──▶ findName ──▶ ModelName
 *
 * The name goes into `general.name` and prefixes the names of the outputs. config.json comes last: a fine-tune
 * has the name of its base model there.
 */

import type { CalledModel } from '../../../../proto/requests/requests.ts';
import type { JsonObject } from '../../checkpoint/json.ts';

export interface ModelName extends CalledModel {
  /** The name as a file name prefix. */
  readonly stem: string;
  /** Set if nothing names the model itself, only what it was made from or where it is stored. */
  readonly isGuess?: true;
}

export interface NameSources {
  /** `--name`. */
  readonly typed: string | undefined;
  /** `org/name`, of a hub or of the hub's cache on this machine. */
  readonly repository: string | undefined;
  readonly card: unknown;
  readonly folder: string | undefined;
  /** Its parent folder. */
  readonly parent?: string;
  readonly config: JsonObject;
}

// Names that say where a checkpoint is, and not what it is; hub commit hashes are among them.
const LOCATION_NAMES =
  /^(?:[0-9a-f]{7,40}|main|snapshots?|outputs?|merged|final|best|last|latest|(?:checkpoint|ckpt|epoch|(?:global_?)?step)s?(?:[-_]?\d+|[-_](?:best|last|final))?)$/i;
// Folders that have many models, runs or other things.
const CONTAINER_FOLDERS =
  /^(?:models?|train(?:ed|er|ing)?(?:_output)?|runs?|results?|saves?|experiments?|work(?:space)?|data|disk|mnt|media|home|root|users?|opt|srv|var|te?mp|content|hf|hub|llms?|downloads?|desktop|documents)$/i;

/** Whether a folder's name says nothing of the model in it. */
export function isGenericFolder(name: string): boolean {
  return LOCATION_NAMES.test(name) || CONTAINER_FOLDERS.test(name);
}

/** Undefined only where the user's own name is a path, or has no character that a file name may have. */
export function findName(sources: NameSources): ModelName | undefined {
  const { typed, repository, card, folder = '', parent, config } = sources;
  if (typed !== undefined) {
    // A path is not meant as a name.
    const stem = /[/\\]/.test(typed) ? undefined : fileStemOf(typed);
    return stem === undefined ? undefined : { id: typed, from: 'option', stem };
  }
  const candidates: readonly (readonly [CalledModel['from'], string, 'guess'?])[] = [
    ['repository', lastPart(repository)],
    ['card', unlessPlace(cardName(card))],
    ['folder', LOCATION_NAMES.test(folder) ? '' : folder],
    ['config', unlessPlace(config['_name_or_path']), 'guess'],
    ['folder', unlessPlace(parent), 'guess'],
    ['config', lastPart(config['model_type']), 'guess'],
    ['config', 'model', 'guess'],
  ];
  for (const [from, id, guess] of candidates) {
    const stem = fileStemOf(id);
    if (stem !== undefined) return { id, from, stem, ...(guess && { isGuess: true }) };
  }
  return undefined;
}

/** The last component of a path or `org/name`; empty if it is not a string. */
function lastPart(name: unknown): string {
  return typeof name === 'string' ? name.replace(/^.*[/\\]/, '') : '';
}

function unlessPlace(name: unknown): string {
  const part = lastPart(name);
  return isGenericFolder(part) ? '' : part;
}

function cardName(card: unknown): unknown {
  const isMap = typeof card === 'object' && card !== null;
  const values = new Map<string, unknown>(isMap ? Object.entries(card) : []);
  return values.get('name') ?? values.get('model_name');
}

// Long enough for every name in use, short enough that an ftype and a part's number still fit.
const STEM_LENGTH_MAX = 128;

/** The text with a dash for each run of characters that a file name should not have. */
export function fileStemOf(text: string): string | undefined {
  const stem = text
    .replace(/[^A-Za-z0-9._-]+/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '')
    .slice(0, STEM_LENGTH_MAX)
    .replace(/[-.]+$/, '');
  return stem === '' ? undefined : stem;
}
