/** Reads single files near an adapter without listing their folder, which may be a home directory. */

import { FaultError } from '../../../proto/fault.ts';
import type { Source } from '../../ports/index.ts';

/** Opens a folder, a file or a repository as it is. */
export type Open = (source: string) => Promise<Source>;

export async function openIfPresent(path: string, open: Open): Promise<Source | undefined> {
  try {
    return await open(path);
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

/** Presents files as part of a local folder, so that a release records them with it. */
export function addFiles(folder: Source, files: ReadonlyMap<string, Source>): Source {
  const all = [folder, ...files.values()];
  const forAll = <Result>(work: (source: Source) => Result) => Promise.all(all.map(work));
  return {
    notices: folder.notices,
    place: folder.place,
    path: folder.path?.bind(folder),
    list: async () =>
      (await forAll((each) => each.list())).flat().sort((a, b) => (a.file < b.file ? -1 : 1)),
    read: (file, ...rest) => (files.get(file) ?? folder).read(file, ...rest),
    digest: (file, ...rest) => (files.get(file) ?? folder).digest(file, ...rest),
    isAt: async (path) => (await forAll((each) => each.isAt?.(path))).includes(true),
    checkUnchanged: async () => {
      await forAll((each) => each.checkUnchanged());
    },
    close: async () => {
      await forAll((each) => each.close());
    },
  };
}
