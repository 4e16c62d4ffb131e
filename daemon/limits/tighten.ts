/** Checks that a coordinator's limits are no looser than the owner's limits. */

import { overlap } from '../../proto/requests/hours.ts';
import {
  CLUSTER_NAMES,
  type ClusterOptions,
  changeLimits,
  flagOf,
  type LimitOptions,
  type Limits,
  parseLimits,
} from '../../proto/requests/limit-options.ts';

type ClusterName = keyof ClusterOptions;

const exceeds = (asked = 0, own = Number.POSITIVE_INFINITY): boolean => asked > own;

const isLooser: Readonly<Record<ClusterName, (asked: Limits, own: Limits) => boolean>> = {
  threads: (asked, own) => exceeds(asked.threads, own.threads),
  ram: (asked, own) => exceeds(asked.ramBytes, own.ramBytes),
  disk: (asked, own) => exceeds(asked.diskBytes, own.diskBytes),
  gpu: (asked) => asked.gpu !== 'off',
  hours: (asked, own) => Boolean(asked.hours && own.hours && !overlap(asked.hours, own.hours)),
  busy: (asked, own) => exceeds(asked.busyShare, own.busyShare),
  battery: (asked) => asked.battery !== 'pause',
  upload: (asked, own) => exceeds(asked.upload, own.upload),
  download: (asked, own) => exceeds(asked.download, own.download),
};

/**
 * The stricter of two limits holds anyway, so this only keeps a coordinator from believing in a change.
 * @returns undefined if the change may be stored
 * @throws FaultError for an invalid value
 */
export function whyLooser(change: ClusterOptions, owner: LimitOptions): string | undefined {
  const wanted = changeLimits({}, change);
  const [asked, own] = [parseLimits(wanted), parseLimits(owner)];
  const name = CLUSTER_NAMES.find((each) => each in wanted && isLooser[each](asked, own));
  if (name === undefined) return undefined;
  const set = owner[name] === undefined ? '' : `, who has set ${flagOf(name)} ${owner[name]}`;
  return `${flagOf(name)} ${wanted[name]} is up to its owner${set}`;
}
