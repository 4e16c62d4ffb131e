/** The limits that a machine's owner sets, as they are typed and stored, and as the daemon reads them. */

import * as z from 'zod';
import { exitCodes, FaultError, type FaultKind } from '../fault.ts';
import { nameOfAddress, parseHubName } from '../hub-name.ts';
import { inTerminal, step } from '../remedy.ts';
import { parseSize } from '../sizes.ts';
import { type Hours, readHours } from './hours.ts';

export const optionFaults = {
  badArgument: {
    code: 'QD-1001',
    exit: exitCodes.usage,
    what: 'an option has an invalid value',
    remedies: [inTerminal('quantd up --help lists the arguments')],
  },
} as const satisfies Record<string, FaultKind>;

const text = z.string().max(256);
export const AGREED_MAX = 256;

export const limitOptions = z.strictObject({
  threads: text.optional(),
  ram: text.optional(),
  disk: text.optional(),
  gpu: text.optional(),
  hours: text.optional(),
  busy: text.optional(),
  battery: text.optional(),
  upload: text.optional(),
  download: text.optional(),
  autoUpgrade: text.optional(),
  credit: text.optional(),
  agree: z.array(text).max(AGREED_MAX).readonly().optional(),
  dailyDownload: text.optional(),
});

/** The limits that a coordinator may tighten on a member. The others are a matter of trust, or concern only guests. */
export const clusterOptions = limitOptions.omit({
  autoUpgrade: true,
  credit: true,
  agree: true,
  dailyDownload: true,
});

export type ClusterOptions = z.infer<typeof clusterOptions>;
export type LimitOptions = z.infer<typeof limitOptions>;
export type LimitName = keyof LimitOptions;

export const LIMIT_NAMES = limitOptions.keyof().options;
export const CLUSTER_NAMES = clusterOptions.keyof().options;
/** A daemon reads these once, so it restarts when they change. */
export const RESOURCE_NAMES = ['threads', 'ram', 'disk'] as const;
/** These mean nothing for a trusted member. */
export const GUEST_NAMES = ['credit', 'agree', 'dailyDownload'] as const;
/** The value that removes a stored limit. */
export const DEFAULT_VALUE = 'default';

export interface Limits {
  readonly threads: number | undefined;
  readonly ramBytes: number | undefined;
  readonly diskBytes: number | undefined;
  /** A number is an index of `nvidia-smi`. */
  readonly gpu: 'on' | 'off' | number | undefined;
  readonly hours: Hours | undefined;
  /** The share of the CPU or the graphics card that other programs may use before the machine pauses. */
  readonly busyShare: number | undefined;
  readonly battery: 'pause' | 'work' | undefined;
  /** Bytes per second. */
  readonly upload: number | undefined;
  readonly download: number | undefined;
  readonly upgradesItself: boolean;
  readonly credit: string | undefined;
  /** Each is `ORG/NAME`, `ORG/*` or `*`. */
  readonly agreed: readonly string[];
  readonly dailyDownloadBytes: number | undefined;
}

// Enough for two tasks of every kind of tensor.
export const RAM_BYTES_MIN: number = 64 * 1024 * 1024;
// llama.cpp has the same limit; more is probably a typing error.
export const THREADS_MAX = 512;
// The largest servers have 16 cards, so a larger number is meant as gigabytes.
const GPU_INDEX_MAX = 15;
// Below it a block of 1 MiB takes longer than a pull waits.
const BITS_PER_SECOND_MIN = 1e6;
// An agreement to models that nobody has named yet must not be one to any amount of data.
const DAILY_DOWNLOAD_BYTES = 50 * 1024 ** 3;

/** `--daily-download` for `dailyDownload`. */
export const flagOf = (name: LimitName): string =>
  `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** The limits among the options of a command. */
export function pickLimits(options: LimitOptions): LimitOptions {
  const given = LIMIT_NAMES.filter((name) => options[name] !== undefined);
  return Object.fromEntries(given.map((name) => [name, options[name]]));
}

/** The stored limits after a change, in which `default` removes one. */
export function changeLimits(stored: LimitOptions, change: LimitOptions): LimitOptions {
  const entries = Object.entries({ ...stored, ...pickLimits(change) });
  return Object.fromEntries(entries.filter(([, value]) => String(value) !== DEFAULT_VALUE));
}

/** @throws FaultError for an invalid value */
export function parseLimits(options: LimitOptions): Limits {
  const parse = <Value>(
    name: Exclude<LimitName, 'agree'>,
    read: (text: string, flag: string) => Value,
  ): Value | undefined =>
    options[name] === undefined ? undefined : read(options[name], flagOf(name));
  const agreed = (options.agree ?? []).map(parseAgreed);
  const isOpenEnded = agreed.some((pattern) => pattern.endsWith('*'));
  return {
    threads: parse('threads', parseThreads),
    ramBytes: parse('ram', parseRam),
    diskBytes: parse('disk', parseBytes),
    gpu: parse('gpu', parseGpu),
    hours: parse('hours', parseHours),
    busyShare: parse('busy', parseShare),
    battery: parse('battery', parseChoice('pause', 'work')),
    upload: parse('upload', parseSpeed),
    download: parse('download', parseSpeed),
    upgradesItself: parse('autoUpgrade', parseChoice('on', 'off')) === 'on',
    credit: parse('credit', parseCredit),
    agreed,
    dailyDownloadBytes:
      parse('dailyDownload', parseBytes) ?? (isOpenEnded ? DAILY_DOWNLOAD_BYTES : undefined),
  };
}

/** Whether one of the standing agreements covers the repository. */
export function isAgreedInAdvance({ agreed }: Pick<Limits, 'agreed'>, repository: string): boolean {
  const [organization] = repository.split('/');
  // The hub ignores case in names.
  const covering = [repository, `${organization}/*`, '*'].map((name) => name.toLowerCase());
  return agreed.some((pattern) => covering.includes(pattern.toLowerCase()));
}

export function badOption(option: string, why: string): FaultError {
  return new FaultError(optionFaults.badArgument, { why: `${option} ${why}` });
}

function parseThreads(text: string, flag: string): number {
  if (/^\d{1,3}$/.test(text) && Number(text) <= THREADS_MAX) return Number(text);
  throw badOption(flag, `must be from 0 to ${THREADS_MAX}`);
}

function parseBytes(text: string, flag: string): number {
  const bytes = parseSize(text, 1024);
  if (bytes === undefined) throw badOption(flag, 'is not a size such as 8GiB');
  return bytes;
}

function parseRam(text: string): number {
  const bytes = parseBytes(text, '--ram');
  if (bytes < RAM_BYTES_MIN) throw badOption('--ram', 'is below 64MiB');
  return bytes;
}

/** Whether a value of `--gpu` is meant for `--vram`. */
export function isGpuSize(text: string): boolean {
  if (parseSize(text, 1024) === undefined) return false;
  return !/\d$/.test(text) || Number(text) > GPU_INDEX_MAX;
}

function parseGpu(text: string, flag: string): 'on' | 'off' | number {
  if (text === 'on' || text === 'off') return text;
  const why = `${flag} must be on, off or the index of a card`;
  if (isGpuSize(text)) {
    const size = /\d$/.test(text) ? `${text}GB` : text.replace(' ', '');
    const hint = `to make or choose a file for a card of that size: --vram ${size}`;
    throw new FaultError(optionFaults.badArgument, { why, hint });
  }
  if (/^\d+$/.test(text)) return Number(text);
  throw new FaultError(optionFaults.badArgument, {
    why,
    remedies: [step('nvidia-smi -L lists the cards')],
  });
}

function parseHours(text: string, flag: string): Hours {
  const hours = readHours(text);
  if (hours !== undefined) return hours;
  throw new FaultError(optionFaults.badArgument, {
    why: `${flag} is not a range of hours, such as 22-7`,
    remedies: [step(`weekdays come before their hours: ${flag} "mon-fri 22:30-7, sat-sun 0-24"`)],
  });
}

function parseShare(text: string, flag: string): number {
  if (/^(\d\d?|100)$/.test(text)) return Number(text) / 100;
  throw badOption(flag, 'must be from 0 to 100');
}

function parseChoice<const Choice extends string>(...choices: Choice[]) {
  return (text: string, flag: string): Choice => {
    const choice = choices.find((each) => each === text);
    if (choice === undefined) throw badOption(flag, `must be ${choices.join(' or ')}`);
    return choice;
  };
}

function parseSpeed(text: string, flag: string): number {
  const [, amount = ''] = /^(.*[MG])bit(?:\/s)?$/i.exec(text) ?? [];
  const bits = parseSize(amount, 1000) ?? 0;
  if (bits >= BITS_PER_SECOND_MIN) return bits / 8;
  throw badOption(flag, 'is not a speed of 1Mbit or more, such as 20Mbit');
}

function parseCredit(text: string, flag: string): string {
  if (/^(?! )[^\p{C}\p{Zl}\p{Zp}]{1,64}$/u.test(text)) return text;
  throw badOption(flag, 'is not a name of 1 to 64 characters');
}

function parseAgreed(text: string): string {
  if (text === 'all' || text === '*') return '*';
  if (/^[\w.-]+\/\*$/.test(text)) return text;
  const name = parseHubName(nameOfAddress(text) ?? text);
  if (name !== undefined && (name.revision ?? name.file) === undefined) return name.repository;
  throw badOption('--agree', "is not ORG/NAME, 'ORG/*' or all");
}
