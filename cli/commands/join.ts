/**
 * `quantd join`: makes this machine a member, and works for the cluster until Ctrl-C.
 *
 * The token goes to the daemon over its socket, since every user can read the arguments of a process.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type Build, isOlder } from '../../proto/build.ts';
import { shellWord } from '../../proto/encoding/escape.ts';
import { FaultError } from '../../proto/fault.ts';
import type { ClusterView, Joined } from '../../proto/reports/cluster.ts';
import { pickLimits } from '../../proto/requests/limit-options.ts';
import { type ClusterClient, clusterClient } from '../client/cluster-client.ts';
import {
  dataDirectory,
  type Found,
  findDaemon,
  isBusy,
  isFound,
  stopDaemon,
  stopIdleDaemon,
} from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';
import { mountedPath } from '../options/windows-path.ts';
import { commandText } from '../program-name.ts';
import { readInput, readPasted } from '../read-stdin.ts';
import { system } from '../system/system.ts';
import { firewallLines, isDhtAddress, isLoopbackOnly } from '../views/cluster-view.ts';
import { limitsText, renderLimits } from '../views/limits-view.ts';
import {
  type Foreground,
  type ForegroundOptions,
  followCluster,
  machineArgs,
  startForeground,
} from './foreground.ts';
import { changeLimits } from './limits.ts';

declare const QUANTD_BUILD: Build;

const ASK_AGAIN_MS = 1000;
const SIGNAL_MS = 100;
/** Longer than it takes to join a directly reachable machine. */
const TIMEOUT_MS = 8000;

export interface JoinOptions extends ForegroundOptions {
  readonly nearby?: true;
  readonly at?: readonly string[];
}

/**
 * @param words the token, as one argument or as several if line breaks have split it; `-` reads it from
 *   standard input; without any the membership resumes
 */
export async function runJoin(words: readonly string[], options: JoinOptions): Promise<number> {
  const token = words.join('') === '-' ? await readInvite() : words.join(' ');
  const mounted = mountedPath(token);
  if (mounted !== undefined) {
    const why = `${token} is a Windows path`;
    throw new FaultError(commandFaults.badUsage, {
      why,
      hint: `quantd join - < ${shellWord(mounted)}`,
    });
  }
  const directory = dataDirectory(options.data);
  await stopOutdatedMember(directory, options);
  const running = await stopIdleDaemon(directory);
  if (options.newIdentity === true) {
    const hint = whyNoNewIdentity(running !== undefined, token.trim() !== '', options);
    if (hint !== undefined) {
      const why = '--new-identity starts a new membership';
      throw new FaultError(commandFaults.badUsage, { why, hint });
    }
  }
  if (running !== undefined) {
    await joinBeside(running, token, options);
    return 0;
  }
  // The coordinator can find a waiting machine only if it accepts connections.
  const lan = options.lan ?? (options.listen === undefined ? options.nearby : undefined);
  const foreground = await startForeground({ ...options, lan }, 'join', (cluster) =>
    cluster.resume().catch(() => begin(cluster, '', options)),
  );
  let view: ClusterView;
  try {
    const stopSaying = reportWaiting(options);
    const answer = await begin(foreground.cluster, token, options).finally(stopSaying);
    show(answer, options);
    view = await foreground.cluster.view();
    const { limits = {}, pause } = await foreground.client.status();
    if (options.json !== true && (limitsText(limits) || pause))
      print(renderLimits({ machine: view.name, limits, pause }));
    suggestService(answer, directory, options);
    if ('waitsFor' in answer) void reportLater(foreground, options);
  } catch (error) {
    // A signal may have ended the daemon before this command notices.
    await delay(SIGNAL_MS);
    if (foreground.isEnding()) return foreground.ended;
    foreground.stop();
    await foreground.ended;
    throw error;
  }
  return followCluster(foreground, options, view);
}

/**
 * After an upgrade, the daemon of an earlier `quantd join` may still be calling a coordinator that refuses its
 * version. This ends it, so that the new version takes its place.
 */
async function stopOutdatedMember(directory: string, { json }: JoinOptions): Promise<void> {
  const found = await findDaemon(directory);
  if (found === undefined || found.status.manner !== undefined || isBusy(found)) return;
  const { version } = found.status;
  if (!isOlder(version, QUANTD_BUILD.version)) return;
  const { state, members, visit } = await clusterClient(found.client).view();
  const isConnected = members.some((member) => member.isConnected && !member.isSelf);
  // A guest's limits may be only in its arguments.
  if (state !== 'member' || isConnected || visit !== undefined) return;
  await stopDaemon(found.client, directory);
  if (json !== true) print([`stopped the running quantd ${version}`]);
}

/** A service runs `quantd up`, which resumes a membership. */
function suggestService(
  answer: Joined | ClusterView,
  directory: string,
  options: JoinOptions,
): void {
  if ('state' in answer || options.json === true) return;
  const data = isFound(directory) ? [] : ['--data', directory];
  const when =
    system.serviceManager === 'systemd'
      ? 'after logout and restart'
      : 'without this window, whenever you are signed in';
  print([
    `To keep it working ${when}, press Ctrl-C and run:`,
    `  ${commandText(['service', 'install', ...machineArgs(options), ...data])}`,
  ]);
}

function whyNoNewIdentity(
  isRunning: boolean,
  hasToken: boolean,
  { nearby }: JoinOptions,
): string | undefined {
  if (isRunning) return 'first stop the daemon that uses the old identity: Ctrl-C in its terminal';
  if (hasToken || nearby === true) return undefined;
  return 'give it an invite: quantd join TOKEN --new-identity';
}

/** The daemon keeps running where it was started, and takes the limits of this command. */
async function joinBeside({ client }: Found, token: string, options: JoinOptions): Promise<void> {
  const cluster = clusterClient(client);
  const flags = listUnmetFlags(await cluster.view(), options);
  if (flags.length > 0) {
    throw new FaultError(commandFaults.badUsage, {
      why: `the running daemon cannot change ${flags.join(', ')}`,
      hint: 'stop it with Ctrl-C in its terminal, or with quantd service remove, then run this command again',
    });
  }
  const change = pickLimits(options);
  const limits = Object.keys(change).length > 0 ? await changeLimits(client, change) : undefined;
  show(await begin(cluster, token, options), options);
  if (limits !== undefined && options.json !== true) print(renderLimits(limits));
}

/** The options that only a new daemon could follow. */
function listUnmetFlags(view: ClusterView, options: JoinOptions): string[] {
  const hasDht = view.listens.some(isDhtAddress);
  const unmet = {
    '--name': options.name !== undefined && options.name !== view.name,
    '--lan': options.lan === true && isLoopbackOnly(view),
    '--listen': options.listen !== undefined,
    '--announce': options.announce !== undefined,
    '--internet': options.internet === true && !hasDht,
    '--dht': options.dht !== undefined && !hasDht,
    // Its value may come from the environment, which is not this command's doing.
    '--hub-url': isTyped('--hub-url'),
    '--hub-token-file': isTyped('--hub-token-file'),
  };
  return Object.entries(unmet).flatMap(([flag, isUnmet]) => (isUnmet ? flag : []));
}

const isTyped = (flag: string): boolean => process.argv.some((word) => word.split('=')[0] === flag);

function readInvite(): Promise<string> {
  return process.stdin.isTTY ? readPasted('invite (qd1…): ') : readInput();
}

/** Prints after a while that the daemon is still trying. @returns a function that cancels that */
function reportWaiting({ json }: JoinOptions): () => void {
  const timer = setTimeout(() => {
    const text = 'still connecting to the other machine; this can take a minute';
    if (json !== true) print([text]);
  }, TIMEOUT_MS);
  return () => clearTimeout(timer);
}

/** Prints "joined" when the coordinator has answered. */
async function reportLater({ cluster, isEnding }: Foreground, options: JoinOptions): Promise<void> {
  while (!isEnding()) {
    await delay(ASK_AGAIN_MS, undefined, { ref: false });
    // The daemon is stopping, and the command exits with it.
    const answer = await cluster.resume().catch(() => undefined);
    if (answer === undefined) return;
    if (answer.waitsFor === undefined) return show(answer, options);
  }
}

async function begin(
  cluster: ClusterClient,
  token: string,
  { nearby, at, word }: JoinOptions,
): Promise<Joined | ClusterView> {
  if (token.trim() !== '') return cluster.join(token, at);
  if (typeof word !== 'string' && nearby !== true) return cluster.resume(at);
  await cluster.waitNearby(typeof word === 'string' ? word : undefined);
  return cluster.view();
}

function show(answer: Joined | ClusterView, { json, word }: JoinOptions): void {
  const isWaiting = 'state' in answer;
  const isJoined = !isWaiting && answer.waitsFor === undefined;
  if (json === true) {
    printJson({
      type: isWaiting ? 'nearby' : isJoined ? 'joined' : 'waiting',
      ...answer,
    });
  } else print(isWaiting ? waitingText(answer, word) : joinedText(answer));
}

function waitingText(
  { name, fingerprint, listens }: ClusterView,
  word: JoinOptions['word'],
): string[] {
  if (word !== undefined) {
    return [
      `${name} (${fingerprint}) is looking for the machine that showed these words, which must still be running.`,
      `Once it is found, both sides must approve: there with quantd approve ${fingerprint}, here with the command shown next.`,
      'If that takes more than half a minute, check the words.',
    ];
  }
  return [
    `${name} (${fingerprint}) is waiting for a coordinator on this network.`,
    `There: quantd up --lan, then quantd approve ${fingerprint}`,
    ...firewallLines(system, listens),
  ];
}

function joinedText({ coordinator, fingerprint, role, seconds, waitsFor }: Joined): string[] {
  if (waitsFor !== undefined) {
    return [
      `waiting for ${coordinator} (${fingerprint}): ${waitsFor}`,
      'It keeps trying. If that machine has moved: quantd join --at HOST:PORT',
    ];
  }
  return [
    `joined ${coordinator} (${fingerprint}) as ${role} in ${seconds.toFixed(1)} s`,
    role === 'guest'
      ? 'This machine fetches and computes only the models that you agree to.'
      : 'This machine receives weights and texts of the runs that it helps with.',
    'Ctrl-C stops it, quantd join resumes, quantd leave ends the membership.',
  ];
}
