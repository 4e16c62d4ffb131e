/**
 * Authenticates both ends of the local API on Windows, where any user can list named pipes and take a free name.
 * Linux and macOS use it too if the data directory cannot hold a socket.
 *
 *   DATA/api.sock has an id ──▶ PROFILE/PIPE_TOKENS_FOLDER/<id> has the pipe's name and two tokens
 *   the client sends its token ──▶ the daemon answers with its own ──▶ HTTP
 *
 * Each daemon draws new tokens. Whoever takes over the pipe of a dead one learns a useless client token, and cannot
 * answer. The tokens are in the user's profile because a data directory may be on a disk without permissions.
 */

/** Relative to the user's home. */
export const PIPE_TOKENS_FOLDER = 'AppData/Local/quantd/Tokens';
/** The same on Linux and macOS, where it also holds the sockets. */
export const SOCKETS_FOLDER = '.local/state/quantd';
export const PIPE_ID: RegExp = /^[0-9a-f]{32}$/;

export interface PipeTokens {
  readonly pipe: string;
  readonly clientToken: string;
  readonly daemonToken: string;
}

/** The part of Node's socket that the handshake uses. */
interface PipeSocket {
  write(text: string): unknown;
  read(bytes: number): Uint8Array | null;
  destroy(): unknown;
  on(event: 'readable' | 'close' | 'error', listener: () => void): unknown;
  off(event: 'readable' | 'close', listener: () => void): unknown;
}

interface ClientSystem<Socket> {
  readonly tokensFolder: string;
  readText(path: string): Promise<string>;
  connect(pipe: string): Socket;
}

// A daemon that plans a large model may not answer for a while.
const HANDSHAKE_MS_MAX = 60_000;

/** @throws an error with the code ENOENT or ECONNREFUSED, unless this user's daemon answers */
export async function connectToPipe<Socket extends PipeSocket>(
  path: string,
  { tokensFolder, readText, connect }: ClientSystem<Socket>,
): Promise<Socket> {
  const id = await readText(path);
  if (PIPE_ID.test(id)) {
    const tokens: PipeTokens = JSON.parse(await readText(`${tokensFolder}/${id}`));
    const socket = connect(tokens.pipe);
    socket.write(tokens.clientToken);
    if (await receiveToken(socket, tokens.daemonToken)) return socket;
  }
  throw Object.assign(new Error(`no daemon of this user answers at ${path}`), {
    code: 'ECONNREFUSED',
  });
}

/** Reads a token, and destroys the socket unless it is the expected one. */
export function receiveToken(socket: PipeSocket, expected: string): Promise<boolean> {
  return new Promise((resolve) => {
    const finish = (isValid: boolean): void => {
      clearTimeout(timer);
      socket.off('readable', read);
      socket.off('close', fail);
      if (!isValid) socket.destroy();
      resolve(isValid);
    };
    const fail = (): void => finish(false);
    const read = (): void => {
      const received = socket.read(expected.length);
      if (received !== null) finish(equalsInConstantTime(received, expected));
    };
    const timer = setTimeout(fail, HANDSHAKE_MS_MAX);
    socket.on('readable', read);
    socket.on('close', fail);
    // `close` follows every error.
    socket.on('error', () => undefined);
  });
}

function equalsInConstantTime(bytes: Uint8Array, text: string): boolean {
  const difference = bytes.reduce((bits, byte, at) => bits | (byte ^ text.charCodeAt(at)), 0);
  return difference === 0 && bytes.length === text.length;
}
