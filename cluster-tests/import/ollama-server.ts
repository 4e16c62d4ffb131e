/**
 * Installs the real Ollama from conda-forge into build/, and runs it in a network namespace of its own: it may
 * contact its vendor even with OLLAMA_NO_CLOUD.
 *
 *   a free port of loopback ──▶ a Unix socket ──▶ Ollama's port inside the namespace
 */

import { once } from 'node:events';
import { mkdir, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { expect, vi } from 'vitest';
import { provideProgram } from '../support/install/conda.ts';
import { makeNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';

const INNER_PORT = 11_434;
const INNER_RELAY = `net.createServer((client) => {
  stream.pipeline(client, net.connect(${INNER_PORT}, '127.0.0.1'), client, () => {});
}).listen(process.argv[1])`;

const provideOllama = (version: string): string | undefined =>
  provideProgram(`ollama=${version}=cpu*`, 'bin/ollama');

/** Whether to skip the tests of a version because it cannot be isolated or installed; the reason is printed. */
export function isWithoutOllama(version: string): boolean {
  const reason = whyNoNamespaces();
  if (reason === undefined) return provideOllama(version) === undefined;
  console.warn(`Ollama ${version}: left out without a network namespace, ${reason}`);
  return true;
}

export interface OllamaServer {
  /** For OLLAMA_HOST. */
  readonly host: string;
  /** POST, or GET without a body. @throws if Ollama answers with an error */
  ask<Answer>(path: string, body?: object): Promise<Answer>;
  stop(): Promise<void>;
}

export async function startOllama(version: string, home: string): Promise<OllamaServer> {
  const program = provideOllama(version) ?? expect.unreachable();
  await mkdir(home, { recursive: true });
  const network = await makeNetwork(1);
  const [isolated = expect.unreachable()] = network.hosts;
  const env = {
    PATH: process.env['PATH'],
    HOME: home,
    OLLAMA_HOST: `127.0.0.1:${INNER_PORT}`,
    OLLAMA_NO_CLOUD: '1',
  };
  const socket = join(home, 'relay.sock');
  isolated.spawn(program, ['serve'], { env, stdio: 'ignore' });
  isolated.spawn(process.execPath, ['-e', INNER_RELAY, socket], { env, stdio: 'ignore' });
  const relay = createServer((client) =>
    pipeline(client, connect(socket), client, () => undefined),
  );
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const host = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const ask = async <Answer>(path: string, body?: object): Promise<Answer> => {
    const request = body && { method: 'POST', body: JSON.stringify(body) };
    const response = await fetch(`http://${host}/api/${path}`, request);
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return (await response.json()) as Answer;
  };
  const stop = async (): Promise<void> => {
    relay.close();
    await network.remove();
    await rm(socket, { force: true });
  };
  try {
    await vi.waitFor(() => ask('version'), { timeout: 60_000, interval: 100 });
  } catch (error) {
    await stop();
    throw error;
  }
  return { host, ask, stop };
}
