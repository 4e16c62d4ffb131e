/** The local API over a Unix socket. If the disk cannot hold or protect one, as with exFAT, it is in the user's home. */

import { once } from 'node:events';
import { chmod, rm, stat } from 'node:fs/promises';
import { connect } from 'node:net';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { SOCKETS_FOLDER } from '../../../proto/system/pipe-handshake.ts';
import { NamedPipe } from './named-pipe.ts';
import type { LocalApiTransport } from './system-interface.ts';

export const unixSocket: LocalApiTransport = {
  // The limit on macOS, without the terminating NUL.
  pathBytesMax: 103,
  listen: async (server, path) => {
    await rm(path, { force: true });
    const close = () => new Promise<void>((resolve) => server.close(() => resolve()));
    try {
      await once(server.listen(path), 'listening');
      await chmod(path, 0o600);
      return close;
    } catch {
      // Each file system has its own error code for this.
      if (server.listening) await close();
      await rm(path, { force: true });
      return openFallback().listen(server, path);
    }
  },
  connect: async (path) => {
    if ((await stat(path)).isFile()) return openFallback().connect(path);
    const socket = connect(path);
    await once(socket, 'connect');
    return socket;
  },
};

function openFallback(): LocalApiTransport {
  const folder = join(homedir(), SOCKETS_FOLDER);
  return new NamedPipe(folder, join(folder, 'api-'));
}
