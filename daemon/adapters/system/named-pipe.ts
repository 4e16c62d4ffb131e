/** The local API over a named pipe, or a socket outside the data directory. Read next: proto/system/pipe-handshake.ts. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import type { Server } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import {
  connectToPipe,
  PIPE_ID,
  type PipeTokens,
  receiveToken,
} from '../../../proto/system/pipe-handshake.ts';
import type { LocalApiTransport } from './system-interface.ts';

const PIPE_PREFIX = String.raw`\\.\pipe\quantd-`;

const randomHex = (bytes: number): string => randomBytes(bytes).toString('hex');
const readText = (path: string): Promise<string> => readFile(path, 'utf8');

export class NamedPipe implements LocalApiTransport {
  readonly pathBytesMax: number = Number.POSITIVE_INFINITY;
  readonly #tokensFolder: string;
  readonly #prefix: string;

  /** @param tokensFolder a folder that only this user can read */
  constructor(tokensFolder: string, prefix: string = PIPE_PREFIX) {
    this.#tokensFolder = tokensFolder;
    this.#prefix = prefix;
  }

  async listen(server: Server, path: string): Promise<() => Promise<void>> {
    const id = randomHex(16);
    const tokens: PipeTokens = {
      pipe: this.#prefix + id,
      clientToken: randomHex(32),
      daemonToken: randomHex(32),
    };
    const admit = async (socket: Socket): Promise<void> => {
      if (!(await receiveToken(socket, tokens.clientToken))) return;
      server.emit('connection', socket);
      socket.write(tokens.daemonToken);
    };
    await mkdir(this.#tokensFolder, { recursive: true, mode: 0o700 });
    const listener = createServer((socket) => void admit(socket));
    await once(listener.listen(tokens.pipe), 'listening');

    await this.#removeTokens(await readText(path).catch(() => ''));
    await writeFile(join(this.#tokensFolder, id), JSON.stringify(tokens), { mode: 0o600 });
    await writeFile(path, id);
    return async () => {
      await this.#removeTokens(id);
      await new Promise((resolve) => listener.close(resolve));
    };
  }

  connect(path: string): Promise<Socket> {
    return connectToPipe(path, { tokensFolder: this.#tokensFolder, readText, connect });
  }

  /** Tokens that stay behind are harmless. */
  async #removeTokens(id: string): Promise<void> {
    if (PIPE_ID.test(id)) await rm(join(this.#tokensFolder, id)).catch(() => undefined);
  }
}
