/**
 * Fake held outputs: what one machine's disk holds of other machines' outputs, as
 * adapters/disk/held-outputs.ts has it.
 */

import type { HeldOutputs } from '../../../daemon/ports/index.ts';
import type { Process } from '../world.ts';
import type { FakeDisk } from './disk.ts';

/** @param release the only one there is in a simulated run */
export function fakeHeldOutputs(disk: FakeDisk, process: Process, release: string): HeldOutputs {
  return {
    list: () =>
      process.later(1, 'list outputs', () =>
        [...disk.outputs.entries].map(([name, { length }]) => {
          return { release, file: name.replace(/\.part$/, ''), bytes: length };
        }),
      ),
    open: async () => disk.openFor(process),
    path: (_, file) => `${process.name}/${file}`,
    remove: (_, file) => process.later(1, `remove ${file}`, () => disk.remove(file)),
  };
}
