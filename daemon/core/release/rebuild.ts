/**
 * Turns a lockfile into the request that rebuilds its release.
 *
 *   PureLock + where its inputs are on this machine ──▶ requestFromLock ──▶ ReleaseRequest
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_FILE, type LockedText, type PureLock } from '../../../proto/formats/lockfile.ts';
import { listAllowedDefects } from '../../../proto/formats/upgrade-lockfile.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { releaseFaults } from './faults.ts';

export interface RebuildPaths {
  /** With how it is reached, where it is a repository. */
  readonly source: Pick<ReleaseRequest, 'source' | 'base' | 'hub' | 'keepSource'>;
  /** The source of the MTP head, if the release has one. */
  readonly mtp?: string;
  /** Absolute path of the directory that gets the folder of the release. */
  readonly out: string;
  /** The paths of the calibration texts, in the order of the lockfile. */
  readonly texts: readonly string[];
  /** The path of the imatrix, if it was given and not computed. */
  readonly imatrix: string | undefined;
}

export function requestFromLock(lock: PureLock, paths: RebuildPaths): ReleaseRequest {
  const { calibration, imatrix } = lock;
  const { source, mtp, out } = paths;
  const request = {
    ...lock.options,
    ...source,
    ...(mtp && { mtp }),
    kind: 'release',
    out,
    allow: listAllowedDefects(lock),
    lockedKv: lock.options.overrideKv,
    overwrite: false,
  } satisfies Partial<ReleaseRequest>;
  if (calibration !== undefined) {
    const texts = textsOf(lock);
    const { mixed, ...options } = calibration.options;
    const files = paths.texts.map((path, index) => {
      const { name, tokens, chat } = texts[index] ?? {};
      return { path, given: name ?? path, tokens, chat, blended: mixed };
    });
    return {
      ...request,
      calibration: { ...options, files, default: false, replicas: 1 },
    };
  }
  if (imatrix === undefined || paths.imatrix === undefined) return request;
  return { ...request, imatrix: { path: paths.imatrix, given: imatrix.name } };
}

/** All texts in their order; one that is private has no file in the release. */
export function textsOf({
  calibration,
}: Pick<PureLock, 'calibration'>): readonly (LockedText & { readonly file?: string })[] {
  return [...(calibration?.texts ?? []), ...(calibration?.privateTexts ?? [])];
}

/** A prefix that is safe in a file or folder name on any system, and cannot escape the folder. */
export const PLAIN_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/;

/** What the folder of the release is called. @throws FaultError badLock if it is not a valid name */
export function folderName({ options }: PureLock): string {
  // It becomes part of a path before the source has been asked.
  if (PLAIN_NAME.test(options.name)) return `${options.name}-GGUF`;
  const why = `options.name: ${JSON.stringify(options.name)} is not a valid file name`;
  throw new FaultError(releaseFaults.badLock, { file: LOCK_FILE, why });
}
