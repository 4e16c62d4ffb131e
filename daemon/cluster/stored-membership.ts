/** Reads what a daemon without a port for other machines needs to know of the cluster that it belongs to. */

import type { StoredMembership } from '../../proto/reports/overview.ts';
import { loadIdentity, openClusterStore } from '../adapters/disk/cluster-store.ts';
import { cryptography } from '../adapters/disk/cryptography.ts';
import { stateFromFile } from '../core/membership/cluster-state.ts';
import { cleanName } from '../core/membership/names.ts';
import { peerIdOf } from '../core/membership/peer-id.ts';
import { Roster } from '../core/membership/roster.ts';

/**
 * Undefined without a cluster, and after this machine's removal from it.
 * @throws FaultError if the cluster state is damaged
 */
export async function readStoredMembership(
  dataDirectory: string,
): Promise<StoredMembership | undefined> {
  const stored = await openClusterStore(dataDirectory).read();
  if (stored === undefined) return undefined;
  const { cluster, records } = stateFromFile(stored);
  const roster = new Roster(cluster, cryptography.verify, records);
  const peer = peerIdOf((await loadIdentity(dataDirectory)).publicKey);
  if (peer === cluster)
    return { role: 'owner', hasMembers: roster.members().some((other) => other.peer !== peer) };
  if (roster.roleOf(peer) === undefined) return undefined;
  const name = roster.member(cluster)?.name;
  return { role: 'joined', coordinator: name && cleanName(name) };
}
