/** Installs llama.cpp from conda-forge into build/, and asks its server for one answer over a Unix socket. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { vi } from 'vitest';
import { root } from '../support/built.ts';
import { untilWeDie, whyFails } from '../support/privileges.ts';

const VERSION = '9222';
const PREFIX = join(root, 'build', 'llama.cpp', VERSION);
const PROGRAM = join(PREFIX, 'bin', 'llama-server');

/** Whether to skip its tests because it cannot be installed; the reason is printed. */
export function isWithoutLlamaServer(): boolean {
  if (existsSync(PROGRAM)) return false;
  const install = ['create', '-q', '-y', '-p', PREFIX, '--override-channels', '-c', 'conda-forge'];
  const reason = whyFails('micromamba', ...install, `llama.cpp=${VERSION}=cpu*`);
  if (reason !== undefined) console.warn(`llama-server: left out, ${reason}`);
  return reason !== undefined;
}

export async function askLlamaServer(
  model: string,
  chat: object,
  options: readonly string[] = [],
): Promise<unknown> {
  const socketPath = `${model}.sock`;
  const [command = PROGRAM, ...args] = [...untilWeDie, PROGRAM, '-m', model, '--host', socketPath];
  const env = { PATH: process.env['PATH'], HOME: join(model, '..'), OMP_NUM_THREADS: '1' };
  const server = spawn(command, [...args, '-t', '1', '-c', '256', ...options], {
    env,
    stdio: 'ignore',
  });
  const exit = once(server, 'exit');
  const ask = async (): Promise<unknown> => {
    const sent = request({ socketPath, method: 'POST', path: '/v1/chat/completions' });
    const [response] = await once(sent.end(JSON.stringify(chat)), 'response');
    const answer = await json(response);
    if (response.statusCode !== 200) throw new Error(JSON.stringify(answer));
    return answer;
  };
  try {
    return await vi.waitFor(ask, { timeout: 90_000, interval: 200 });
  } finally {
    server.kill('SIGKILL');
    await exit;
  }
}
