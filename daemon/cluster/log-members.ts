/** Logs members that join or leave the cluster. */

import type { AdmitRecord } from '../core/membership/records.ts';
import type { Log } from '../ports/index.ts';
import type { Membership } from '../roles/membership/membership.ts';

/** Logs every change from now on. */
export function logMembers(membership: Membership, log: Log): void {
  let before = membersOf(membership);
  membership.onChange(() => {
    const after = membersOf(membership);
    for (const [peer, { name, role }] of after) {
      if (!before.has(peer)) log.write('info', `${name} is now a member (${role})`, { peer: name });
    }
    for (const [peer, { name }] of before) {
      if (!after.has(peer)) log.write('info', `${name} left the cluster`, { peer: name });
    }
    before = after;
  });
}

function membersOf(membership: Membership): Map<string, AdmitRecord> {
  const members = membership.state === undefined ? [] : membership.require().roster.members();
  return new Map(members.map((member) => [member.peer, member]));
}
