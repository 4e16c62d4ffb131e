/** Lists the open files of a Linux process. */

import { readdirSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';

/** Returns paths, and names such as `socket:[123]`. */
export function openFiles(pid: number): string[] {
  const directory = `/proc/${pid}/fd`;
  return readdirSync(directory).flatMap((fd) => {
    try {
      return readlinkSync(join(directory, fd));
    } catch (error) {
      // The descriptor was closed after it was listed.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
      throw error;
    }
  });
}
