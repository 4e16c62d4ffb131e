/**
 * Lets two machines with the same pairing code find each other through a DHT topic.
 *
 *   the joiner ── lookup, "my peer id and DHT address" ──▶ the machine that showed the code
 *
 * Nodes of the DHT see the topic, and could announce themselves there: each side speaks only to keys derived
 * from the code. What is exchanged here is verified later, by the Noise handshake between the two nodes.
 */

import { callerSeed, hostSeed, topicOf } from './dht-address.ts';
import type { Dht, DhtSocket, Hyperdht, Hyperswarm } from './hyperdht.ts';

// A peer id and the address in the DHT.
const LINE = /^(\w{1,128}) ([\w./]{1,256})\n$/;
const LINE_CHARACTERS_MAX = 400;
/** The other machine may announce itself a moment later. */
const LOOK_AGAIN_MS = 5000;

interface MeetingParts {
  readonly hyperdht: Hyperdht;
  readonly hyperswarm: Hyperswarm;
  /** Used only for this meeting, and closed with it. */
  readonly directory: Dht;
  /** Derived from the words. */
  readonly key: Uint8Array;
}

/** Ends the meeting. */
export type EndMeeting = () => Promise<void>;

/** For the machine that shows the words: reports each machine that waits with them. */
export function expectOthers(
  { hyperdht, hyperswarm, directory: dht, key }: MeetingParts,
  found: (peer: string, address: string) => void,
): EndMeeting {
  const { publicKey } = hyperdht.keyPair(callerSeed(key));
  const keyPair = hyperdht.keyPair(hostSeed(key));
  const swarm = new hyperswarm({ dht, keyPair, firewall: (caller) => !publicKey.equals(caller) });
  swarm.on('connection', (socket: DhtSocket) => {
    let text = '';
    socket.on('error', () => undefined);
    socket.on('data', (data: Uint8Array) => {
      text += Buffer.from(data).toString('latin1');
      const [, peer, address] = LINE.exec(text) ?? [];
      if (peer !== undefined && address !== undefined) found(peer, address);
      else if (text.length > LINE_CHARACTERS_MAX) socket.destroy();
    });
  });
  swarm.join(Buffer.from(topicOf(key)), { server: true, client: false });
  return () => swarm.destroy({ force: true });
}

/** For the machine whose user types the words: says where it waits. */
export function announceAddress(
  { hyperdht, hyperswarm, directory: dht, key }: MeetingParts,
  self: string,
  address: string,
): EndMeeting {
  const { publicKey } = hyperdht.keyPair(hostSeed(key));
  const keyPair = hyperdht.keyPair(callerSeed(key));
  const swarm = new hyperswarm({ dht, keyPair, firewall: (host) => !publicKey.equals(host) });
  const topic = Buffer.from(topicOf(key));
  const discovery = swarm.join(topic, { server: false, client: true });
  const timer = setInterval(() => {
    // A failure does not matter: the next search replaces this one.
    if (swarm.connections.size === 0) discovery.refresh().catch(() => undefined);
  }, LOOK_AGAIN_MS);
  swarm.on('connection', (socket: DhtSocket) => {
    socket.on('error', () => undefined);
    socket.write(Buffer.from(`${self} ${address}\n`));
  });
  return () => {
    clearInterval(timer);
    return swarm.destroy({ force: true });
  };
}
