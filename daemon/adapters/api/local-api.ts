/**
 * The local HTTP API, which serves the commands of this machine's user.
 *
 *   socket in the data directory ──▶ proto/events/events.ts requests ──▶ LocalService (index.ts)
 *
 * Other users cannot connect (adapters/system), and the only other way in is the page (page-server.ts).
 */

import type { Server } from 'node:http';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createAdaptorServer } from '@hono/node-server';
import { type Context, Hono, type HonoRequest } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { stream } from 'hono/streaming';
import { jsonLine } from '../../../proto/encoding/escape.ts';
import { EVENT_VERSION, type RunEvent } from '../../../proto/events/events.ts';
import { exitCodes, FaultError, type FaultMessage } from '../../../proto/fault.ts';
import type { Left } from '../../../proto/reports/cluster.ts';
import { type CleanReport, cleanRequest } from '../../../proto/reports/held-data.ts';
import type { LocalCluster } from '../../../proto/reports/local-cluster.ts';
import type { LocalUpkeep } from '../../../proto/reports/upkeep.ts';
import {
  agreeRequest,
  inviteRequest,
  joinRequest,
  leaveRequest,
  nearbyRequest,
  resumeRequest,
  whichRequest,
} from '../../../proto/requests/cluster-requests.ts';
import { listReleasesRequest } from '../../../proto/requests/release-requests.ts';
import { inspectRequest, runSubmission } from '../../../proto/requests/requests.ts';
import { systemMessage } from '../../../proto/system-faults.ts';
import type { LocalService, Log } from '../../ports/index.ts';
import type { LocalRuns, Submitted } from '../../ports/queue.ts';
import { system } from '../system/system.ts';
import { apiFaults, messageOf, parseBody } from './api-faults.ts';
import { type LocalOverviews, overviewRoutes } from './overview-api.ts';
import type { PageServer } from './page-server.ts';
import { type LocalRecipes, recipeRoutes } from './recipe-api.ts';
import { upkeepRoutes } from './upkeep-api.ts';

// Larger than a request with every list at its limit.
const BODY_BYTES_MAX = 2 * 1024 * 1024;

interface ApiParts {
  /** Undefined if the daemon belongs to no network. */
  readonly cluster: LocalCluster | undefined;
  readonly overviews: LocalOverviews;
  readonly upkeep: LocalUpkeep;
  readonly page: PageServer;
  readonly log: Log;
  /** Called before each request, and again while its answer takes long. */
  readonly onRequest: () => Promise<void>;
  readonly endWorkForOthers: () => Promise<void>;
  /** Stops the daemon so that another can take over. */
  readonly end: () => void;
}

interface LocalApi {
  close(): Promise<void>;
}

/** Serves `service` at the socket `path`, and replaces the socket of a dead daemon. */
export async function serveLocalApi(
  path: string,
  service: LocalService & { readonly recipes: LocalRecipes; readonly runs: LocalRuns },
  { cluster, overviews, upkeep, page, log, onRequest, endWorkForOthers, end }: ApiParts,
): Promise<LocalApi> {
  const { runs } = service;
  const app = new Hono();
  app.use((_, next) => whileAnswering(next, onRequest));
  app.use(
    bodyLimit({
      maxSize: BODY_BYTES_MAX,
      onError: async ({ req }) => {
        // A command that is cut off while it is still sending would report that the daemon has exited.
        if (!req.raw.bodyUsed) await req.raw.body?.pipeTo(new WritableStream());
        throw new FaultError(apiFaults.overLimit, { why: `at most ${BODY_BYTES_MAX} bytes` });
      },
    }),
  );
  app.onError((error, context) => {
    const fault = messageOf(error);
    logRefusal(context.req, fault, log);
    return context.json(fault, 400);
  });
  app.get('/v1/status', (context) => context.json(service.status()));
  app.post('/v1/end', (context) => {
    end();
    return context.body(null, 204);
  });
  app.post('/v1/inspect', async (context) => {
    const { file, hub } = await parseBody(inspectRequest, context);
    return context.json(await service.inspect(file, hub));
  });
  app.post('/v1/gguf-model', async (context) => {
    const { file } = await parseBody(inspectRequest, context);
    const model = await service.describeModel(file);
    return model === undefined ? context.body(null, 204) : context.json(model);
  });
  app.post('/v1/releases', async (context) => {
    const { pattern, hub } = await parseBody(listReleasesRequest, context);
    return context.json(await service.listReleases(pattern, hub, context.req.raw.signal));
  });
  app.post('/v1/runs', async (context) => {
    const { request, ...options } = await parseBody(runSubmission, context);
    return streamRun(context, await runs.submit(request, options), runs);
  });
  const numberIn = (context: Context): number => Number(context.req.param('run'));
  app.get('/v1/runs/:run', (context) => streamRun(context, runs.find(numberIn(context)), runs));
  app.delete('/v1/runs/:run', async (context) => {
    await runs.stop(numberIn(context));
    return context.body(null, 204);
  });
  app.post('/v1/runs/:run/pause', async (context) => {
    await runs.pause(numberIn(context));
    return context.body(null, 204);
  });
  app.route(
    '/v1/recipes',
    recipeRoutes(service.recipes, {
      whileAnswering: (answer) => whileAnswering(answer, onRequest),
      onFault: (request, fault) => logRefusal(request, fault, log),
    }),
  );
  const ofOthers = cleanRequest.parse({ forOthers: true });
  const free = async (): Promise<CleanReport['freed']> => {
    // Work outlives its link, and would write again what is freed.
    await endWorkForOthers();
    return (await upkeep.clean(ofOthers)).freed;
  };
  app.route('/v1/cluster', clusterRoutes(cluster, overviews, free));
  app.route('/v1', overviewRoutes(overviews, page));
  app.route('/v1', upkeepRoutes(upkeep));
  const server = await listen(app, path);
  await page.begin((...asked) => app.request(...asked));
  return server;
}

// Time for the last messages, in case a reader has stopped reading.
const FLUSH_MS = 1000;

async function listen(app: Hono, path: string): Promise<LocalApi> {
  const server = createAdaptorServer({ fetch: app.fetch }) as Server;
  const stopListening = await system.localApi.listen(server, path).catch((cause: unknown) => {
    const why = systemMessage(cause);
    throw new FaultError(apiFaults.noSocket, { file: dirname(path), why }, { cause });
  });
  return {
    close: async () => {
      await Promise.race([stopListening(), delay(FLUSH_MS)]);
      server.closeAllConnections();
    },
  };
}

// Shorter than any daemon's idle timeout.
const BUSY_MS = 500;

/** The headers of a model on a slow hub may take minutes. */
async function whileAnswering(
  answer: () => Promise<void>,
  onRequest: ApiParts['onRequest'],
): Promise<void> {
  await onRequest();
  const busy = setInterval(() => void onRequest(), BUSY_MS);
  await answer().finally(() => clearInterval(busy));
}

function logRefusal({ method, path }: HonoRequest, fault: FaultMessage, log: Log): void {
  const isBug = fault.exit === exitCodes.failed;
  // Commands ask for the status each second, which the log need not mention.
  if (method === 'GET' && !isBug) return;
  const why = fault.why === undefined ? '' : `: ${fault.why}`;
  log.write(isBug ? 'error' : 'warn', `${method} ${path}: ${fault.code} ${fault.what}${why}`);
}

function streamRun(
  context: Context,
  { run, since, isFleeting, follow }: Submitted,
  runs: LocalRuns,
): Response {
  context.header('content-type', 'application/x-ndjson');
  return stream(context, async (lines) => {
    // Lines are written in sequence. Only the end waits for a slow reader, since events are few and small.
    let written: Promise<unknown> = Promise.resolve();
    const send = (event: RunEvent): void => {
      const line = jsonLine({ v: EVENT_VERSION, ...event });
      written = written.then(() => lines.write(line)).catch(() => undefined);
    };
    const gone = new AbortController();
    lines.onAbort(() => {
      gone.abort();
      if (isFleeting) runs.stop(run).catch(() => undefined);
    });
    send({ type: 'accepted', run, since });
    await follow(send, gone.signal);
    await written;
  });
}

// The routes of the cluster commands.

/** Routes below /v1/cluster; without a cluster each answers with a fault. */
function clusterRoutes(
  cluster: LocalCluster | undefined,
  overviews: LocalOverviews,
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
  app.post('/words', (c) => answer(c, (held) => held.createPairingCode()));
  post('/invites', inviteRequest, (held, asked) => held.invite(asked));
  post('/revoke', whichRequest, (held, { which }) => held.revoke(which));
  post('/join', joinRequest, (held, { token, at }) => held.join(token, at));
  post('/resume', resumeRequest, (held, { at }) => held.resume(at));
  post('/nearby', nearbyRequest, (held, { words }) => held.waitNearby(words));
  post('/approve', whichRequest, (held, { which }) => held.approve(which));
  post('/agree', agreeRequest, (held, asked) => held.agree(asked));
  post('/leave', leaveRequest, (held, { end, afterTask }) => {
    const leave = (): Promise<Left> => held.leave(end, free);
    return afterTask === true ? overviews.afterTasks(leave) : leave();
  });
  return app;
}
