/**
 * Fake held outputs: what one machine's disk holds of other machines' outputs, as
 * adapters/disk/held-outputs.ts has it.
 */

import type { HeldOutputs } from '../../../daemon/ports/index.ts';
import type { Process } from '../world.ts';
import type { FakeDisk } from './disk.ts';

/** @param expected the release at the top of the disk; others, such as drafts, get a folder */
export function fakeHeldOutputs(disk: FakeDisk, process: Process, expected: string): HeldOutputs {
  const folderOf = (release: string): string => (release === expected ? '' : `${release}/`);
  return {
    list: () =>
      process.later(1, 'list outputs', () =>
        [...disk.outputs.entries].map(([path, { length }]) => {
          const [name = '', release = expected] = path.split('/').reverse();
          return { release, file: name.replace(/\.part$/, ''), bytes: length };
        }),
      ),
    open: async (release) => disk.openFor(process, folderOf(release)),
    path: (_, file) => `${process.name}/${file}`,
    remove: (release, file) =>
      process.later(1, `remove ${file}`, () => disk.remove(folderOf(release) + file)),
  };
}
