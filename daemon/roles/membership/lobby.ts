/**
 * Lets this machine wait nearby for a coordinator, without an invite.
 *
 *   offer from a peer ──▶ shown to the owner ──▶ approve ──▶ the peer's token ──▶ request to join
 *
 * Anyone on the local network may make an offer; only the approved coordinator may send
 * a token. Read next: nearby.ts, the other side.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { clusterFaults } from '../../core/membership/faults.ts';
import { decodeOfferRequest, encodeOfferAnswer } from '../../core/membership/offer-messages.ts';
import { fingerprintOf } from '../../core/membership/peer-id.ts';

/** The protocol, and the service name in mDNS while this machine waits. */
export const OFFER_PROTOCOL = '/quantd/offer/1';
export const LOBBY_SERVICE = '_quantd._udp.local';
/** This key is public: it protects nothing but this protocol. */
export const LOBBY_PHRASE = 'quantd doorbell 1';

// More coordinators than a local network has; a person reads the list.
const OFFERS_MAX = 32;
// A coordinator repeats its offer every second.
const SILENCE_MS_MAX = 15_000;

interface Offer {
  readonly peer: PeerId;
  /** This machine's name. */
  readonly name: string;
  readonly fingerprint: string;
  readonly agreed: boolean;
}

interface LobbyPorts {
  readonly name: string;
  readonly sha256: Sha256;
  readonly now: () => number;
  /** Makes the request to join with the approved coordinator's token; undefined if it refuses the token. */
  join(token: string, coordinator: PeerId): Uint8Array | undefined;
  /** Handles the coordinator's answer to the request. */
  answered(answer: Uint8Array): void;
}

export class Lobby {
  readonly #ports: LobbyPorts;
  readonly #offers = new Map<PeerId, Offer & { readonly seenMs: number }>();

  constructor(ports: LobbyPorts) {
    this.#ports = ports;
  }

  /** Recent offers, oldest first. */
  offers(): Offer[] {
    const nowMs = this.#ports.now();
    for (const [peer, { seenMs, agreed }] of this.#offers) {
      // An approved coordinator may be offline for a while; others are removed.
      if (!agreed && nowMs - seenMs > SILENCE_MS_MAX) this.#offers.delete(peer);
    }
    return [...this.#offers.values()].map(({ seenMs: _, ...offer }) => offer);
  }

  /** @throws FaultError `nobodyWaits`, `ambiguousName` */
  approve(text: string): Offer {
    const offer = chooseByName(this.offers(), text);
    this.#offers.set(offer.peer, { ...offer, agreed: true, seenMs: this.#ports.now() });
    return { ...offer, agreed: true };
  }

  /** Answers `from`, whose key the handshake has proven. @throws FaultError if the request is invalid */
  answer(from: PeerId, bytes: Uint8Array): Uint8Array {
    const request = decodeOfferRequest(bytes);
    if (request.kind === 'who') return encodeOfferAnswer({ kind: 'waits', name: this.#ports.name });
    if (request.kind === 'offer') this.#note(from, request.name);
    const isAgreed = this.#offers.get(from)?.agreed === true;
    if (!isAgreed) return encodeOfferAnswer({ kind: 'undecided' });
    if (request.kind === 'offer') return encodeOfferAnswer({ kind: 'agreed' });
    if (request.kind === 'answer') {
      this.#ports.answered(request.answer);
      return encodeOfferAnswer({ kind: 'taken' });
    }
    const asked = this.#ports.join(request.token, from);
    return encodeOfferAnswer(
      asked === undefined ? { kind: 'undecided' } : { kind: 'asks', request: asked },
    );
  }

  #note(peer: PeerId, name: string): void {
    const before = this.#offers.get(peer);
    if (before === undefined && this.offers().length >= OFFERS_MAX) return;
    const seenMs = this.#ports.now();
    const fingerprint = fingerprintOf(peer, this.#ports.sha256);
    // After the approval, the coordinator cannot change its name.
    const shown = before?.agreed === true ? before.name : name;
    this.#offers.set(peer, {
      peer,
      name: shown,
      fingerprint,
      seenMs,
      agreed: before?.agreed ?? false,
    });
  }
}

/**
 * The machine with this name or fingerprint.
 * @throws FaultError `nobodyWaits`, `ambiguousName`
 */
export function chooseByName<T extends { readonly name: string; readonly fingerprint: string }>(
  machines: readonly T[],
  text: string,
): T {
  const meant = machines.filter(({ name, fingerprint }) => text === name || text === fingerprint);
  const [first] = meant;
  if (first === undefined) throw new FaultError(clusterFaults.nobodyWaits, { why: text });
  if (meant.length === 1) return first;
  const why = meant.map(({ name, fingerprint }) => `${name} (${fingerprint})`).join(', ');
  throw new FaultError(clusterFaults.ambiguousName, { why });
}
