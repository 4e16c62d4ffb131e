/**
 * Manages the daemon's connection to the DHT, and the nodes that use it.
 *
 *   --internet, --dht, an address that leads through a DHT ──▶ Internet ──▶ NodeOptions with a second transport
 *
 * Until one of them asks for it, nothing is loaded and nothing is sent. One DHT serves all nodes of the daemon,
 * in sequence: a hole-punched path lasts longer than a node.
 */

import { lookup } from 'node:dns/promises';
import { FaultError } from '../../../proto/fault.ts';
import { GUEST_EPOCH } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import type { NodeOptions } from '../network/peer-node.ts';
import { addressSeed, callerSeed, dhtAddressOf, nodeIn } from './dht-address.ts';
import { DhtTransport } from './dht-transport.ts';
import { wanFaults } from './faults.ts';
import { HolePunches } from './hole-punches.ts';
import {
  type Dht,
  type DhtPackages,
  type Hyperdht,
  type KeyPair,
  loadHyperdht,
} from './hyperdht.ts';
import { announceAddress, type EndMeeting, expectOthers } from './rendezvous.ts';

/** The pause between attempts to get through a router with changing ports; a daemon dials few machines. */
const PUNCH_MS = 5000;
const CLOSE_MS_MAX = 2000;

export interface InternetOptions {
  /** Whether the user asked for the internet, whatever the addresses are. */
  readonly isWanted: boolean;
  /** Nodes of the user's own DHT, as HOST:PORT; none means the public one. */
  readonly nodes: readonly string[];
  readonly isPublicForbidden: boolean;
  /** Informs the user before anything is sent. */
  readonly say: (sentence: string) => void;
}

interface Waiting {
  readonly self: string;
  readonly address: string;
}

interface Expecting {
  readonly found: (peer: string, address: string) => void;
}

interface Open extends DhtPackages {
  readonly directory: Dht;
  readonly nodes: readonly string[];
  /** See Punches. */
  readonly known: Set<string>;
}

export class Internet {
  readonly #options: InternetOptions;
  #open: Open | undefined;

  constructor(options: InternetOptions) {
    this.#options = options;
  }

  /**
   * Opens the DHT if the user asked for it, or if the coordinator's addresses lead only through it. @throws
   * FaultError of wanFaults
   */
  async openFor(addresses: readonly string[]): Promise<void> {
    const isNeeded = addresses.length > 0 && addresses.every((address) => /\/hole\//.test(address));
    if (this.#options.isWanted || isNeeded) await this.open(addresses);
  }

  /** @param addresses may name a DHT. @throws FaultError of wanFaults */
  async open(addresses: readonly string[]): Promise<void> {
    const told = addresses.map(nodeIn).find((node) => node !== undefined);
    const nodes = await Promise.all(
      (this.#options.nodes.length > 0 ? this.#options.nodes : told ? [told] : []).map(inNumbers),
    );
    if (this.#open !== undefined) {
      if (nodes.join() === this.#open.nodes.join()) return;
      await this.close();
    }
    const packages = await loadHyperdht();
    if (nodes.length === 0 && this.#options.isPublicForbidden) {
      throw new FaultError(wanFaults.forbidden);
    }
    const where = nodes.length > 0 ? `the DHT at ${nodes.join(', ')}` : 'a public DHT (hyperdht)';
    this.#options.say(`${where} helps machines find each other, and learns this one's IP address`);
    const directory = openDht(packages.hyperdht, nodes);
    this.#open = { ...packages, nodes, directory, known: new Set() };
  }

  /**
   * Lets the node dial through the DHT, and be found there if it accepts connections.
   * @param isMeeting its key is derived from a pairing code; it has the epoch of the guests' key, but is not
   * that key
   */
  through<T extends Pick<NodeOptions, 'identity' | 'networkKeys' | 'listen'>>(
    options: T,
    isMeeting = false,
  ): T & Pick<NodeOptions, 'listen' | 'transports'> {
    if (this.#open === undefined) return options;
    const { hyperdht, directory, nodes, known } = this.#open;
    const own = hyperdht.keyPair(addressSeed(options.identity));
    const callers = options.networkKeys.map(({ key }) => hyperdht.keyPair(callerSeed(key)));
    const guests = isMeeting
      ? undefined
      : callers[options.networkKeys.findIndex(({ epoch }) => epoch === GUEST_EPOCH)];
    const punches = new HolePunches({
      known,
      connect: (key, reusableSocket, onBegun) =>
        directory.connect(Buffer.from(key, 'hex'), {
          keyPair: callers[0] as KeyPair,
          reusableSocket,
          localConnection: callers[0] !== guests,
          holepunch: () => {
            onBegun();
            return true;
          },
        }),
    });
    const address = dhtAddressOf(own.publicKey, nodes[0]).toString();
    return {
      ...options,
      listen: options.listen.length > 0 ? [...options.listen, address] : [],
      transports: [
        ({ logger }) =>
          new DhtTransport(
            {
              directory,
              punches,
              own,
              callers: callers.map(({ publicKey }) => publicKey),
              guests: guests?.publicKey,
              onHeard: (isHeard) =>
                this.#options.say(
                  isHeard
                    ? 'the DHT is reachable now, and machines elsewhere can find this one'
                    : 'the DHT does not answer yet; machines elsewhere cannot find this one until it does',
                ),
            },
            logger.forComponent('quantd:hole'),
          ),
      ],
    };
  }

  /**
   * Waits for others who have the same words, or tells them where this machine waits.
   * @param key derived from the words
   */
  meet(key: Uint8Array, side: Waiting | Expecting): EndMeeting {
    assert(this.#open !== undefined, 'the directory is open before anybody is met');
    const { hyperdht, hyperswarm, nodes } = this.#open;
    const parts = { hyperdht, hyperswarm, directory: openDht(hyperdht, nodes), key };
    return 'found' in side
      ? expectOthers(parts, side.found)
      : announceAddress(parts, side.self, side.address);
  }

  async close(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    if (open === undefined) return;
    const late = setTimeout(() => void open.directory.destroy({ force: true }), CLOSE_MS_MAX);
    await open.directory.destroy();
    clearTimeout(late);
  }
}

/** The only function that chooses nodes of a DHT: by default the package would use the public ones. */
function openDht(hyperdht: Hyperdht, nodes: readonly string[]): Dht {
  const isHere = nodes.length > 0 && nodes.every((node) => node.startsWith('127.'));
  const own = nodes.map((node) => {
    const [host = '', port] = node.split(':');
    return { host, port: Number(port) };
  });
  return new hyperdht({
    bootstrap: own.length > 0 ? own : hyperdht.BOOTSTRAP,
    // Otherwise a machine that anyone can reach becomes a node of the DHT after a while.
    ephemeral: true,
    randomPunchInterval: PUNCH_MS,
    ...(isHere ? { host: '127.0.0.1' } : {}),
  });
}

/** @throws FaultError `badDhtNode` */
async function inNumbers(node: string): Promise<string> {
  const [, name = '', port = ''] = /^([\w.-]{1,253}):(\d{1,5})$/.exec(node) ?? [];
  try {
    if (Number(port) < 1 || Number(port) > 65_535) throw new Error('it has no port');
    const { address } = await lookup(name, { family: 4 });
    return `${address}:${Number(port)}`;
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new FaultError(wanFaults.badDhtNode, { key: node.slice(0, 100), why }, { cause });
  }
}
