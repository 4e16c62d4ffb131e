/** Installs the real Ollama from conda-forge into build/, and runs it on loopback with a home of its own. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { vi } from 'vitest';
import { root } from '../support/built.ts';
import { untilWeDie, whyFails } from '../support/privileges.ts';

const prefixOf = (version: string): string => join(root, 'build', 'ollama', version);
const programOf = (version: string): string => join(prefixOf(version), 'bin', 'ollama');

/** Whether to skip the tests of a version because it cannot be installed; the reason is printed. */
export function isWithoutOllama(version: string): boolean {
  if (existsSync(programOf(version))) return false;
  const install = ['create', '-q', '-y', '-p', prefixOf(version), '--override-channels'];
  const reason =
    process.platform === 'linux'
      ? whyFails('micromamba', ...install, '-c', 'conda-forge', `ollama=${version}=cpu*`)
      : 'this system is not Linux';
  if (reason !== undefined) console.warn(`Ollama ${version}: left out, ${reason}`);
  return reason !== undefined;
}

export interface OllamaServer {
  /** For OLLAMA_HOST. */
  readonly host: string;
  /** POST, or GET without a body. @throws if Ollama answers with an error */
  ask<Answer>(path: string, body?: object): Promise<Answer>;
  stop(): Promise<void>;
}

export async function startOllama(version: string, home: string): Promise<OllamaServer> {
  const host = `127.0.0.1:${await findFreePort()}`;
  const [command, ...args] = [...untilWeDie, programOf(version), 'serve'];
  const env = { PATH: process.env['PATH'], HOME: home, OLLAMA_HOST: host, OLLAMA_NO_CLOUD: '1' };
  const server = spawn(command, args, { env, stdio: 'ignore' });
  const exit = once(server, 'exit');
  const ask = async <Answer>(path: string, body?: object): Promise<Answer> => {
    const request = body && { method: 'POST', body: JSON.stringify(body) };
    const response = await fetch(`http://${host}/api/${path}`, request);
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return (await response.json()) as Answer;
  };
  await vi.waitFor(() => ask('version'), { timeout: 60_000, interval: 100 });
  const stop = async (): Promise<void> => {
    server.kill();
    await exit;
  };
  return { host, ask, stop };
}

async function findFreePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
