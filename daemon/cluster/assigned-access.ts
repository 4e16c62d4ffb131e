/** Decides what a whole run of another machine may use of this one: which hub, which repository, and how much disk. */

import { join } from 'node:path';
import { ASSIGNMENTS_FOLDER } from '../../proto/assignment.ts';
import type { Hello } from '../../proto/peer/peer-messages.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { allocatedBytes } from '../adapters/disk/file-access.ts';
import { outputFreeSpace } from '../adapters/disk/output-files.ts';
import { transportFor, withoutToken } from '../adapters/hub/hub-origin.ts';
import type { Allowance } from '../adapters/hub/open-hub.ts';
import { pinnedSource } from '../core/spread/assignment.ts';
import type { Source } from '../ports/index.ts';
import type { SourceOptions } from '../roles/runs/run-ports.ts';
import type { Calls } from '../roles/spread/builder.ts';
import type { GuestWorker } from '../roles/worker/guest-worker.ts';

interface AccessParts {
  readonly settings: { readonly hub: HubAccess; readonly dataDirectory: string };
  readonly hello: Pick<Hello, 'diskBytes'>;
  readonly guest: Pick<GuestWorker, 'isGuest' | 'download'>;
  /** Whether this machine's user has a run of their own. */
  readonly isBusy: () => boolean;
  /** Opens a source as it is: the base model of an adapter could be any path or repository. */
  readonly open: (
    source: string,
    options: SourceOptions & { allowance?: Allowance },
  ) => Promise<Source>;
}

export function assignedAccess(parts: AccessParts): Calls['accessTo'] {
  const { settings, hello, guest, isBusy, open } = parts;
  const unusedBytes = async (): Promise<number> => {
    const taken = await allocatedBytes(join(settings.dataDirectory, ASSIGNMENTS_FOLDER)).catch(
      () => 0,
    );
    return Math.max(0, hello.diskBytes - taken);
  };
  return async (origin, { file, texts }) => {
    if (isBusy()) throw new Error('it has a run of its own');
    if (guest.isGuest && texts.length > 0) throw new Error('a guest takes no calibration texts');
    // They are stored before the run checks its disk.
    const textBytes = texts.reduce((sum, { bytes }) => sum + bytes, 0);
    if (textBytes > (await unusedBytes()))
      throw new Error(`the calibration texts have ${textBytes} bytes, more than its --disk leaves`);
    const source = pinnedSource(origin, file);
    const hub = guest.isGuest ? withoutToken(settings.hub) : settings.hub;
    transportFor(origin, hub);
    const allowance: Allowance | undefined = guest.isGuest
      ? (bytes) => guest.download(origin, bytes)
      : undefined;
    return {
      hub,
      ports: {
        openSource: async (name, options) => {
          if (name !== source) throw new Error('the run names another source');
          return await open(name, { ...options, hub, allowance });
        },
        freeSpaceOf: async (directory, files) => {
          const space = await outputFreeSpace(directory, files);
          return space && { ...space, freeBytes: Math.min(space.freeBytes, await unusedBytes()) };
        },
      },
    };
  };
}
