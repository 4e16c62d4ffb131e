/**
 * A machine's DHT key, as a libp2p multiaddr.
 *
 *   /hole/KEY                          in the public DHT
 *   /ip4/10.0.0.7/udp/49737/hole/KEY   in the DHT of this node
 */

import { hkdfSync } from 'node:crypto';
import type { Multiaddr } from '@multiformats/multiaddr';
import { multiaddr, registry } from '@multiformats/multiaddr';

/** From the range that multicodec leaves for private use. */
const CODE = 0x30_71_64;
const KEY_BITS = 256;

registry.addProtocol({
  code: CODE,
  name: 'hole',
  size: KEY_BITS,
  valueToBytes: (text) => Uint8Array.fromHex(text),
  bytesToValue: (bytes) => bytes.toHex(),
  validate: (text) => {
    if (!/^[0-9a-f]{64}$/.test(text)) throw new Error('a DHT address has 64 hex digits');
  },
});

/** @param node of the user's own DHT, as HOST:PORT; undefined for the public one */
export function dhtAddressOf(key: Uint8Array, node: string | undefined): Multiaddr {
  const [host, port] = node?.split(':') ?? [];
  const before = node === undefined ? '' : `/ip4/${host}/udp/${port}`;
  return multiaddr(`${before}/hole/${key.toHex()}`);
}

export function keyIn(address: Multiaddr): string | undefined {
  return address.getComponents().find(({ name }) => name === 'hole')?.value;
}

/** The DHT's node that an address names, as HOST:PORT. */
export function nodeIn(address: string): string | undefined {
  const [, host, port] = /^\/ip4\/([\d.]+)\/udp\/(\d+)\/hole\//.exec(address) ?? [];
  return host === undefined ? undefined : `${host}:${port}`;
}

/**
 * Seeds of the two key pairs of a machine. Neither is its identity: that signs releases, and whoever knows a
 * key can ask the DHT where its holder is.
 */
export function addressSeed(identity: Uint8Array): Uint8Array {
  return derived(identity, 'quantd-hole-1');
}

/** All machines with the network key dial with this key; other callers get no answer. */
export function callerSeed(networkKey: Uint8Array): Uint8Array {
  return derived(networkKey, 'quantd-dial-1');
}

/** The key of the machine that shows the words, for those that dial with the key above. */
export function hostSeed(key: Uint8Array): Uint8Array {
  return derived(key, 'quantd-host-1');
}

/** The topic under which machines with the same words look for each other. */
export function topicOf(key: Uint8Array): Uint8Array {
  return derived(key, 'quantd-topic-1');
}

function derived(key: Uint8Array, purpose: string): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', key, '', purpose, 32));
}
