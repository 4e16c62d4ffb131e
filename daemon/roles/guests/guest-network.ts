/**
 * Hall: a coordinator's guests, as its runs reach them.
 *
 * Guests are not in the network of runs. So no role gives them work, bytes or addresses, unless it goes
 * through this room. Read next: offloading.ts.
 */

import type { PeerId, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import type { Network } from '../../ports/index.ts';
import type { GuestLedger } from './ledger.ts';

export interface GuestAccess {
  readonly ledger: GuestLedger;
  /** Undefined for a daemon that belongs to no cluster. */
  readonly guestNetwork?: GuestNetwork;
}

export interface GuestNetwork {
  /** Has the guests, and nobody else. */
  readonly network: Network;
  /** The invite that a guest came with; undefined if the peer is no guest any more. */
  readonly ownerOf: (peer: PeerId) => string | undefined;
  /** Ends an invite, and the membership of all that came with it. */
  readonly ban: (owner: string) => Promise<void>;
  /** Whether the hub gives the file to somebody without a token. */
  readonly isPublic: (origin: SourceOrigin, file: string) => Promise<boolean>;
  /** From 0 to below 1; no guest can predict it. */
  readonly draw: () => number;
  /** Signs as this machine. */
  readonly sign: (message: Uint8Array) => Uint8Array;
  readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
}
