/** The options of a node, and types that its parts share. */

import type { ComponentLogger, Transport } from '@libp2p/interface';
import type { Hello, MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Log, TransferKernels } from '../../ports/index.ts';

/** The network key changes when a member is removed; members that were offline have the old one. */
export interface NetworkKey {
  readonly epoch: number;
  readonly key: Uint8Array;
}

export interface NodeOptions {
  /** Ed25519 private key in libp2p's protobuf encoding. */
  readonly identity: Uint8Array;
  /** The newest first. All are accepted; two nodes use the newest that both have. */
  readonly networkKeys: readonly NetworkKey[];
  /** Multiaddrs; without any, the node accepts no connections. */
  readonly listen: readonly string[];
  /** Transports in addition to TCP. */
  readonly transports?: readonly ((components: { logger: ComponentLogger }) => Transport)[];
  readonly mdns: boolean;
  readonly serviceTag: string;
  /** The greeting that this node sends. */
  readonly hello: Hello;
  /** The role of a member, undefined for others: looked up on every connection and stream. */
  readonly roleOf: (peer: PeerId) => MemberRole | undefined;
  /** The invite that a guest came with; only for a node that has the guests' key. */
  readonly ownerOf?: (peer: PeerId) => string | undefined;
  /** Whether this non-member may connect now, and use the protocols that are open to strangers. */
  readonly admitsStrangers: (peer: PeerId) => boolean;
  readonly kernels: TransferKernels;
  /** While uploads are limited: a function that resolves when this many more bytes of blobs may be sent. */
  readonly uploadPace?: () => ((bytes: number) => Promise<void>) | undefined;
  /** Called when a member is refused: it has another version or contract, or sent invalid messages. */
  readonly onRefused?: (peer: PeerId, why: string, version?: string) => void;
  /** Called when another machine, at `host`, has the identity of a connected member; it is refused. */
  readonly onDuplicate?: (peer: PeerId, host: string) => void;
  /** Called when a member cannot be reached, at every attempt. */
  readonly onUnreachable?: (peer: PeerId, why: string) => void;
  /** Logs members that connect and disconnect, and messages. */
  readonly log?: Log;
}

/** Which peers may use a protocol. */
export type Access = 'members' | 'strangers';

export interface AskTarget {
  readonly peer: PeerId;
  readonly addresses: readonly string[];
}

export interface NodeCounters {
  /** Bytes of blobs that were sent, by peer. */
  readonly sentBytes: ReadonlyMap<PeerId, number>;
  readonly receivedBytes: ReadonlyMap<PeerId, number>;
  /** Wrong blocks that were received, by peer. */
  readonly blocksRefused: ReadonlyMap<PeerId, number>;
}
