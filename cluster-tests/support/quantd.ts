/**
 * Runs a command of the built program, and captures its output.
 *
 *   arguments ──▶ node cli/quantd, or in-process.ts ──▶ exit code, stdout, stderr, events of --json
 */

import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { type Connection, connectOwn, findDaemon, isBusy } from '../../cli/client/daemon.ts';
import { cliScript, daemonScript, launcher, root } from './built.ts';
import { DAEMON_POOL } from './daemon-pool.ts';
import { runInProcess } from './in-process.ts';

/** Ends a run that hangs. It is generous, because three test files share two cores. */
const RUN_MS_MAX = 220_000;

export interface Run {
  /** The exit code, or null if a signal ended the process. */
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

interface RunOptions {
  /** The daemon's data directory. */
  readonly data?: string;
  readonly directory?: string;
  readonly environment?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  /** Replaces the default time limit. */
  readonly timeoutMs?: number;
}

/**
 * Runs `quantd` and waits until it exits. Without `data` the command sees no stored results of other commands, and
 * never the user's own daemon.
 */
export async function runQuantd(args: readonly string[], options: RunOptions = {}): Promise<Run> {
  if (options.data !== undefined) return await run(args, options.data, options);
  const pool = process.env[DAEMON_POOL];
  // These would replace the daemon, or leave it busy.
  const needsOwn =
    options.environment ?? options.signal ?? args.some((word) => OWN_DAEMON.test(word));
  if (pool !== undefined && !needsOwn) return await runInPool(pool, args, options);
  const data = await makeScratch('data');
  try {
    return await run(args, data.path, options);
  } finally {
    await data.remove();
  }
}

const OWN_DAEMON = /^--(solo|detach|threads|ram)\b/;
const busy = new Set<string>();

/** Starting a daemon takes longer than most commands, so each test process keeps some and clears their caches. */
async function runInPool(pool: string, args: readonly string[], options: RunOptions): Promise<Run> {
  const slotOf = (slot: number): string => join(pool, `${process.env['VITEST_POOL_ID']}-${slot}`);
  let slot = 0;
  while (busy.has(slotOf(slot))) slot++;
  const data = slotOf(slot);
  busy.add(data);
  try {
    return await run(args, data, options);
  } finally {
    const daemon = await findDaemon(data);
    const isReusable = daemon !== undefined && !isBusy(daemon);
    if (isReusable) await daemon.client.clean({ all: true });
    const stale = isReusable ? join(data, 'source-digests.json') : data;
    await rm(stale, { recursive: true, force: true, maxRetries: 5 });
    busy.delete(data);
  }
}

const OWN_PROCESS = /^(up|join|service|dashboard|logs|import|doctor|bugreport|--solo)$/;

/** Whether the command may depend on its process: on signals, its directory, or what its children inherit. */
function needsProcess(
  args: readonly string[],
  { directory, environment, signal }: RunOptions,
): boolean {
  const { QUANTD_LAUNCHER, QUANTD_SOAK } = process.env;
  const reason = directory ?? environment ?? signal ?? QUANTD_LAUNCHER ?? QUANTD_SOAK;
  return reason !== undefined || args.some((word) => OWN_PROCESS.test(word));
}

async function run(args: readonly string[], data: string, options: RunOptions): Promise<Run> {
  const { directory = root, environment = {}, signal, timeoutMs = RUN_MS_MAX } = options;
  const env = { ...process.env, NO_COLOR: '1', QUANTD_DATA: data, ...environment };
  if (!needsProcess(args, options))
    return { ...(await runInProcess(cliScript, args, env, timeoutMs)), signal: null };
  const quantd = spawn(process.execPath, [launcher, ...args], {
    cwd: directory,
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
    ...(signal !== undefined && { signal }),
  });
  // After SIGTERM, a command would wait for its run, which may be what hangs.
  const timer = setTimeout(() => quantd.kill('SIGKILL'), timeoutMs);
  quantd.on('close', () => clearTimeout(timer));
  let stdout = '';
  let stderr = '';
  quantd.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text;
  });
  quantd.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text;
  });
  return new Promise((resolve, reject) => {
    quantd.on('error', reject);
    quantd.on('close', (code, ended) => resolve({ code, signal: ended, stdout, stderr }));
  });
}

/** As `runQuantd`, for runs that must succeed: anything else is an error that includes the output. */
export async function mustRunQuantd(
  args: readonly string[],
  options: RunOptions = {},
): Promise<Run> {
  const result = await runQuantd(args, options);
  const { code, signal, stdout, stderr } = result;
  if (code === 0) return result;
  throw new Error(`quantd ${args.join(' ')} ended with ${signal ?? code}\n${stdout}\n${stderr}`);
}

/** The objects that a run with --json prints, a line each. */
export function parseEvents({ stdout }: Run): Record<string, unknown>[] {
  return stdout
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

/** Creates a temporary directory. */
export async function makeScratch(
  name: string,
): Promise<{ readonly path: string; remove(): Promise<void> }> {
  const path = await mkdtemp(join(tmpdir(), `quantd-${name}-`));
  // A daemon that is ending may still write into it.
  return { path, remove: () => rm(path, { recursive: true, force: true, maxRetries: 5 }) };
}

/** A daemon of the test's own in the data directory `data`, and a client of it. */
export function connectQuantd(data: string, args: readonly string[] = []): Promise<Connection> {
  return connectOwn({ data, words: args, script: daemonScript });
}
