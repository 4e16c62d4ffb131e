/**
 * Separates a cluster owner's guests from its trusted members, and reports on them.
 *
 *   all links ──▶ home: for every other role
 *            └──▶ guests ──▶ the guest network, for roles/guests/ alone
 *
 * On a guest's own machine it runs the worker with its guards.
 */

import { randomInt } from 'node:crypto';
import { FaultError } from '../../proto/fault.ts';
import { parseHubName } from '../../proto/hub-name.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { ClusterView, MemberView } from '../../proto/reports/cluster.ts';
import type { GuestsView, GuestView } from '../../proto/reports/guests.ts';
import {
  badOption,
  DEFAULT_VALUE,
  GUEST_NAMES,
  type LimitOptions,
} from '../../proto/requests/limit-options.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { isPublic } from '../adapters/hub/hub-origin.ts';
import { withCalls } from '../adapters/network/calls.ts';
import { guestFaults } from '../core/membership/faults.ts';
import { fingerprintOf, publicKeyOf } from '../core/membership/peer-id.ts';
import { Roster } from '../core/membership/roster.ts';
import { withDownloadLimit } from '../limits/bandwidth.ts';
import type { MachineLimits } from '../limits/machine-limits.ts';
import { Standings } from '../limits/standings.ts';
import type { Clock, Links } from '../ports/index.ts';
import type { GuestNetwork } from '../roles/guests/guest-network.ts';
import type { GuestLedger } from '../roles/guests/ledger.ts';
import { Admission } from '../roles/membership/admission.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { partOfLinks } from '../roles/membership/split-links.ts';
import { StableNetwork } from '../roles/membership/stable-network.ts';
import type { GuestWorker } from '../roles/worker/guest-worker.ts';
import { hostOf, isLoopback, isPrivate } from './listen-addresses.ts';

interface GuestsParts {
  readonly membership: Membership;
  readonly ledger: GuestLedger;
  readonly worker: GuestWorker;
  readonly limits: MachineLimits;
  readonly hub: HubAccess;
  readonly version: string;
  readonly clock: Clock;
}

const noUpgrades = (): FaultError =>
  badOption('--auto-upgrade', 'is not for guests, which do not trust their coordinator');

const DRAWS = 2 ** 32;

export class Guests {
  readonly all: StableNetwork;
  readonly home: Links;
  readonly guestNetwork: GuestNetwork;
  readonly worker: GuestWorker;
  readonly standings: Readonly<Record<'home' | 'guests', Standings>>;
  readonly #parts: GuestsParts;
  #hasGuestOptions = false;
  #wantsUpgrades = false;

  constructor(parts: GuestsParts) {
    const { membership, worker, limits, hub, version, clock } = parts;
    const { identity, cryptography } = membership.ports;
    this.#parts = parts;
    this.worker = worker;
    this.all = new StableNetwork(membership.self);
    const paced = withDownloadLimit(this.all, limits.clusterBandwidth);
    this.home = partOfLinks(paced, 'home');
    const network = partOfLinks(paced, 'guests');
    const own = () => {
      const { upload, download } = limits.store.clusterSpeeds;
      return { pause: limits.pauses.why('others'), upload, download };
    };
    this.standings = { home: new Standings(this.home, own), guests: new Standings(network, own) };
    for (const { changes } of [limits.pauses, limits.store]) changes.add(() => this.#announce());
    this.guestNetwork = {
      network: withCalls(this.standings.guests.working, clock),
      ownerOf: (peer) => membership.ownerOf(peer),
      ban: (owner) => new Admission(membership, version).ban(owner),
      isPublic: ({ hubUrl: url, repository, commit }, file) =>
        isPublic({ repository, revision: commit, file }, { ...hub, url }),
      draw: () => randomInt(DRAWS) / DRAWS,
      sign: (message) => identity.sign(message),
      isSigned: (peer, message, signature) =>
        cryptography.verify(publicKeyOf(peer) ?? new Uint8Array(), message, signature),
    };
    // The only record that a guest receives after joining is the one that removes it.
    membership.onWritten(({ cluster, records }) => {
      if (network.peers().length === 0) return;
      const roster = new Roster(cluster, cryptography.verify, records);
      for (const { peer } of network.peers()) {
        const record = roster.roleOf(peer) === undefined && roster.recordOf(peer);
        if (record) network.send(peer, { kind: 'members', records: [record] });
      }
    });
  }

  /** Why a member or this machine is paused. */
  pauseOf(peer: PeerId): string | undefined {
    const { membership, limits } = this.#parts;
    return peer === membership.self
      ? limits.pauses.why('others')
      : this.standings.home.pauseOf(peer);
  }

  /** The cards of a member or of this machine; undefined if it has none. */
  cardsOf(peer: PeerId): MemberView['cards'] {
    const { membership, limits } = this.#parts;
    return peer === membership.self ? limits.gpu.cards : this.standings.home.cardsOf(peer);
  }

  #announce(): void {
    this.standings.home.announce();
    this.standings.guests.announce();
  }

  view(): Pick<ClusterView, 'guests' | 'visit'> {
    const { membership, ledger } = this.#parts;
    if (membership.isGuest) return { visit: this.worker.view };
    const members = membership.isOwner ? membership.require().roster.members() : [];
    const guests = members.filter(({ role }) => role === 'guest');
    const here = new Set(this.all.peers().map(({ peer }) => peer));
    const owners = new Set([...guests.map(({ invite }) => invite), ...Object.keys(ledger.entries)]);
    const views = [...owners].map((invite): GuestsView => {
      const { machines = {}, out } = ledger.entries[invite] ?? {};
      const own = guests.filter((guest) => guest.invite === invite);
      const idle = own.map(({ peer, name }) => [peer, { name, done: 0, confirmed: 0 }] as const);
      const stateOf = (peer: PeerId): GuestView['state'] => {
        if (out !== undefined) return 'out';
        return membership.ownerOf(peer) !== invite ? 'left' : here.has(peer) ? 'connected' : 'away';
      };
      const all = [...new Map([...idle, ...Object.entries(machines)])].map(([peer, counts]) => ({
        ...counts,
        peer,
        fingerprint: fingerprintOf(peer, membership.ports.cryptography.sha256),
        state: stateOf(peer),
        ...(stateOf(peer) === 'connected' && this.#activityOf(peer)),
        waiting: ledger.waiting.get(peer) ?? 0,
      }));
      const label = membership.state?.invites.find(({ id }) => id === invite)?.label;
      return { invite, label, machines: all, out };
    });
    return membership.isOwner && views.length > 0 ? { guests: views } : {};
  }

  #activityOf(peer: PeerId): Pick<GuestView, 'activity' | 'pause' | 'cards'> {
    const pause = this.standings.guests.pauseOf(peer);
    return {
      activity: pause === undefined ? this.#parts.ledger.activityOf(peer) : 'paused',
      pause,
      cards: this.standings.guests.cardsOf(peer),
    };
  }

  /** @throws FaultError if the model cannot be downloaded anonymously */
  async checkModel(model: string | undefined): Promise<void> {
    if (model === undefined) return;
    const name = parseHubName(model);
    if (name !== undefined && (await isPublic(name, this.#parts.hub))) return;
    const why = name === undefined ? 'is not a hub repository' : 'is gated, private or missing';
    throw new FaultError(guestFaults.cannotHelp, { why: `${model} ${why}` });
  }

  /** A machine that is not in a cluster yet checks them when it joins one. */
  checkLimits(change: LimitOptions): void {
    const { membership } = this.#parts;
    const isForGuests = hasGuestLimits(change);
    const isMember = membership.roleOf(membership.self) !== undefined;
    if (isForGuests && isMember && !membership.isGuest) throw new FaultError(guestFaults.noGuest);
    if (membership.isGuest && change.autoUpgrade === 'on') throw noUpgrades();
    this.#wantsUpgrades ||= change.autoUpgrade === 'on';
    this.#hasGuestOptions ||= isForGuests;
  }

  /** A user who agrees only to some models must not become a member that helps with all. */
  checkRole(isGuest: boolean): void {
    if (this.#wantsUpgrades && isGuest) throw noUpgrades();
    const isForGuests =
      this.#hasGuestOptions || hasGuestLimits(this.#parts.limits.store.stored.options);
    if (isForGuests && !isGuest) throw new FaultError(guestFaults.noGuest);
  }
}

const hasGuestLimits = (options: LimitOptions): boolean =>
  GUEST_NAMES.some((name) => String(options[name] ?? DEFAULT_VALUE) !== DEFAULT_VALUE);

/** For an invite: those that reveal nothing about the private network, unless no other leads here. */
export function addressesForGuests(
  announced: readonly string[],
  addresses: readonly string[],
): readonly string[] {
  const outer = addresses.filter(
    (address) =>
      announced.includes(address) ||
      address.includes('/hole/') ||
      !(isLoopback(address) || isPrivate(hostOf(address))),
  );
  return outer.length > 0 ? outer : addresses;
}
