/** Faults of membership: tokens, invites, records, and who may do what. */

import { SAME_VERSION } from '../../../proto/build.ts';
import { exitCodes, type FaultKind, inArea } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const tokenFaults = inArea('cluster', {
  notAToken: {
    code: 'QD-8201',
    exit: exitCodes.usage,
    what: 'this text does not contain an invite',
    remedies: [
      inTerminal('an invite starts with qd1; run quantd invite on the coordinator to get one'),
    ],
  },
  otherVersion: {
    code: 'QD-8202',
    exit: exitCodes.usage,
    what: 'the invite was made by another version of quantd',
    remedies: [inTerminal(SAME_VERSION)],
  },
  foreignCharacter: {
    code: 'QD-8203',
    exit: exitCodes.usage,
    what: 'the invite contains an invalid character',
    remedies: [
      step('copy it again as plain text from the terminal where quantd invite printed it'),
    ],
  },
  truncated: {
    code: 'QD-8204',
    exit: exitCodes.usage,
    what: 'the invite is incomplete',
    remedies: [step('copy all of it; line breaks and spaces are ignored')],
  },
  badChecksum: {
    code: 'QD-8205',
    exit: exitCodes.usage,
    what: 'the invite is damaged: its checksum is wrong',
    remedies: [step('copy it again from the terminal where quantd invite printed it')],
  },
  malformed: {
    code: 'QD-8206',
    exit: exitCodes.usage,
    what: 'the invite is invalid',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite')],
  },
  tokenExpired: {
    code: 'QD-8207',
    exit: exitCodes.usage,
    what: 'the invite has expired',
    remedies: [
      inTerminal(
        'create a new one on the coordinator: quantd invite --ttl 24h; compare the clocks of both machines',
      ),
    ],
  },
});

/** The coordinator's reasons for refusing a request to join. */
export const joinFaults = inArea('cluster', {
  unknownInvite: {
    code: 'QD-8211',
    exit: exitCodes.network,
    what: 'the coordinator does not know this invite',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite')],
  },
  inviteExpired: {
    code: 'QD-8212',
    exit: exitCodes.network,
    what: 'the invite has expired',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite --ttl 24h')],
  },
  inviteSpent: {
    code: 'QD-8213',
    exit: exitCodes.network,
    what: 'the invite has no uses left',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite --uses 4')],
  },
  inviteRevoked: {
    code: 'QD-8214',
    exit: exitCodes.network,
    what: 'the invite has been revoked',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite')],
  },
  inviteOutdated: {
    code: 'QD-8215',
    exit: exitCodes.network,
    what: 'the network key has changed since the invite was made',
    remedies: [inTerminal('create a new one on the coordinator: quantd invite')],
  },
  unreachable: {
    code: 'QD-8216',
    exit: exitCodes.network,
    what: 'the coordinator of the invite cannot be reached',
    remedies: [
      inTerminal(
        'is quantd up --lan running there? An invite that is used up, revoked or older than the network key gets no answer: quantd invite makes a new one',
      ),
    ],
  },
  badAnswer: {
    code: 'QD-8217',
    exit: exitCodes.network,
    what: 'the coordinator sent an invalid answer',
    remedies: [inTerminal(SAME_VERSION)],
  },
  tooManyAttempts: {
    code: 'QD-8218',
    exit: exitCodes.network,
    what: 'too many join attempts from this machine',
    remedies: [inTerminal('wait a minute, then: quantd join TOKEN')],
  },
  otherRelease: {
    code: 'QD-8219',
    exit: exitCodes.network,
    what: 'the two machines run different versions of quantd',
    remedies: [inTerminal(SAME_VERSION)],
  },
});

export const recordFaults = inArea('cluster', {
  badRecord: {
    code: 'QD-8221',
    exit: exitCodes.network,
    what: 'a membership record is invalid',
    remedies: [inTerminal(SAME_VERSION)],
  },
  badClusterFile: {
    code: 'QD-8222',
    exit: exitCodes.environment,
    what: 'the cluster state file is damaged',
    remedies: [
      inTerminal('restore it from a copy, or move it away and join again: quantd join TOKEN'),
    ],
  },
});

export const clusterFaults = inArea('cluster', {
  noCluster: {
    code: 'QD-8231',
    exit: exitCodes.usage,
    what: 'this daemon is not on a network',
    remedies: [inTerminal('start it with: quantd up --lan')],
  },
  notCoordinator: {
    code: 'QD-8232',
    exit: exitCodes.usage,
    what: 'only the machine that created the cluster can admit and revoke members',
    remedies: [inTerminal('run the command there; quantd peers shows which it is')],
  },
  ownInvite: {
    code: 'QD-8233',
    exit: exitCodes.usage,
    what: 'this machine made the invite itself',
    remedies: [inTerminal('run the join command on another machine')],
  },
  otherCluster: {
    code: 'QD-8234',
    exit: exitCodes.usage,
    what: 'this machine is already a member of a cluster',
    remedies: [
      inTerminal(
        'run quantd join to reconnect. For another cluster: quantd leave, then join again; or give it a second data directory with --data',
      ),
    ],
  },
  nothingFound: {
    code: 'QD-8235',
    exit: exitCodes.usage,
    what: 'no member and no invite has this name',
    remedies: [inTerminal('quantd peers and quantd invites list them')],
  },
  ambiguousName: {
    code: 'QD-8236',
    exit: exitCodes.usage,
    what: 'more than one machine has that name',
    remedies: [
      inTerminal('name it by its fingerprint, such as ab12-cd34: quantd peers shows them'),
    ],
  },
  revokesItself: {
    code: 'QD-8237',
    exit: exitCodes.usage,
    what: 'the coordinator cannot be revoked',
    remedies: [inTerminal('quantd leave --end ends the cluster for all its members')],
  },
  nobodyWaits: {
    code: 'QD-8238',
    exit: exitCodes.usage,
    what: 'no machine of that name is waiting to join',
    remedies: [
      inTerminal(
        'quantd peers shows who is waiting. Start quantd join --nearby there, in the same local network, and open the port that it prints in its firewall; on another network, use join --word',
      ),
    ],
  },
  invitesMax: {
    code: 'QD-8239',
    exit: exitCodes.usage,
    what: 'there are too many open invites',
    remedies: [inTerminal('revoke one: quantd invites, quantd revoke ID')],
  },
  badOption: {
    code: 'QD-8240',
    exit: exitCodes.usage,
    what: 'invalid option',
    remedies: [inTerminal('quantd invite --help lists the options')],
  },
  nothingToResume: {
    code: 'QD-8241',
    exit: exitCodes.usage,
    what: 'this machine is not a member of a cluster yet',
    remedies: [
      inTerminal('quantd join TOKEN, with the line that quantd invite prints on the coordinator'),
    ],
  },
  endsCluster: {
    code: 'QD-8244',
    exit: exitCodes.usage,
    what: 'this machine created the cluster: without it nobody can be admitted or revoked',
    remedies: [inTerminal('quantd leave --end ends the cluster for all its members')],
  },
  notApproved: {
    code: 'QD-8243',
    exit: exitCodes.network,
    what: 'the approved coordinator sent an invite from a different coordinator',
    remedies: [step('somebody may be interfering: join with a token instead, quantd join TOKEN')],
  },
  stillComing: {
    code: 'QD-8245',
    exit: exitCodes.usage,
    what: 'this daemon has just started, and members may still be reconnecting',
    remedies: [
      inTerminal('run the same command again in a minute; quantd peers shows who is offline'),
    ],
  },
  nobodyOffline: {
    code: 'QD-8246',
    exit: exitCodes.usage,
    what: 'every member is connected',
    remedies: [inTerminal('name the one to remove: quantd revoke NAME')],
  },
  membersMax: {
    code: 'QD-8242',
    exit: exitCodes.usage,
    what: 'the cluster is full',
    remedies: [inTerminal('revoke one that is gone: quantd peers, quantd revoke NAME')],
  },
});

export const guestFaults = {
  cannotHelp: {
    code: 'QD-8502',
    exit: exitCodes.usage,
    what: 'guests cannot help with this model: they download it themselves, without a token',
    remedies: [inTerminal('invite people you trust who have access: quantd invite --role worker')],
  },
  noGuest: {
    code: 'QD-8503',
    exit: exitCodes.usage,
    what: 'guest options were given, but this is not a guest invite or membership',
    remedies: [
      inTerminal(
        'ask for an invite from quantd invite --role guest; to help with every model and with your hub token, run quantd limits --agree default --credit default --daily-download default',
      ),
    ],
  },
  isMember: {
    code: 'QD-8504',
    exit: exitCodes.usage,
    what: 'a trusted member cannot become a guest',
    remedies: [inTerminal('leave first: quantd leave')],
  },
} as const satisfies Record<string, FaultKind>;
