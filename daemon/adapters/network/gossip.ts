/**
 * Announces sums to all members over gossipsub. Each member forwards a message, and it may be lost.
 *
 * Its publisher signs it (StrictSign), and must be a member when it arrives.
 */

import { type GossipSub, TopicValidatorResult } from '@libp2p/gossipsub';
import { decodePeerMessage, encodePeerMessage } from '../../../proto/peer/peer-codec.ts';
import type { PeerId, SumsHeld } from '../../../proto/peer/peer-messages.ts';
import type { Gate } from './connection-gater.ts';

const TOPIC = 'quantd/sums/1';

export function gossip(pubsub: GossipSub, sums: SumsHeld): void {
  pubsub.publish(TOPIC, encodePeerMessage(sums)).catch(() => undefined);
}

export function onGossip(
  pubsub: GossipSub,
  gate: Gate,
  heard: (from: PeerId, sums: SumsHeld) => void,
): void {
  // What cannot be decoded throws, and is not passed on either.
  pubsub.topicValidators.set(TOPIC, (_, signed) => {
    const from = signed.type === 'signed' ? signed.from.toString() : '';
    const message = gate.roleOf(from) && decodePeerMessage(signed.data);
    if (message?.kind !== 'sums-held') return TopicValidatorResult.Reject;
    queueMicrotask(() => heard(from, message));
    return TopicValidatorResult.Accept;
  });
  pubsub.subscribe(TOPIC);
}
