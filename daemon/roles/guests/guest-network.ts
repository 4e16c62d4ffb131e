/**
 * The interface through which a coordinator's runs reach its guests.
 *
 * Guests are not in the network that runs use, so a role can give them work, bytes or addresses only through
 * this module. Read next: offloading.ts.
 */

import type { PeerId, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, LinkSpeed, Network } from '../../ports/index.ts';
import type { GuestLedger } from './ledger.ts';

export interface GuestAccess {
  readonly ledger: GuestLedger;
  /** Undefined for a daemon that is not in a cluster. */
  readonly guestNetwork?: GuestNetwork;
}

export interface GuestNetwork {
  /** Contains only the guests. */
  readonly network: Network;
  /** The invite that a guest joined with; undefined if the peer is no longer a guest. */
  readonly ownerOf: (peer: PeerId) => string | undefined;
  /** Revokes an invite and removes every guest that joined with it. */
  readonly ban: (owner: string) => Promise<void>;
  /** Whether the hub serves the file without a token. */
  readonly isPublic: (origin: SourceOrigin, file: string) => Promise<boolean>;
  /** A random number in [0, 1) that no guest can predict. */
  readonly draw: () => number;
  /** Signs as this machine. */
  readonly sign: (message: Uint8Array) => Uint8Array;
  readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
}

/** 100 Mbit/s down and 40 up, unless the link is measured or the guest's user has set less. */
export const DEFAULT_BANDWIDTH: LinkSpeed = { toBytesPerSecond: 12e6, fromBytesPerSecond: 5e6 };

/** A guest's internet bandwidth. Estimates divide by it, so a claim of zero counts as one byte a second. */
export function guestLine({ isFar, link, bandwidth }: ConnectedPeer): LinkSpeed {
  const { upload = Infinity, download = Infinity } = bandwidth?.() ?? {};
  const { fromBytesPerSecond } = isFar ? link() : DEFAULT_BANDWIDTH;
  return {
    toBytesPerSecond: Math.min(DEFAULT_BANDWIDTH.toBytesPerSecond, Math.max(1, download)),
    fromBytesPerSecond: Math.min(fromBytesPerSecond, Math.max(1, upload)),
  };
}
