/**
 * The daemon's methods for the cluster, as the local API offers them.
 *
 * Read next: cluster.ts, the paths and the answers.
 */

import type { InviteRequest } from '../requests/cluster-requests.ts';
import type {
  Approved,
  Checkup,
  ClusterView,
  InviteMade,
  InviteView,
  Joined,
  Left,
  PairingCodeCreated,
  Revoked,
} from './cluster.ts';
import type { AskedView } from './guests.ts';

/** Every method may throw a FaultError. */
export interface LocalCluster {
  view(): ClusterView;
  /** Tests the connection to each member in both directions, within five seconds. */
  checkup(): Promise<Checkup>;
  invites(): InviteView[];
  invite(request: InviteRequest): Promise<InviteMade>;
  /** Removes a member, or revokes an invite. */
  revoke(which: string): Promise<Revoked>;
  /** Removes all members that are not connected. */
  revokeAway(): Promise<Revoked>;
  /** `at`: further addresses of the coordinator, as the user typed them. */
  join(token: string, at?: readonly string[]): Promise<Joined>;
  /** Resumes as the member that this machine is already. */
  resume(at?: readonly string[]): Promise<Joined>;
  /** `words`: those that the coordinator's machine has shown; without them it is in this network. */
  waitNearby(words?: string): Promise<void>;
  /** Creates a pairing code, by which machines on other networks find this one. */
  createPairingCode(): Promise<PairingCodeCreated>;
  approve(which: string): Approved;
  /** Lets a guest help with a model. */
  agree(asked: AskedView): Promise<void>;
  /**
   * `end`: whether a cluster owner leaves although there are other members. `free` deletes what this
   * machine stores for others.
   */
  leave(end: boolean, free?: () => Promise<Left['freed']>): Promise<Left>;
}
