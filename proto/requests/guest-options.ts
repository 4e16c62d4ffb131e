/** What a user sets for a machine that joins as a guest, as the command and its daemon read it. */

import { nameOfAddress, parseHubName } from '../hub-name.ts';
import { parseSize } from '../sizes.ts';

export const GUEST_OPTIONS = ['upload', 'download', 'hours', 'busy', 'credit', 'agree'] as const;

export interface GuestOptions {
  readonly upload?: string | undefined;
  readonly download?: string | undefined;
  readonly hours?: string | undefined;
  readonly busy?: string | undefined;
  readonly credit?: string | undefined;
  readonly agree?: readonly string[] | undefined;
}

export interface GuestSettings {
  /** Whether the user has set any of them. */
  readonly isGiven: boolean;
  /** Bytes per second. */
  readonly upload: number | undefined;
  readonly download: number | undefined;
  readonly hours: readonly [number, number] | undefined;
  readonly busyShare: number;
  readonly credit: string | undefined;
  readonly agreed: readonly string[];
}

// Below it a block of 1 MiB takes longer than a pull waits.
const BITS_PER_SECOND_MIN = 1e6;

/** @param bad makes the fault of an option */
export function parseGuestOptions(
  options: GuestOptions,
  bad: (option: string, why: string) => Error,
): GuestSettings {
  const { hours, busy = '50', credit, agree = [] } = options;
  const rateOf = (option: 'upload' | 'download'): number | undefined => {
    if (options[option] === undefined) return undefined;
    const [, amount = ''] = /^(.*[MG])bit(?:\/s)?$/i.exec(options[option]) ?? [];
    const bits = parseSize(amount, 1000) ?? 0;
    if (bits >= BITS_PER_SECOND_MIN) return bits / 8;
    throw bad(`--${option}`, 'is not a speed of 1Mbit or more, such as 20Mbit');
  };
  const [, from = Number.NaN, to = 0] = (/^(\d\d?)-(\d\d?)$/.exec(hours ?? '0-24') ?? []).map(
    Number,
  );
  if (!(from < 24 && to <= 24 && from !== to))
    throw bad('--hours', 'is not a range of hours, such as 22-7');
  if (!/^(\d\d?|100)$/.test(busy)) throw bad('--busy', 'must be from 0 to 100');
  if (credit !== undefined && !/^(?! )[^\p{C}\p{Zl}\p{Zp}]{1,64}$/u.test(credit)) {
    throw bad('--credit', 'is not a name of 1 to 64 characters');
  }
  const agreed = agree.map((text) => {
    const name = parseHubName(nameOfAddress(text) ?? text);
    if (name !== undefined && (name.revision ?? name.file) === undefined) return name.repository;
    throw bad('--agree', 'is not ORG/NAME');
  });
  return {
    ...{ upload: rateOf('upload'), download: rateOf('download'), credit, agreed },
    isGiven: GUEST_OPTIONS.some((option) => options[option] !== undefined),
    hours: hours === undefined ? undefined : [from, to],
    busyShare: Number(busy) / 100,
  };
}
