/** Keeps the limits in step with this machine's membership, since some of them concern only one cluster. */

import {
  changeLimits,
  DEFAULT_VALUE,
  type LimitOptions,
} from '../../proto/requests/limit-options.ts';
import type { MachineLimits } from '../limits/machine-limits.ts';
import type { Role } from '../limits/pauses.ts';
import type { Membership } from '../roles/membership/membership.ts';

/** @param given the limits of the command that has started this daemon */
export async function followMembership(
  membership: Membership,
  { store, pauses, gpu }: MachineLimits,
  given: LimitOptions,
  hasNewIdentity: boolean,
): Promise<void> {
  const role = (): Role => membership.state && (membership.isGuest ? 'guest' : 'member');
  /** What the owner has allowed one coordinator must not pass to the next. */
  const withdrawTrust = (kept: LimitOptions): Promise<void> => {
    const { agree = [DEFAULT_VALUE], autoUpgrade = DEFAULT_VALUE, credit = DEFAULT_VALUE } = kept;
    return store
      .update({
        options: changeLimits(store.stored.options, { agree, autoUpgrade, credit }),
        cluster: undefined,
        pauses: store.stored.pauses.filter(({ by }) => by === undefined),
      })
      .finally(() => gpu.chooseIfChanged());
  };
  let cluster = membership.state?.cluster;
  gpu.assumeRole(role());
  membership.onChange(() => {
    gpu.assumeRole(role());
    const [before, now] = [cluster, membership.state?.cluster];
    cluster = now;
    if (before === now) return;
    if (before !== undefined) withdrawTrust(now === undefined ? {} : given).catch(() => undefined);
    void pauses.assumeRole(role());
  });
  // A new identity ends a membership without a change that could be followed.
  if (hasNewIdentity) await withdrawTrust(given);
  await pauses.assumeRole(role());
}
