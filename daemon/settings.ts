/**
 * Parses the daemon's arguments.
 *
 *   argv ──▶ parseSettings ──▶ Settings ──▶ main.ts
 */

import { availableParallelism, hostname, totalmem } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { FaultError, reasonOf } from '../proto/fault.ts';
import type { LimitsFile } from '../proto/formats/limits-file.ts';
import { step } from '../proto/remedy.ts';
import { accessOfEnvironment, allowsLogin } from '../proto/requests/hub-access.ts';
import {
  badOption,
  changeLimits,
  type LimitOptions,
  limitOptions,
  optionFaults,
  parseLimits,
  pickLimits,
  RAM_BYTES_MIN,
  THREADS_MAX,
} from '../proto/requests/limit-options.ts';
import type { HubAccess } from '../proto/requests/requests.ts';
import { cgroupMemoryLimit } from './adapters/system/memory-limit.ts';
import { system } from './adapters/system/system.ts';
import { LISTEN_MAX, parseAnnounced, parseListen } from './cluster/listen-addresses.ts';
import type { MachineSettings } from './cluster/open-cluster.ts';
import type { Peering } from './cluster/reachability.ts';

export interface Settings extends MachineSettings {
  /** Threads, memory, disk and graphics card for this daemon alone, which are not stored. */
  readonly ownLimits: LimitOptions;
  /** The name from the command line, if it gives one. */
  readonly nameGiven: string | undefined;
  /** How the daemon connects with other machines; undefined if it does not, and opens no port. */
  readonly peering: Peering | undefined;
  /** The share of tasks that a second machine repeats, 0 to 1. */
  readonly repeatShare: number;
  /** The instruction set that the user forces; otherwise the best of this CPU. */
  readonly isa: string | undefined;
  /** Whether the log has every message between machines. */
  readonly logsMessages: boolean;
  /** Whether a command has started it for itself: then it ends when standard input does. */
  readonly isChild: boolean;
  /** How long it stays after its last run; undefined if it does not end by itself. */
  readonly idleSeconds: number | undefined;
  /** Whether it continues the runs that an earlier daemon has left. */
  readonly resumes: boolean;
  /** A digest of options and environment, which the next command compares. */
  readonly manner: string | undefined;
  /** The native kernels; the command that starts the daemon has found them. */
  readonly addonPath: string;
  /** The folder of the texts that come with quantd. */
  readonly textDirectory: string;
}

// The default grows only where it would leave threads without a task.
const RAM_BYTES_USUAL = 1024 * 1024 * 1024;
const RAM_BYTES_PER_THREAD = 64 * 1024 * 1024;
// The rest is for the daemon itself, the page cache of the weights, and other programs.
const RAM_SHARE_MAX = 0.75;
// They come first in an invite, which has space for eight addresses.
const ANNOUNCED_MAX = 4;

export function parseSettings(
  argv: readonly string[],
  environment: NodeJS.ProcessEnv,
  installed: Pick<
    Settings,
    'buildDirectory' | 'addonPath' | 'textDirectory' | 'version' | 'commit' | 'selfTests'
  >,
): Settings {
  const { values } = readArguments(argv);
  if (values.data === undefined) throw badOption('--data', 'is missing');
  const ownLimits = pickLimits(values);
  if (values.peering === undefined && parseLimits(ownLimits).threads === 0)
    throw badOption('--threads', `must be from 1 to ${THREADS_MAX}`);
  const givenLimits = limitOptions.parse(JSON.parse(values.limits ?? '{}'));
  // An invalid value is refused before the data directory is touched.
  parseLimits(changeLimits({}, givenLimits));
  return {
    ...installed,
    addonPath: values.addon ?? installed.addonPath,
    dataDirectory: parseData(values.data),
    name: values.name ?? hostname(),
    nameGiven: values.name,
    ...resourcesOf(ownLimits),
    totalMemoryBytes: memoryBytes(),
    ownLimits,
    givenLimits,
    peering: parsePeering(values, environment['QUANTD_DHT']),
    repeatShare: parseShare(values.repeat),
    isa: environment['QUANTD_ISA'],
    hub: parseHub(environment),
    logsMessages: parseLog(environment['QUANTD_LOG']),
    isChild: values.child ?? false,
    idleSeconds: values.idle === undefined ? undefined : Number(values.idle),
    resumes: values.resume ?? false,
    manner: values.manner,
  };
}

/**
 * The settings with the threads, memory and disk that the machine remembers, unless this daemon has its own.
 * A daemon has one pool of threads and one of memory, so a coordinator's limits cap them while it is in the cluster.
 */
export function withStoredLimits(
  settings: Settings,
  { options, cluster }: Pick<LimitsFile, 'options' | 'cluster'>,
): Settings {
  const own = { ...settings, ...resourcesOf({ ...options, ...settings.ownLimits }) };
  if (cluster === undefined || settings.peering === undefined) return own;
  const { threads = Infinity, ramBytes = Infinity } = parseLimits(cluster.options);
  return {
    ...own,
    threads: Math.min(own.threads, threads),
    ramBytes: Math.min(own.ramBytes, ramBytes),
    ramBytesMax: own.ramBytesMax && Math.min(own.ramBytesMax, ramBytes),
  };
}

function resourcesOf(
  options: LimitOptions,
): Pick<Settings, 'threads' | 'ramBytes' | 'ramBytesMax' | 'diskBytes'> {
  const { threads = availableParallelism(), ramBytes, diskBytes } = parseLimits(options);
  if (ramBytes !== undefined) return { threads, ramBytes, ramBytesMax: undefined, diskBytes };
  const wantedBytes = Math.max(RAM_BYTES_USUAL, threads * RAM_BYTES_PER_THREAD);
  const usualBytes = Math.min(wantedBytes, Math.max(RAM_BYTES_MIN, Math.floor(memoryBytes() / 4)));
  const ramBytesMax = Math.max(usualBytes, Math.floor(RAM_SHARE_MAX * memoryBytes()));
  return { threads, ramBytes: usualBytes, ramBytesMax, diskBytes };
}

/** The absolute path of a data directory. */
export function parseData(text: string): string {
  const directory = system.toPortablePath(resolve(text));
  if (Buffer.byteLength(socketPath(directory)) <= system.localApi.pathBytesMax) return directory;
  throw new FaultError(optionFaults.badArgument, {
    why: '--data is too long a path for a socket',
    hint: 'choose a shorter one: --data DIR, or QUANTD_DATA',
  });
}

function parseHub(environment: NodeJS.ProcessEnv): HubAccess {
  const { HF_ENDPOINT = '', HF_TOKEN = '', HF_TOKEN_PATH = '' } = environment;
  const token = HF_TOKEN.trim();
  const usesLogin = token === '' && HF_TOKEN_PATH !== '' && allowsLogin(environment);
  return {
    ...accessOfEnvironment(environment),
    ...(HF_ENDPOINT === '' ? {} : { url: HF_ENDPOINT }),
    ...(token === '' ? {} : { token }),
    ...(usesLogin ? { login: HF_TOKEN_PATH } : {}),
  };
}

/** Whether QUANTD_LOG asks for every message. */
export function parseLog(wanted = ''): boolean {
  if (wanted === '' || wanted === 'peers') return wanted === 'peers';
  throw new FaultError(optionFaults.badArgument, {
    why: `QUANTD_LOG is ${wanted}`,
    remedies: [step('set it to peers, or unset it')],
  });
}

type Named = 'addon' | 'data' | 'name' | 'peering' | 'idle' | 'manner' | 'limits';
type OwnLimit = 'ram' | 'disk' | 'threads' | 'gpu';
type Values = Partial<Record<Named | OwnLimit, string>> & {
  child?: boolean;
  resume?: boolean;
  lan?: boolean;
  'new-identity'?: boolean;
  'wait-for-lan'?: boolean;
  listen?: string[];
  announce?: string[];
  internet?: boolean;
  repeat?: string;
  dht?: string[];
};

function readArguments(argv: readonly string[]): { values: Values } {
  try {
    return parseArgs({
      args: [...argv],
      options: {
        addon: { type: 'string' },
        data: { type: 'string' },
        name: { type: 'string' },
        ram: { type: 'string' },
        disk: { type: 'string' },
        threads: { type: 'string' },
        gpu: { type: 'string' },
        child: { type: 'boolean' },
        idle: { type: 'string' },
        resume: { type: 'boolean' },
        manner: { type: 'string' },
        peering: { type: 'string' },
        lan: { type: 'boolean' },
        'wait-for-lan': { type: 'boolean' },
        'new-identity': { type: 'boolean' },
        listen: { type: 'string', multiple: true },
        announce: { type: 'string', multiple: true },
        internet: { type: 'boolean' },
        repeat: { type: 'string' },
        dht: { type: 'string', multiple: true },
        limits: { type: 'string' },
      },
    });
  } catch (error) {
    const why = reasonOf(error);
    throw new FaultError(optionFaults.badArgument, { why }, { cause: error });
  }
}

/** The machine's memory, or the control group's limit if that is less. */
export function memoryBytes(): number {
  return Math.min(
    totalmem(),
    cgroupMemoryLimit(),
    process.constrainedMemory() || Number.POSITIVE_INFINITY,
  );
}

/** Enough to find a machine with faulty memory within a few runs. */
const REPEAT_PERCENT = '1';

function parseShare(text: string = REPEAT_PERCENT): number {
  const percent = /^\d{1,3}(\.\d{1,3})?$/.test(text) ? Number(text) : Number.NaN;
  if (!(percent <= 100)) throw badOption('--repeat', 'must be from 0 to 100');
  return percent / 100;
}

function parsePeering(values: Values, directory = ''): Peering | undefined {
  const { peering, lan = false, listen = [], announce = [], internet = false, dht = [] } = values;
  if (peering === undefined) return undefined;
  if (peering !== 'up' && peering !== 'join')
    throw badOption('--peering', 'is neither up nor join');
  if (listen.length > LISTEN_MAX)
    throw badOption('--listen', `is given more than ${LISTEN_MAX} times`);
  if (announce.length > ANNOUNCED_MAX) {
    throw badOption('--announce', `is given more than ${ANNOUNCED_MAX} times`);
  }
  return {
    begins: peering,
    lan,
    waitsForLan: values['wait-for-lan'] ?? false,
    listen: listen.map(parseListen),
    hasNewIdentity: values['new-identity'] ?? false,
    announce: announce.map(parseAnnounced),
    internet: {
      // If the user names a DHT node, other machines should find this one there.
      isWanted: internet || dht.length > 0,
      nodes: dht.length > 0 || directory === 'none' ? dht : directory.split(',').filter(Boolean),
      isPublicForbidden: directory === 'none',
    },
  };
}

/** The socket of the local API. */
export function socketPath(dataDirectory: string): string {
  return join(dataDirectory, 'api.sock');
}
