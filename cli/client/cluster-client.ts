/** Client for the daemon's cluster API. Read next: proto/reports/local-cluster.ts. */

import type { LocalCluster } from '../../proto/reports/local-cluster.ts';
import type { Client } from './client.ts';

/** The daemon's own interface, with every answer as a promise. */
export type ClusterClient = {
  readonly [Question in keyof LocalCluster]: (
    ...asked: Parameters<LocalCluster[Question]>
  ) => Promise<Awaited<ReturnType<LocalCluster[Question]>>>;
};

export function clusterClient(client: Client): ClusterClient {
  const get = <Answer>(path: string): Promise<Answer> => client.ask('GET', path) as Promise<Answer>;
  const post = <Answer>(path: string, body: object = {}): Promise<Answer> =>
    client.ask('POST', `/v1/cluster/${path}`, body) as Promise<Answer>;
  return {
    view: () => get('/v1/cluster'),
    checkup: () => get('/v1/cluster/checkup'),
    invites: () => get('/v1/cluster/invites'),
    invite: (request) => post('invites', request),
    revoke: (which) => post('revoke', { which }),
    revokeAway: () => post('revoke-away'),
    join: (token, at) => post('join', { token, at }),
    resume: (at) => post('resume', { at }),
    waitNearby: (words) => post('nearby', { words }),
    createPairingCode: () => post('words'),
    approve: (which) => post('approve', { which }),
    agree: (asked) => post('agree', asked),
    leave: (end) => post('leave', { end }),
  };
}
