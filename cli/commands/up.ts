/** `quantd up`: a daemon in the foreground, until Ctrl-C. */

import { shellWord } from '../../proto/encoding/escape.ts';
import { FaultError } from '../../proto/fault.ts';
import type { ClusterView, InviteMade } from '../../proto/reports/cluster.ts';
import { dataDirectory, isFound, stopIdleDaemon } from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';
import { system } from '../system/system.ts';
import { addressText, firewallLines, renderInvite, renderPeers } from '../views/cluster-view.ts';
import { renderStatus } from '../views/status-view.ts';
import {
  type Foreground,
  type ForegroundOptions,
  followCluster,
  startForeground,
} from './foreground.ts';

// Enough for the machines of a home, and a day to set them up.
const INVITE = { uses: 8, ttlSeconds: 86_400, role: 'worker' } as const;

/** Resolves with the exit code when the daemon has ended. */
export async function runUp(options: ForegroundOptions): Promise<number> {
  const directory = dataDirectory(options.data);
  if ((await stopIdleDaemon(directory)) !== undefined) {
    throw new FaultError(commandFaults.alreadyRuns, { file: directory });
  }
  const foreground = await startForeground(options, 'up');
  let opened: Opened;
  try {
    opened = await open(foreground, options);
  } catch (error) {
    if (foreground.isEnding()) return foreground.ended;
    throw error;
  }
  const { view, invite, words } = opened;
  if (options.json === true) {
    printJson({ type: 'up', ...foreground.status, cluster: view, invite, words });
  } else {
    print(renderUp(foreground, opened, options));
  }
  return followCluster(foreground, options, view);
}

interface Opened {
  readonly view: ClusterView;
  readonly invite: InviteMade | undefined;
  readonly words: string | undefined;
}

async function open(foreground: Foreground, options: ForegroundOptions): Promise<Opened> {
  const view = await foreground.cluster.view();
  const invite = await firstInvite(foreground, view, options);
  const made = options.word === true ? await foreground.cluster.createPairingCode() : undefined;
  return { view, invite, words: made?.words };
}

/** The invite that `up` makes, unless the user wants none. */
async function firstInvite(
  { cluster }: Foreground,
  view: ClusterView,
  options: ForegroundOptions,
): Promise<InviteMade | undefined> {
  if (!isOpen(options) || options.invite === false || view.state !== 'coordinator')
    return undefined;
  return await cluster.invite(INVITE);
}

function isOpen({ lan, listen, internet, dht, word }: ForegroundOptions): boolean {
  const isOverInternet = internet === true || dht !== undefined || word === true;
  return lan === true || listen !== undefined || isOverInternet;
}

function renderUp(
  { status, directory }: Foreground,
  { view, invite, words }: Opened,
  options: ForegroundOptions,
): string[] {
  const data = isFound(directory) ? '' : ` --data ${shellWord(directory)}`;
  const where = view.listens.map((address) => `listens  ${addressText(address)}`);
  const others = view.members.length > 1 ? ['', ...renderPeers(view, process.stdout.columns)] : [];
  return [
    ...renderStatus(status, directory),
    `machine  ${view.name} (${view.fingerprint}) · ${placeText(view)}`,
    ...where,
    ...firewallLines(system, view.listens, invite?.package),
    ...others,
    '',
    ...(invite === undefined ? closedText(view, options) : renderInvite(invite, Date.now())),
    ...(words === undefined ? [] : wordsText(words)),
    'In another terminal:',
    `  quantd quantize SOURCE --type Q4_K_M --out DIR${data}`,
    `  quantd peers${data}`,
  ];
}

function placeText({ state, cluster }: ClusterView): string {
  if (state === 'coordinator') return 'shares its runs with the machines that join';
  return cluster === undefined ? 'not in a cluster' : `member of cluster ${cluster}`;
}

function wordsText(words: string): string[] {
  return [
    'Or give its owner these three words, and approve the machine when it appears here:',
    '',
    `  quantd join --word "${words}"`,
    '',
  ];
}

function closedText(view: ClusterView, options: ForegroundOptions): string[] {
  if (view.state !== 'coordinator') return [];
  if (isOpen(options)) return ['To let others in: quantd invite', ''];
  return [
    'Other machines cannot connect. To let them in: quantd up --lan; from other networks: quantd up --internet',
    '',
  ];
}
