/**
 * Cluster API: the routes of commands about the cluster.
 *
 *   proto/cluster-requests.ts ──▶ LocalCluster (proto) ──▶ proto/cluster.ts
 */

import { type Context, Hono } from 'hono';
import type { Left } from '../../../proto/cluster.ts';
import {
  inviteRequest,
  joinRequest,
  leaveRequest,
  nearbyRequest,
  resumeRequest,
  whichRequest,
} from '../../../proto/cluster-requests.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LocalCluster } from '../../../proto/local-cluster.ts';
import { apiFaults, parseBody } from './api-faults.ts';

/** Routes below /v1/cluster; without a cluster each answers with a fault. */
export function clusterRoutes(
  cluster: LocalCluster | undefined,
  free: () => Promise<Left['freed']>,
): Hono {
  const app = new Hono();
  const answer = async (
    context: Context,
    work: (held: LocalCluster) => unknown,
  ): Promise<Response> => {
    if (cluster === undefined) throw new FaultError(apiFaults.withoutCluster);
    return context.json((await work(cluster)) ?? {});
  };
  const post = <Asked>(
    path: string,
    schema: Parameters<typeof parseBody<Asked>>[0],
    work: (held: LocalCluster, asked: Asked) => unknown,
  ): void => {
    app.post(path, (c) => answer(c, async (held) => work(held, await parseBody(schema, c))));
  };

  app.get('/', (c) => answer(c, (held) => held.view()));
  app.get('/checkup', (c) => answer(c, (held) => held.checkup()));
  app.get('/invites', (c) => answer(c, (held) => held.invites()));
  app.post('/revoke-away', (c) => answer(c, (held) => held.revokeAway()));
  app.post('/words', (c) => answer(c, (held) => held.makeWords()));
  post('/invites', inviteRequest, (held, asked) => held.invite(asked));
  post('/revoke', whichRequest, (held, { which }) => held.revoke(which));
  post('/join', joinRequest, (held, { token, at }) => held.join(token, at));
  post('/resume', resumeRequest, (held, { at }) => held.resume(at));
  post('/nearby', nearbyRequest, (held, { words }) => held.waitNearby(words));
  post('/approve', whichRequest, (held, { which }) => held.approve(which));
  post('/leave', leaveRequest, (held, { end }) => held.leave(end, free));
  return app;
}
