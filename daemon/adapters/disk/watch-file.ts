/** Notices a write to a file in the data directory that a run has checked and goes on using. */

import { stat } from 'node:fs/promises';
import { type FileIdentity, identityOf } from './source/file-identity.ts';
import { hasSameCtime } from './source/own-links.ts';

/** `touched` means that only the ctime has moved: by chmod, or by a write whose mtime was restored. */
export type FileWatch = () => Promise<'unchanged' | 'touched' | 'changed'>;

export function watchFile(path: string): FileWatch {
  const identify = (): Promise<FileIdentity | undefined> =>
    stat(path, { bigint: true }).then(identityOf, () => undefined);
  const pinned = identify();
  return async () => {
    const [before, after] = [await pinned, await identify()];
    if (before?.bytes !== after?.bytes || before?.mtimeNs !== after?.mtimeNs) return 'changed';
    return before && after && !hasSameCtime(before, after) ? 'touched' : 'unchanged';
  };
}
