/** Notices a write to a file in the data directory that a run has checked and goes on using. */

import { stat } from 'node:fs/promises';

/** Resolves to false if the file has been written to or deleted. */
export type FileWatch = () => Promise<boolean>;

/** Only the size and the mtime count, so `chmod -R` on the data directory costs no work. */
export function watchFile(path: string): FileWatch {
  const describe = (): Promise<string | undefined> =>
    stat(path, { bigint: true }).then(
      ({ size, mtimeNs }) => `${size} ${mtimeNs}`,
      () => undefined,
    );
  const pinned = describe();
  return async () => (await pinned) === (await describe());
}
