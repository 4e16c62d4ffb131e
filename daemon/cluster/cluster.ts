/**
 * The cluster as this machine sees it: serves the cluster commands, and provides the network for runs.
 *
 *   local API ──▶ Cluster ──▶ roles/membership/membership.ts … and the nodes that connect it
 *                    └──────▶ network, for runs
 *
 * A daemon for a single command has no cluster, and opens no port.
 */

import { isOlder } from '../../proto/build.ts';
import { FaultError, type FaultMessage, reasonOf } from '../../proto/fault.ts';
import type { Hello } from '../../proto/peer/peer-messages.ts';
import { step } from '../../proto/remedy.ts';
import type {
  Approved,
  Checkup,
  ClusterView,
  InviteMade,
  InviteView,
  Joined,
  Left,
  PairingCodeCreated,
  Revoked,
} from '../../proto/reports/cluster.ts';
import type { AskedView } from '../../proto/reports/guests.ts';
import type { LocalCluster } from '../../proto/reports/local-cluster.ts';
import type { InviteRequest } from '../../proto/requests/cluster-requests.ts';
import type { LimitOptions } from '../../proto/requests/limit-options.ts';
import type { Internet } from '../adapters/wan/internet.ts';
import { isDhtAddress, plainAddress } from '../core/membership/address.ts';
import { clusterFaults } from '../core/membership/faults.ts';
import { isOpenToHome } from '../core/membership/ledger.ts';
import { fingerprintOf } from '../core/membership/peer-id.ts';
import { decodeToken, TOKEN_ADDRESSES_MAX } from '../core/membership/token.ts';
import type { Clock, Links, Log } from '../ports/index.ts';
import { Admission, type Departed } from '../roles/membership/admission.ts';
import { checkInvite } from '../roles/membership/joining.ts';
import { MemberExchange } from '../roles/membership/member-exchange.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { Mutex } from '../util/mutex.ts';
import { Absences, duplicateText } from './absences.ts';
import { AddressBook } from './address-book.ts';
import { askedAddresses } from './asked-addresses.ts';
import { ClusterNode, type NodeBasis, type StartNode, serviceTag } from './cluster-node.ts';
import { viewCluster, viewInvite, viewMembers, viewNearby } from './cluster-view.ts';
import { checkLinks } from './connectivity-check.ts';
import { waitForGreeting } from './greeting.ts';
import { addressesForGuests, type Guests } from './guests.ts';
import { attemptJoin } from './join-attempt.ts';
import { requestLeave } from './leave.ts';
import { logMembers } from './log-members.ts';
import type { PackageOffer } from './package-offer.ts';
import { Meeting } from './pairing.ts';
import type { Reachability } from './reachability.ts';

// Members redial an offline coordinator within this time (redial.ts).
const RETURN_MS_MAX = 25_000;
// Soon enough for somebody who changes networks.
const LOOK_MS = 5000;

interface ClusterOptions {
  readonly membership: Membership;
  readonly guests: Guests;
  readonly startNode: StartNode;
  readonly hello: Hello;
  readonly clock: Clock;
  readonly mdns: boolean;
  readonly reach: Reachability;
  readonly internet: Internet;
  /** Undefined if other machines cannot download quantd from this one. */
  readonly offer: PackageOffer | undefined;
  readonly kernels: NodeBasis['kernels'];
  readonly uploadPace: NodeBasis['uploadPace'];
  readonly log: Log;
  /** Reports a failure that no command is waiting for. */
  readonly complain: (sentence: string) => void;
}

export class Cluster implements LocalCluster {
  readonly #options: ClusterOptions;
  readonly #membership: Membership;
  readonly #admission: Admission;
  /** Has no guests. */
  readonly #network: Links;
  readonly #absences: Absences;
  readonly #clusterNode: ClusterNode;
  readonly #exchange: MemberExchange;
  readonly #addressBook: AddressBook;
  readonly #basis: NodeBasis;
  /** Starts a node for members only; machines that wait are met by other nodes. */
  readonly #startMember: StartNode;
  readonly #meeting: Meeting;
  #trouble: FaultMessage | undefined;
  #stopLooking: () => void = () => undefined;
  #isClosed = false;
  #isLeaving = false;
  readonly #leaving = new Mutex();
  readonly #begunMs: number;

  constructor(options: ClusterOptions) {
    const { membership, hello, kernels, startNode, mdns, reach, log, complain, uploadPace } =
      options;
    this.#options = options;
    this.#begunMs = options.clock.now();
    this.#membership = membership;
    this.#admission = new Admission(membership, hello.version);
    this.#network = options.guests.home;
    this.#absences = new Absences(this.#network, membership.ports.wallClock);
    this.#basis = {
      identity: membership.ports.identity.privateKey,
      hello,
      kernels,
      log,
      uploadPace,
    };
    logMembers(membership, log);
    this.#startMember = (node) => startNode(options.internet.through(node));
    this.#clusterNode = new ClusterNode({
      membership,
      admission: this.#admission,
      network: options.guests.all,
      startNode: this.#startMember,
      basis: this.#basis,
      mdns,
      openPort: reach.open,
      onRefused: (peer, why, version) => {
        const isNews = this.#absences.refused(peer, why, version);
        if (isNews) complain(`${this.#nameOf(peer)} is offline: ${why}`);
      },
      onDuplicate: (peer, host) => {
        const isNews = this.#absences.twin(peer, host);
        if (isNews) complain(`${this.#nameOf(peer)}: ${duplicateText(host)}`);
      },
      onUnreachable: (peer, why) => {
        this.#absences.unreachable(peer, why);
        this.#addressBook.unreachable(peer);
      },
      onTrouble: (error) => this.#note(error),
    });
    this.#exchange = new MemberExchange(membership, {
      network: this.#network,
      epochOf: (peer) => this.#clusterNode.node?.epochOf(peer),
      complain: (peer, why) => complain(`${this.#nameOf(peer)}: ${why}`),
    });
    this.#addressBook = new AddressBook({
      membership,
      network: this.#network,
      node: () => this.#clusterNode.node,
      own: () => this.#tokenAddresses(),
      onTrouble: (error) => this.#note(error),
    });
    this.#meeting = new Meeting({
      ...options,
      admission: this.#admission,
      basis: this.#basis,
      startMember: (node) => startNode(options.internet.through(node, true)),
      addresses: () => this.#tokenAddresses(),
      join: (token) => this.join(token),
      joined: () => this.#begin(),
      onTrouble: (error) => this.#note(error),
    });
    this.#lookAgain();
  }

  /** Single requests between members, which also reach a machine that is paused. */
  get requests(): Pick<ClusterNode, 'ask' | 'answer'> {
    return this.#clusterNode;
  }

  /** @throws FaultError if they are for guests, and this machine is a trusted member */
  checkLimits(change: LimitOptions): void {
    this.#options.guests.checkLimits(change);
  }

  /** The network for runs: the same object, whatever happens to keys and nodes. */
  get network(): Links {
    return this.#network;
  }

  /** Whether this machine may give leases to others. */
  get isCoordinator(): boolean {
    return this.#membership.roleOf(this.#membership.self) === 'coordinator';
  }

  /** The name of the cluster owner, if this machine is one of its workers. */
  get worksFor(): string | undefined {
    const membership = this.#membership;
    const owner = membership.state?.cluster;
    if (owner === undefined || membership.roleOf(membership.self) !== 'worker') return undefined;
    return membership.require().roster.member(owner)?.name;
  }

  /** Resolves when the speeds of the present links are known. */
  async probed(): Promise<void> {
    await this.#clusterNode.node?.probed();
  }

  /** Starts as a coordinator, or as the member that this machine is already. */
  async up(): Promise<void> {
    if (this.#membership.state === undefined) {
      await this.#membership.found(this.#options.hello.name);
    }
    await this.#begin();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopLooking();
    await this.#meeting.close();
    await this.#options.offer?.follow([]);
    this.#exchange.close();
    this.#addressBook.close();
    await this.#clusterNode.close();
    await this.#options.internet.close();
  }

  view(): ClusterView {
    const { hello, mdns, offer } = this.#options;
    const peer = this.#membership.self;
    return {
      ...viewCluster(this.#membership, this.#meeting.waiting !== undefined),
      // The coordinator has removed it already, but nobody else has.
      ...(this.#isLeaving && { state: 'member' }),
      name: hello.name,
      fingerprint: this.#fingerprintOf(peer),
      listens: (this.#clusterNode.node ?? this.#meeting.waiting?.node)?.addresses() ?? [],
      mdns: mdns && !this.#membership.isGuest,
      ...this.#options.guests.view(),
      members: viewMembers(this.#membership, this.#network.peers(), { peer, hello }, (member) => ({
        addresses: this.#addressesOf(member),
        pause: this.#options.guests.pauseOf(member),
        cards: this.#options.guests.cardsOf(member),
        ...this.#absences.of(member),
      })),
      nearby: this.#meeting.machines().map(viewNearby),
      offers: (this.#meeting.waiting?.lobby.offers() ?? []).map(viewNearby),
      ...(offer?.view && { package: offer.view }),
      trouble: this.#trouble,
    };
  }

  async checkup(): Promise<Checkup> {
    const view = this.view();
    const { node } = this.#clusterNode;
    if (node === undefined) return { view, links: [] };
    const tag = serviceTag(this.#membership, this.#membership.require().state.cluster);
    return { view, links: await checkLinks(view.members, node, this.#membership, tag) };
  }

  invites(): InviteView[] {
    const { state } = this.#membership.require();
    const context = this.#membership.inviteContext();
    return state.invites.map((invite) => viewInvite(invite, context));
  }

  async invite({
    role,
    uses,
    ttlSeconds,
    announce = [],
    model,
    label,
  }: InviteRequest): Promise<InviteMade> {
    await this.#options.guests.checkModel(model);
    const announced = await askedAddresses(announce);
    await this.#followNetworks();
    const all = [...new Set([...announced, ...this.#tokenAddresses()])];
    const told = role === 'guest' ? addressesForGuests(announced, all) : all;
    const addresses = told.slice(0, TOKEN_ADDRESSES_MAX);
    const { token, invite } = await this.#admission.invite({
      role,
      uses,
      label,
      ttlMs: ttlSeconds * 1000,
      addresses,
    });
    await this.#offerPackage();
    const served = role === 'guest' ? undefined : this.#options.offer?.view;
    const view = viewInvite(invite, this.#membership.inviteContext());
    const needsInternet = addresses.some(isDhtAddress) && !addresses.every(isDhtAddress);
    return {
      ...view,
      token,
      ...(needsInternet && { needsInternet }),
      ...(served && { package: served }),
    };
  }

  async revoke(which: string): Promise<Revoked> {
    const found = this.#admission.find(which);
    if ('invite' in found) {
      await this.#admission.revokeInvite(found.invite.id);
      return { kind: 'invite', which: found.invite.id, invitesEnded: 0 };
    }
    const { peer, name } = found.member;
    if (this.#membership.roleOf(peer) !== 'guest') return this.#revokeMembers([found.member]);
    await this.#admission.release(peer);
    return { kind: 'guest', which: name, invitesEnded: 0 };
  }

  agree(asked: AskedView): Promise<void> {
    return this.#options.guests.worker.agree(asked);
  }

  async revokeAway(): Promise<Revoked> {
    const { state, roster } = this.#membership.require();
    if (!this.#membership.isOwner) throw new FaultError(clusterFaults.notCoordinator);
    if (this.#options.clock.now() - this.#begunMs < RETURN_MS_MAX) {
      throw new FaultError(clusterFaults.stillComing);
    }
    const here = new Set([state.cluster, ...this.#network.peers().map(({ peer }) => peer)]);
    const away = roster.members().filter(({ peer, role }) => !here.has(peer) && role !== 'guest');
    if (away.length === 0) throw new FaultError(clusterFaults.nobodyOffline);
    return this.#revokeMembers(away);
  }

  async #revokeMembers(members: readonly Departed[]): Promise<Revoked> {
    const context = this.#membership.inviteContext();
    const { invites } = this.#membership.require().state;
    const open = invites.filter((invite) => isOpenToHome(invite, context));
    await this.#admission.revokeMembers(members.map(({ peer }) => peer));
    const which = members.map(({ name }) => name).join(', ');
    return { kind: 'member', which, invitesEnded: open.length };
  }

  async join(text: string, at: readonly string[] = []): Promise<Joined> {
    const { sha256 } = this.#membership.ports.cryptography;
    const read = decodeToken(text, sha256, this.#membership.ports.wallClock());
    checkInvite(this.#membership, read);
    this.#options.guests.checkRole(read.role === 'guest');
    const addresses = [...new Set([...(await askedAddresses(at)), ...read.addresses])];
    const token = { ...read, addresses };
    const startMs = this.#options.clock.now();
    await this.#meeting.close();
    await this.#clusterNode.pause();
    const { mdns, hello, internet } = this.#options;
    const { name, version } = hello;
    const options = { startNode: this.#startMember, mdns, name, version };
    try {
      await internet.openFor(addresses);
      await attemptJoin({ membership: this.#membership, basis: this.#basis, ...options }, token);
    } finally {
      await this.#begin();
    }
    await this.#greeted();
    return this.#joined(startMs);
  }

  async resume(at: readonly string[] = []): Promise<Joined> {
    const startMs = this.#options.clock.now();
    const isMember = this.#membership.roleOf(this.#membership.self) !== undefined;
    if (!isMember || this.#membership.isOwner) {
      throw new FaultError(clusterFaults.nothingToResume);
    }
    this.#options.guests.checkRole(this.#membership.isGuest);
    const { cluster } = this.#membership.require().state;
    await this.#membership.learnAddresses(cluster, await askedAddresses(at));
    await this.#begin();
    await this.#greeted();
    return this.#joined(startMs);
  }

  async waitNearby(words?: string): Promise<void> {
    this.#options.guests.checkRole(false);
    await this.#meeting.wait(words);
  }

  async createPairingCode(): Promise<PairingCodeCreated> {
    return { words: await this.#meeting.offerPairingCode() };
  }

  approve(which: string): Approved {
    return this.#meeting.approve(which);
  }

  leave(end: boolean, free?: () => Promise<Left['freed']>): Promise<Left> {
    return this.#leaving.run(() => this.#leave(end, free));
  }

  async #leave(end: boolean, free?: () => Promise<Left['freed']>): Promise<Left> {
    if (this.#membership.state === undefined) {
      const hint = 'there is nothing to leave: this machine has left already, or has never joined';
      throw new FaultError(clusterFaults.nothingToResume, { remedies: [step(hint)] });
    }
    const { isOwner } = this.#membership;
    const others = this.#membership.require().roster.members().length - 1;
    if (isOwner && others > 0 && !end) throw new FaultError(clusterFaults.endsCluster);
    this.#isLeaving = !isOwner;
    try {
      // A machine that cannot listen or ask the DHT can still leave.
      if (!isOwner) await this.#begin().catch((error: unknown) => this.#note(error));
      const wasTold =
        isOwner ||
        (await requestLeave(this.#membership, this.#clusterNode, this.#options.complain));
      await this.#meeting.close();
      await this.#clusterNode.pause();
      const freed = (await free?.()) ?? [];
      // Last, since `quantd join` ends the daemon once it sees this.
      await this.#membership.forget();
      return { wasTold, freed };
    } finally {
      this.#isLeaving = false;
    }
  }

  async #followNetworks(): Promise<void> {
    const { node } = this.#clusterNode;
    if (node === undefined || this.#membership.isGuest) return;
    await this.#options.reach.follow(node);
    this.#addressBook.refresh();
    await this.#offerPackage();
  }

  /** Serves the package while an invite is open, or a member is offline because its quantd is older. */
  async #offerPackage(): Promise<void> {
    const { offer, hello } = this.#options;
    if (offer === undefined || this.#membership.state === undefined) return;
    const { state, roster } = this.#membership.require();
    const context = this.#membership.inviteContext();
    const isWanted =
      state.invites.some((invite) => isOpenToHome(invite, context)) ||
      roster.members().some(({ peer }) => {
        const { version } = this.#absences.of(peer);
        return version !== undefined && isOlder(version, hello.version);
      });
    await offer.follow(isWanted ? this.#tokenAddresses() : []);
  }

  /** Polls this machine's network interfaces, until `close`. */
  #lookAgain(): void {
    this.#stopLooking = this.#options.clock.after(LOOK_MS, () => {
      // Never rejects: after a failure it tries again.
      void this.#followNetworks().finally(() => !this.#isClosed && this.#lookAgain());
    });
  }

  async #begin(): Promise<void> {
    const { state } = this.#membership;
    await this.#options.internet.openFor(state?.addresses[state.cluster] ?? []);
    await this.#clusterNode.begin();
    if (this.#options.mdns && this.#membership.isOwner) await this.#meeting.browse();
  }

  #greeted(): Promise<void> {
    const { cluster = '' } = this.#membership.state ?? {};
    const isAbsent = (): boolean => this.#absences.of(cluster).why !== undefined;
    return waitForGreeting(cluster, isAbsent, this.#network, this.#options.clock);
  }

  #joined(startMs: number): Joined {
    const { state, roster } = this.#membership.require();
    const isGreeted = this.#network.peers().some(({ peer }) => peer === state.cluster);
    const { why = 'it has not answered yet' } = this.#absences.of(state.cluster);
    return {
      ...(isGreeted ? {} : { waitsFor: why }),
      coordinator: roster.member(state.cluster)?.name ?? this.#fingerprintOf(state.cluster),
      fingerprint: this.#fingerprintOf(state.cluster),
      role: this.#membership.roleOf(this.#membership.self) ?? 'worker',
      seconds: (this.#options.clock.now() - startMs) / 1000,
    };
  }

  #addressesOf(peer: string): readonly string[] {
    const { node } = this.#clusterNode;
    if (peer === this.#membership.self) return this.#tokenAddresses();
    const connected = node?.addressOf(peer);
    const known = this.#membership.state?.addresses[peer] ?? [];
    return connected === undefined ? known : [plainAddress(connected) ?? connected];
  }

  /** This machine's addresses for joiners, without the peer id, which is in the token. */
  #tokenAddresses(): string[] {
    const addresses = this.#options.reach.addresses(this.#clusterNode.node);
    return addresses.slice(0, TOKEN_ADDRESSES_MAX);
  }

  #fingerprintOf(peer: string): string {
    return fingerprintOf(peer, this.#membership.ports.cryptography.sha256);
  }

  #nameOf(peer: string): string {
    const { state } = this.#membership;
    const name = state && this.#membership.require().roster.member(peer)?.name;
    return name ?? peer;
  }

  #note(error: unknown): void {
    const why = reasonOf(error);
    this.#trouble = error instanceof FaultError ? error.toMessage() : undefined;
    this.#options.complain(why);
  }
}
