/**
 * Runs a daemon in the foreground, and reports members as they connect and disconnect.
 *
 *   options ──▶ startForeground ──▶ client, ended ──▶ followCluster
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Command, OptionValues } from 'commander';
import { exitCodes } from '../../proto/fault.ts';
import type { ClusterView } from '../../proto/reports/cluster.ts';
import type { Status } from '../../proto/reports/status.ts';
import { RESTART_EXIT_CODE, UPGRADED_EXIT_CODE } from '../../proto/reports/upkeep.ts';
import {
  type GUEST_NAMES,
  type LimitOptions,
  pickLimits,
} from '../../proto/requests/limit-options.ts';
import { ChildDaemon } from '../client/child-daemon.ts';
import { Client } from '../client/client.ts';
import { type ClusterClient, clusterClient } from '../client/cluster-client.ts';
import { dataDirectory, isLocked, stopIdleDaemon, waitForDaemon } from '../client/daemon.ts';
import { relaunch } from '../client/relaunch.ts';
import { print, printJson } from '../format.ts';
import { withLimitOptions } from '../options/limit-options.ts';
import { collect } from '../options/option-values.ts';
import { dataOption, jsonOption, type None, type OptionsOf } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { HelpLines } from '../run/worker-progress.ts';
import { join } from '../system/paths.ts';
import { Outages, renderChange } from '../views/cluster-view.ts';
import { visitLines } from '../views/guest-view.ts';
import { hearYes } from './guests.ts';

export function withMachineOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  const connected = withHubOptions(command)
    .addOption(dataOption())
    .option('--name <name>', 'name of this machine')
    .option('--lan', 'accept connections from the private networks of this machine')
    .option(
      '--listen <address>',
      'accept connections at this address: HOST:PORT (repeatable)',
      collect,
    )
    .option(
      '--announce <address>',
      'additional address to advertise, such as the host of a container: HOST:PORT (repeatable)',
      collect,
    )
    .option('--internet', 'let machines on other networks find this one through a public DHT')
    .option('--dht <node>', 'use your own DHT node instead: HOST:PORT (repeatable)', collect);
  return withLimitOptions(connected).addOption(jsonOption());
}

export interface ForegroundOptions
  extends OptionsOf<typeof withMachineOptions<[], None>>,
    Pick<LimitOptions, (typeof GUEST_NAMES)[number]> {
  readonly repeat?: string;
  /** Commander sets this to false for --no-invite. */
  readonly invite?: boolean;
  readonly newIdentity?: boolean;
  /** For join, the pairing code; for up, whether to show one. */
  readonly word?: string | boolean;
}

export interface Foreground {
  readonly directory: string;
  readonly status: Status;
  readonly client: Client;
  readonly cluster: ClusterClient;
  /** Resolves with the exit code of the daemon. */
  readonly ended: Promise<number>;
  /** A worker's daemon ends when the machine is no longer a member. */
  readonly isWorker: boolean;
  /** Whether a signal has told the daemon to stop; pending requests may then get no answer. */
  isEnding(): boolean;
  stop(): void;
}

// A machine that is so busy that it misses its heartbeats is usually back sooner. Scripts get every change.
const OUTAGE_MS_MIN = 15_000;
// Often enough for a person who waits, and cheap.
const FOLLOW_INTERVAL_MS = 1000;

/**
 * Starts a daemon that accepts connections as the options say; Ctrl-C ends it.
 * @param onRestart called when a daemon with new limits has taken its place
 */
export async function startForeground(
  options: ForegroundOptions,
  begins: 'up' | 'join',
  onRestart: (cluster: ClusterClient) => Promise<unknown> = async () => undefined,
): Promise<Foreground> {
  const directory = dataDirectory(options.data);
  const args = [
    ...['--child', '--resume', '--data', directory, '--peering', begins],
    ...machineArgs(options),
    // A service may start before the network is up. Only an invite needs an address at once.
    ...(options.invite === false ? ['--wait-for-lan'] : []),
  ];
  const firstArgs = [
    `--limits=${JSON.stringify(pickLimits(options))}`,
    ...(options.newIdentity === true ? ['--new-identity'] : []),
  ];
  // Not as arguments, which every user of the machine can read.
  const { url = '', token = '', login = '' } = hubOf(options);
  const named = login === '' ? token : '';
  Object.assign(process.env, { HF_ENDPOINT: url, HF_TOKEN: named, HF_TOKEN_PATH: login });
  const daemon = new ChildDaemon();
  const status = await daemon.start([...args, ...firstArgs]).catch(async (error: unknown) => {
    if (isLocked(error) && (await stopNewDaemon(directory))) return undefined;
    throw error;
  });
  if (status === undefined) return await startForeground(options, begins, onRestart);
  const client = new Client(join(directory, 'api.sock'));
  const cluster = clusterClient(client);
  const followRestarts = async (): Promise<number> => {
    for (;;) {
      const code = await daemon.exited;
      if (code !== RESTART_EXIT_CODE && code !== UPGRADED_EXIT_CODE) return code;
      if (daemon.isEnding) return 0;
      if (code === UPGRADED_EXIT_CODE) return code;
      await daemon.start(args);
      // A machine that is no longer a member has nothing to resume, which `followCluster` notices.
      onRestart(cluster).catch(() => undefined);
    }
  };
  const ended = followRestarts();
  ended.catch(() => undefined);
  return {
    directory,
    status,
    client,
    cluster,
    ended,
    isWorker: begins === 'join',
    isEnding: () => daemon.isEnding,
    stop: () => daemon.stop(),
  };
}

/** Ends the shared daemon that another command has started at the same moment. @returns whether there was one */
async function stopNewDaemon(directory: string): Promise<boolean> {
  return (await waitForDaemon(directory)) && (await stopIdleDaemon(directory)) === undefined;
}

/** Arguments for a daemon or `quantd up`: how others reach this machine. Its limits are stored instead. */
export function machineArgs(options: ForegroundOptions): string[] {
  const values = ['name', 'repeat', 'listen', 'announce', 'dht'] as const;
  return [
    ...values.flatMap((key) => [options[key] ?? []].flat().map((value) => `--${key}=${value}`)),
    ...(options.lan === true ? ['--lan'] : []),
    ...(options.internet === true || options.word !== undefined ? ['--internet'] : []),
  ];
}

/**
 * Prints members that come and go until the daemon ends; resolves with its exit code.
 * @throws FaultError if the daemon was killed
 */
export async function followCluster(
  foreground: Foreground,
  options: ForegroundOptions,
  first?: ClusterView,
): Promise<number> {
  const code = await reportChanges(foreground, options, first);
  if (code !== UPGRADED_EXIT_CODE) return code;
  return await relaunch([
    ...(foreground.isWorker ? ['join'] : ['up', '--no-invite']),
    ...['--data', foreground.directory],
    ...machineArgs(options),
    ...(options.json === true ? ['--json'] : []),
  ]);
}

async function reportChanges(
  { client, cluster, ended, isWorker, stop }: Foreground,
  { json = false }: { readonly json?: boolean },
  first?: ClusterView,
): Promise<number> {
  let isOver = false;
  const over = (): void => {
    isOver = true;
  };
  ended.then(over, over);
  // A request that is already pending has to be shown too.
  let before: ClusterView | undefined = first && { ...first, visit: first.visit && { asked: [] } };
  const outages = new Outages(json ? 0 : OUTAGE_MS_MIN);
  const stopHearing = hearYes(cluster, () => before, json);
  const helping = await HelpLines.open(client, json);
  try {
    while (!isOver) {
      const now = await cluster.view().catch(() => undefined);
      await helping.look();
      if (now !== undefined) {
        const after = outages.hideBrief(before, now, performance.now());
        reportChange(before, after, json);
        if (isWorker && hasLeft(before, after)) {
          stop();
          await ended;
          return after.state === 'none' ? 0 : exitCodes.environment;
        }
        before = after;
      }
      helping.draw();
      await Promise.race([ended, delay(FOLLOW_INTERVAL_MS, undefined, { ref: false })]);
    }
    return await ended;
  } finally {
    stopHearing();
    helping.end();
  }
}

function reportChange(before: ClusterView | undefined, after: ClusterView, json: boolean): void {
  const known = before === undefined ? [] : visitLines(before);
  const news = visitLines(after).filter((line) => !known.includes(line));
  const lines = [...renderChange(before, after), ...news];
  if (lines.length > 0 && json) printJson({ type: 'cluster', ...after });
  else if (lines.length > 0) print(lines);
}

function hasLeft(before: ClusterView | undefined, { state }: ClusterView): boolean {
  return before?.state === 'member' && (state === 'none' || state === 'revoked');
}
