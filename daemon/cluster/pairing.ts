/**
 * Pairs two machines without an invite, on the LAN or by a pairing code.
 *
 *   coordinator: browse, offerPairingCode ──▶ machines that wait ──▶ approve ──▶ a token for each
 *   the other:   wait ──▶ coordinators that offer ──▶ approve ──▶ member
 *
 * Read next: roles/membership/nearby.ts and lobby.ts, the messages between the two.
 */

import { FaultError } from '../../proto/fault.ts';
import type { Hello, PeerId } from '../../proto/peer/peer-messages.ts';
import type { Approved } from '../../proto/reports/cluster.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import type { Internet } from '../adapters/wan/internet.ts';
import { generatePairingCode, keyOfPairingCode } from '../adapters/wan/pairing-code.ts';
import { isDhtAddress, plainAddress } from '../core/membership/address.ts';
import { clusterFaults } from '../core/membership/faults.ts';
import { decodeToken, type InviteToken } from '../core/membership/token.ts';
import type { Clock } from '../ports/index.ts';
import type { Admission } from '../roles/membership/admission.ts';
import { adoptAnswer, checkInvite, joinRequest } from '../roles/membership/joining.ts';
import { chooseByName, Lobby } from '../roles/membership/lobby.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { APPROVAL_TTL_MS, Nearby } from '../roles/membership/nearby.ts';
import type { NodeBasis, StartNode } from './cluster-node.ts';
import { listenFaults } from './listen-faults.ts';
import { openBrowser, openLobby } from './nearby-nodes.ts';
import type { Reachability } from './reachability.ts';

interface MeetingOptions {
  readonly membership: Membership;
  readonly admission: Admission;
  readonly basis: NodeBasis;
  readonly hello: Hello;
  readonly clock: Clock;
  readonly reach: Reachability;
  readonly internet: Internet;
  readonly startNode: StartNode;
  /** Starts a node that can also use the internet. */
  readonly startMember: StartNode;
  /** This machine's addresses. */
  readonly addresses: () => readonly string[];
  /** Joins with a token, by dialling its coordinator. */
  readonly join: (token: string) => Promise<unknown>;
  readonly joined: () => Promise<void>;
  readonly onTrouble: (error: unknown) => void;
}

interface Waiting {
  /** The pairing code; undefined on the LAN. */
  readonly words: string | undefined;
  readonly lobby: Lobby;
  readonly node: PeerNode;
  close(): Promise<void>;
}

export class Meeting {
  readonly #options: MeetingOptions;
  readonly #browsers = new Browsers();
  #waiting: Waiting | undefined;

  constructor(options: MeetingOptions) {
    this.#options = options;
  }

  /** Exists while this machine waits for a coordinator. */
  get waiting(): Pick<Waiting, 'lobby' | 'node'> | undefined {
    return this.#waiting;
  }

  machines(): ReturnType<Browsers['machines']> {
    return this.#browsers.machines();
  }

  async wait(words?: string): Promise<void> {
    if (this.#waiting !== undefined && this.#waiting.words === words) return;
    const { membership, clock, hello, reach, internet, basis } = this.#options;
    const isMember = membership.roleOf(membership.self) !== undefined;
    if (isMember) throw new FaultError(clusterFaults.otherCluster);
    if (words === undefined && !reach.isOpen) throw new FaultError(listenFaults.notOpen);
    const { sha256 } = membership.ports.cryptography;
    const joining = new ApprovedJoin({
      membership,
      hello,
      clock,
      call: this.#options.join,
      joined: async () => {
        await this.close();
        await this.#options.joined();
      },
      failed: (error) => void this.#retryPairing(error, words),
    });
    const lobby = new Lobby({
      name: hello.name,
      sha256,
      now: () => clock.now(),
      join: (token, coordinator) => joining.ask(token, coordinator),
      answered: (answer) => joining.answered(answer),
    });
    const key = words === undefined ? undefined : await keyOfPairingCode(words);
    if (key !== undefined) await internet.open([]);
    // It may wait with words that were mistyped.
    await this.close();
    const startNode = key === undefined ? this.#options.startNode : this.#options.startMember;
    const options = { startNode, basis, sha256, key };
    const node = await reach.open((listen) => openLobby(options, listen, lobby));
    const address =
      node
        .addresses()
        .map(plainAddress)
        .find((each) => each && isDhtAddress(each)) ?? '';
    const endMeeting = key && internet.meet(key, { self: node.self, address });
    this.#waiting = {
      words,
      lobby,
      node,
      close: async () => {
        await endMeeting?.();
        await node.stop();
      },
    };
  }

  /** Looks for waiting machines in the local network. */
  async browse(): Promise<void> {
    if (this.#browsers.has('network')) return;
    this.#browsers.add('network', await this.#openBrowser(this.#options.startNode));
  }

  /** Resolves with words, by which machines elsewhere can find this one. */
  async offerPairingCode(): Promise<string> {
    if (!this.#options.membership.isOwner) throw new FaultError(clusterFaults.notCoordinator);
    const { internet } = this.#options;
    const words = generatePairingCode();
    const key = await keyOfPairingCode(words);
    await internet.open([]);
    const browser = await this.#openBrowser(this.#options.startMember, key);
    const endMeeting = internet.meet(key, {
      found: (peer, place) => isDhtAddress(place) && browser.nearby.discovered(peer, [place]),
    });
    this.#browsers.add('words', {
      nearby: browser.nearby,
      close: async () => {
        await endMeeting();
        await browser.close();
      },
    });
    return words;
  }

  approve(which: string): Approved {
    if (this.#waiting !== undefined) {
      const { name, fingerprint } = this.#waiting.lobby.approve(which);
      return { name, fingerprint, isOneSided: false };
    }
    const { name, fingerprint } = this.#browsers.approve(which);
    return { name, fingerprint, isOneSided: true };
  }

  async close(): Promise<void> {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    await waiting?.close();
    await this.#browsers.close();
  }

  #openBrowser(startNode: StartNode, key?: Uint8Array): Promise<Browser> {
    const { membership, admission, basis, clock, hello } = this.#options;
    const { sha256 } = membership.ports.cryptography;
    return openBrowser(
      { startNode, basis, sha256, key },
      (ask) =>
        new Nearby({
          name: hello.name,
          sha256,
          clock,
          ask,
          makeToken: (peer) => this.#tokenFor(peer),
          admit: async (peer, request, addresses) => {
            const answer = await admission.answerJoin(peer, request);
            const plain = addresses.flatMap((address) => plainAddress(address) ?? []);
            if (membership.roleOf(peer) !== undefined) {
              await membership.learnAddresses(peer, plain);
            }
            return answer;
          },
          isMember: (peer) => membership.roleOf(peer) !== undefined,
        }),
    );
  }

  async #tokenFor(peer: string): Promise<string> {
    const { admission, addresses } = this.#options;
    const { token } = await admission.invite({
      role: 'worker',
      uses: 1,
      ttlMs: APPROVAL_TTL_MS,
      boundTo: peer,
      addresses: addresses(),
    });
    return token;
  }

  /** Continues to wait after a failure: the owner may approve again. */
  async #retryPairing(error: unknown, words: string | undefined): Promise<void> {
    this.#options.onTrouble(error);
    await this.close();
    await this.wait(words).catch(this.#options.onTrouble);
  }
}

// Makes this machine a member over the connection that its coordinator has opened. A firewall that blocks
// incoming connections at the coordinator lets answers to its outgoing connections through.

// Without an answer by then, this machine dials the coordinator.
const ANSWER_MS_MAX = 4000;

interface ApprovedJoinOptions {
  readonly membership: Membership;
  readonly hello: Hello;
  readonly clock: Clock;
  /** Joins by dialling the coordinator, as with a token that the user has typed. */
  readonly call: (token: string) => Promise<unknown>;
  /** Called when this machine is a member. */
  readonly joined: () => Promise<void>;
  readonly failed: (error: unknown) => void;
}

class ApprovedJoin {
  readonly #options: ApprovedJoinOptions;
  #token: InviteToken | undefined;
  #giveUp: () => void = () => undefined;

  constructor(options: ApprovedJoinOptions) {
    this.#options = options;
  }

  /** Undefined if the token cannot be used; `failed` gets the reason. */
  ask(text: string, coordinator: PeerId): Uint8Array | undefined {
    const { membership, hello, clock, call, failed } = this.#options;
    this.#giveUp();
    try {
      const { sha256 } = membership.ports.cryptography;
      const token = decodeToken(text, sha256, membership.ports.wallClock());
      if (token.coordinator !== coordinator) throw new FaultError(clusterFaults.notApproved);
      checkInvite(membership, token);
      this.#token = token;
      this.#giveUp = clock.after(ANSWER_MS_MAX, () => {
        this.#token = undefined;
        call(text).catch(failed);
      });
      return joinRequest(membership, token, hello);
    } catch (error) {
      failed(error);
      return undefined;
    }
  }

  answered(answer: Uint8Array): void {
    const { membership, joined, failed } = this.#options;
    const token = this.#token;
    // The answer comes too late, or nobody has asked for it.
    if (token === undefined) return;
    this.#token = undefined;
    this.#giveUp();
    adoptAnswer(membership, token, answer).then(joined).catch(failed);
  }
}

// Looks for machines that are waiting for a coordinator, on the LAN and by pairing code.

interface Browser {
  readonly nearby: Nearby;
  close(): Promise<void>;
}

type Machine = ReturnType<Nearby['machines']>[number];

class Browsers {
  readonly #open = new Map<'network' | 'words', Browser>();

  has(where: 'network' | 'words'): boolean {
    return this.#open.has(where);
  }

  add(where: 'network' | 'words', browser: Browser): void {
    this.#open.set(where, browser);
  }

  machines(): Machine[] {
    return [...this.#open.values()].flatMap(({ nearby }) => nearby.machines());
  }

  /** @throws FaultError `nobodyWaits`, `ambiguousName` */
  approve(which: string): Machine {
    if (this.#open.size === 0) {
      throw new FaultError(clusterFaults.nobodyWaits, {
        why: 'this daemon does not look for machines nearby',
        hint: 'start it with quantd up --lan, and quantd join --nearby on the other machine',
      });
    }
    const { peer, fingerprint } = chooseByName(this.machines(), which);
    const isThere = ({ nearby }: Browser): boolean =>
      nearby.machines().some((machine) => machine.peer === peer);
    const browser = [...this.#open.values()].find(isThere);
    if (browser === undefined) throw new FaultError(clusterFaults.nobodyWaits, { why: which });
    return browser.nearby.approve(fingerprint);
  }

  async close(): Promise<void> {
    const browsers = [...this.#open.values()];
    this.#open.clear();
    for (const browser of browsers) await browser.close();
  }
}
