/**
 * Finds the daemon of a data directory, or starts one.
 *
 *   options ──▶ connect ──▶ the daemon that all commands share, and that outlives them
 *           ──▶ connectOwn ──▶ one that ends with its command
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { closeSync, existsSync, fstatSync, openSync, statSync, truncateSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { FaultError, type FaultMessage, isOneOf } from '../../proto/fault.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import { KEEP_DAEMON_VARIABLE, LAN_MANNER } from '../../proto/page/commands.ts';
import type { Status } from '../../proto/reports/status.ts';
import { isOffAfterMismatch, type LimitsView } from '../../proto/reports/upkeep.ts';
import { commandFaults } from '../faults.ts';
import { writeLines } from '../format.ts';
import { rm } from '../system/files.ts';
import { join, resolve } from '../system/paths.ts';
import { Client, ReportedFault } from './client.ts';
import { watchExit } from './crash-reason.ts';
import { type Notify, provideKernels } from './kernels.ts';

export interface Connection {
  readonly client: Client;
  /** Its status when it was found or had started. */
  readonly status: Status;
  /** Whether this command has started it. */
  readonly isNew: boolean;
  /** Stops a daemon that belongs to this command; the shared one keeps running. */
  close(): Promise<void>;
}

export interface ConnectOptions {
  readonly data?: string;
  readonly threads?: string;
  readonly ram?: string;
  readonly gpu?: string;
}

interface OwnOptions extends ConnectOptions {
  /** More arguments for the daemon. */
  readonly words?: readonly string[];
  /** The daemon to start; tests name the built one. */
  readonly script?: string;
}

/** The daemon waits so long for the next command, and then exits to free its memory. */
const IDLE_SECONDS = 60;
// A daemon that is stopping may still be writing.
const START_MS_MAX = 30_000;
// Time for `quantd up` to start its daemon, after it has ended the shared one.
const SUCCESSOR_MS_MAX = 5000;
const LOOK_MS = 50;
const ERRORS_BYTES_MAX = 64 * 1024;

const printNotice: Notify = (text) => writeLines(process.stderr, [`quantd: ${text}`]);

/** The package looks for the home directory when it is loaded, and fails for a user who has none. */
const ownPaths = await import('env-paths').then(
  ({ default: envPaths }) => envPaths('quantd', { suffix: '' }),
  () => undefined,
);
const ownDirectory = ownPaths && resolve(ownPaths.data);
export const cacheDirectory: string | undefined = ownPaths?.cache;

/** @throws FaultError where none is named and the user has no home directory */
export function dataDirectory(option: string | undefined): string {
  const chosen = option ?? process.env['QUANTD_DATA'];
  if (chosen !== undefined) return resolve(chosen);
  if (ownDirectory !== undefined) return ownDirectory;
  throw new FaultError(commandFaults.noHome);
}

/** Whether commands find this data directory without `--data`. */
export const isFound = (directory: string): boolean => directory === ownDirectory;

export interface Found {
  readonly client: Client;
  readonly status: Status;
}

/** The daemon that answers in the data directory, and its answer; undefined where none does. */
export async function findDaemon(directory: string): Promise<Found | undefined> {
  const client = new Client(join(directory, 'api.sock'));
  try {
    return { client, status: await client.status() };
  } catch {
    return undefined;
  }
}

/** Waits for a daemon that something else is starting. @returns whether it has answered in time */
export async function waitForDaemon(directory: string): Promise<boolean> {
  const endMs = performance.now() + START_MS_MAX;
  while ((await findDaemon(directory)) === undefined) {
    if (performance.now() > endMs) return false;
    await delay(LOOK_MS);
  }
  return true;
}

/** The daemon that the commands of a data directory share. The first command starts it. */
export async function connect(options: ConnectOptions, notify = printNotice): Promise<Connection> {
  const directory = dataDirectory(options.data);
  const mayStart = process.env[KEEP_DAEMON_VARIABLE] === undefined;
  const start = () => (mayStart ? findOrStart(directory, options, notify) : findRunning(directory));
  let found = await start();
  const reconnect = async (): Promise<void> => {
    const successor = await waitForSuccessor(directory, found.status.pid);
    found = successor ? { status: successor, isNew: false } : await start();
  };
  const client = new Client(join(directory, 'api.sock'), reconnect);
  return { ...found, client, close: async () => undefined };
}

/** The status of the daemon that replaces process `pid`; undefined if none starts within `gapMs` of its exit. */
export async function waitForSuccessor(
  directory: string,
  pid: number,
  gapMs: number = SUCCESSOR_MS_MAX,
): Promise<Status | undefined> {
  const startMs = performance.now();
  for (let seenMs = startMs; ; await delay(LOOK_MS)) {
    const status = (await findDaemon(directory))?.status;
    if (status !== undefined && status.pid !== pid) return status;
    const nowMs = performance.now();
    if (status !== undefined) seenMs = nowMs;
    if (nowMs - seenMs > gapMs || nowMs - startMs > START_MS_MAX) return undefined;
  }
}

async function findRunning(directory: string): Promise<Pick<Connection, 'status' | 'isNew'>> {
  const found = await findDaemon(directory);
  if (found === undefined) throw new FaultError(commandFaults.noDaemon, { file: directory });
  return { status: found.status, isNew: false };
}

/** Starts a daemon in the background that the machines of the local network can join. It does not exit when idle. */
export async function startOnLan(directory: string): Promise<void> {
  const args = [
    '--data',
    directory,
    '--resume',
    '--peering',
    'up',
    '--lan',
    '--manner',
    LAN_MANNER,
  ];
  for (const endMs = performance.now() + START_MS_MAX; ; await delay(LOOK_MS)) {
    try {
      await startShared(directory, args, printNotice);
      return;
    } catch (error) {
      // The previous daemon may still be finishing its tasks.
      if (!isLocked(error) || performance.now() > endMs) throw error;
    }
  }
}

async function findOrStart(
  directory: string,
  options: ConnectOptions,
  notify: Notify,
): Promise<Pick<Connection, 'status' | 'isNew'>> {
  const argv = wordsOf(options);
  const manner = launchDigestOf(argv);
  const shared = ['--resume', '--idle', String(IDLE_SECONDS), '--manner', manner];
  for (const endMs = performance.now() + START_MS_MAX; ; await delay(LOOK_MS)) {
    const found = await findDaemon(directory);
    const isFit = found?.status.manner === undefined || found.status.manner === manner;
    if (found !== undefined && (isFit || isBusy(found))) {
      return { status: found.status, isNew: false };
    }
    // It may be exiting already.
    await found?.client.end().catch(() => undefined);
    try {
      const args = ['--data', directory, ...argv, ...shared];
      return { status: await startShared(directory, args, notify), isNew: true };
    } catch (error) {
      // If several commands start one at once, one daemon gets the directory and soon answers the others.
      if (!isLocked(error) || performance.now() > endMs) throw error;
    }
  }
}

/**
 * Starts a daemon that ends with its command. It uses the data directory, or a temporary one if another
 * daemon is using that.
 */
export async function connectOwn(options: OwnOptions): Promise<Connection> {
  const directory = dataDirectory(options.data);
  const other = await stopIdleDaemon(directory, isBusy);
  const gpu = other === undefined ? options.gpu : await inheritGpu(other.client, options.gpu);
  const own = other === undefined ? undefined : await mkdtemp(join(tmpdir(), 'quantd-'));
  const place = own ?? directory;
  const { script = bundledDaemon(), words: argv = [] } = options;
  const args = ['--child', '--data', place, ...wordsOf({ ...options, gpu }), ...argv];
  const child = await startDaemon(script, args);
  const status = await readiness(child);
  const close = async (): Promise<void> => {
    await stopChild(child);
    if (own !== undefined) await rm(own, { recursive: true, force: true });
  };
  return { client: new Client(join(place, 'api.sock')), status, isNew: true, close };
}

/** A temporary data directory has no stored limits, but its daemon must not use a card that the machine keeps off. */
async function inheritGpu(machine: Client, given: string | undefined): Promise<string | undefined> {
  const { gpu } = (await machine.ask('GET', '/v1/limits')) as LimitsView;
  if (isOffAfterMismatch(gpu)) return 'off';
  if (given !== undefined || gpu === undefined || gpu.choice === 'all') return given;
  return String(gpu.choice);
}

/**
 * Ends a daemon that only serves commands, so that another can have its data directory.
 * @param stays decides whether such a daemon may keep the directory
 * @returns the daemon that keeps the directory, if any
 */
export async function stopIdleDaemon(
  directory: string,
  stays: (found: Found) => boolean = () => false,
): Promise<Found | undefined> {
  const found = await findDaemon(directory);
  if (found?.status.manner === undefined || stays(found)) return found;
  await stopDaemon(found.client, directory);
  return undefined;
}

/** Asks a daemon to stop, and waits until it has released its directory. */
export async function stopDaemon(client: Client, directory: string): Promise<void> {
  // It may be exiting already.
  await client.end().catch(() => undefined);
  const endMs = performance.now() + START_MS_MAX;
  // The daemon removes its lock last.
  while (existsSync(join(directory, 'lock')) && performance.now() < endMs) await delay(LOOK_MS);
}

/** Whether a daemon could not start because another has the data directory. */
export const isLocked = (error: unknown): boolean =>
  error instanceof ReportedFault && isOneOf(error.fault, [handledFaults.locked]);

/** Whether a daemon has runs, or other machines may depend on it. */
export const isBusy = ({ status }: Found): boolean =>
  status.runs.length > 0 || status.manner === LAN_MANNER;

function wordsOf({ threads, ram, gpu }: ConnectOptions): string[] {
  return [
    ...(threads === undefined ? [] : ['--threads', threads]),
    ...(ram === undefined ? [] : ['--ram', ram]),
    ...(gpu === undefined ? [] : ['--gpu', gpu]),
  ];
}

/**
 * A digest of the program, its options and the environment that it reads. An idle daemon with another digest
 * is replaced.
 */
function launchDigestOf(argv: readonly string[]): string {
  const { mtimeMs } = statSync(bundledDaemon());
  const read = /^(QUANTD_ISA|QUANTD_LOG|NODE_.*|SSL_CERT_.*|(https?|no|all)_proxy)$/i;
  const environment = Object.entries(process.env).filter(([name]) => read.test(name));
  const program = [process.execPath, bundledDaemon(), mtimeMs];
  const told = JSON.stringify([program, argv, environment.sort()]);
  return createHash('sha256').update(told).digest('hex').slice(0, 16);
}

/** The daemon's bundle, beside that of the command line. */
export function bundledDaemon(): string {
  return fileURLToPath(new URL('./daemon.mjs', import.meta.url));
}

/** Node's HTTP client otherwise reserves 10 GB of addresses, and crashes under `ulimit -v`. */
const WASM_OPTIONS = ['--disable-wasm-trap-handler'];

async function nodeArgs(script: string, notify: Notify): Promise<string[]> {
  const addon = await provideKernels(dirname(script), cacheDirectory, notify);
  return [...WASM_OPTIONS, script, '--addon', addon];
}

/** The daemon has its own process group: the command gets Ctrl-C, and tells the daemon what to do. */
export async function startDaemon(
  script: string,
  args: readonly string[],
  detached: boolean = true,
): Promise<ChildProcess> {
  const program = await nodeArgs(script, printNotice);
  return spawn(process.execPath, [...program, ...args], {
    stdio: ['pipe', 'pipe', 'inherit'],
    detached,
    windowsHide: true,
  });
}

/** Starts a daemon in a session of its own, without the command's terminal, pipes and working directory. */
async function startShared(
  directory: string,
  args: readonly string[],
  notify: Notify,
): Promise<Status> {
  const program = await nodeArgs(bundledDaemon(), notify);
  const errors = openErrors(directory);
  const child = spawn(process.execPath, [...program, ...args], {
    stdio: ['ignore', 'pipe', errors ?? 'ignore'],
    detached: true,
    windowsHide: true,
    cwd: '/',
  });
  if (errors !== undefined) closeSync(errors);
  watchExit(child);
  try {
    return await readiness(child, notify);
  } finally {
    child.stdout?.destroy();
    child.unref();
  }
}

/** A file for crash output from V8 or the kernels; undefined before the directory exists. */
function openErrors(directory: string): number | undefined {
  try {
    const path = join(directory, 'daemon.err');
    // In a directory that no daemon has marked yet, an existing file may be somebody else's.
    const isMarked = existsSync(join(directory, 'version'));
    const file = openSync(path, isMarked ? 'a' : 'ax', 0o600);
    if (fstatSync(file).size > ERRORS_BYTES_MAX) truncateSync(path);
    return file;
  } catch {
    return undefined;
  }
}

interface Ready {
  readonly status: Status;
  /** Notices for the user who has started it. */
  readonly notices: readonly string[];
}

/** Resolves with the daemon's first status, or throws the fault that kept it from starting. */
export async function readiness(child: ChildProcess, notify = printNotice): Promise<Status> {
  const exited = new Promise<never>((_, reject) => {
    child.once('error', reject);
    // 'exit' can come before the daemon's last line has been read.
    child.once('close', (code, signal) => {
      reject(new Error(`the daemon exited with ${signal ?? `code ${code}`}`));
    });
  });
  exited.catch(() => undefined);
  if (child.stdout === null) throw new Error('the daemon has no standard output');
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const first = await Promise.race([lines.next(), exited]);
  if (first.done === true) return exited;
  const message = JSON.parse(first.value) as Ready | { fault: FaultMessage };
  if ('fault' in message) throw new ReportedFault(message.fault);
  for (const notice of message.notices) notify(notice);
  return message.status;
}

function stopChild(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => {
    if (child.exitCode !== null || child.signalCode !== null) resolve();
    child.once('exit', () => resolve());
    child.stdin?.end();
  });
}
