/**
 * Everything that a machine stores about its cluster, and the file format for it.
 *
 *   ClusterState ──▶ stateToFile ──▶ JSON ──▶ stateFromFile ──▶ ClusterState
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  CLUSTER_FILE_VERSION,
  type ClusterFile,
  clusterFile,
} from '../../../proto/formats/cluster-file.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { recordFaults } from './faults.ts';
import type { Invite } from './ledger.ts';
import { publicKeyOf } from './peer-id.ts';

export interface NetworkKey {
  readonly epoch: number;
  readonly key: Uint8Array;
}

export interface ClusterState {
  /** Peer id of the cluster owner. */
  readonly cluster: PeerId;
  /** Newest first; never empty. */
  readonly networkKeys: readonly NetworkKey[];
  /** With their signatures. */
  readonly records: readonly Uint8Array[];
  /** Only on the cluster owner. */
  readonly invites: readonly Invite[];
  readonly addresses: Readonly<Record<PeerId, readonly string[]>>;
}

export function stateToFile(state: ClusterState): ClusterFile {
  return {
    version: CLUSTER_FILE_VERSION,
    cluster: state.cluster,
    networkKeys: state.networkKeys.map(({ epoch, key }) => ({ epoch, key: key.toHex() })),
    records: state.records.map((bytes) => bytes.toHex()),
    invites: state.invites.map((invite) => ({
      ...invite,
      verifier: invite.verifier.toHex(),
      spentBy: [...invite.spentBy],
    })),
    addresses: Object.fromEntries(
      Object.entries(state.addresses).map(([peer, addresses]) => [peer, [...addresses]]),
    ),
  };
}

/** @throws FaultError `badClusterFile` */
export function stateFromFile(value: unknown): ClusterState {
  const parsed = clusterFile.safeParse(value);
  if (!parsed.success) throw damaged(parsed.error.message.slice(0, 500));
  const { cluster, networkKeys, records, invites, addresses } = parsed.data;
  if (publicKeyOf(cluster) === undefined) throw damaged('the name of the cluster is not a peer id');
  return {
    cluster,
    networkKeys: networkKeys.map(({ epoch, key }) => ({ epoch, key: Uint8Array.fromHex(key) })),
    records: records.map(Uint8Array.fromHex),
    invites: invites.map(({ boundTo, ...invite }) => ({
      ...invite,
      verifier: Uint8Array.fromHex(invite.verifier),
      boundTo,
    })),
    addresses,
  };
}

function damaged(why: string): FaultError {
  return new FaultError(recordFaults.badClusterFile, { why });
}
