/** The routes of proto/reports/upkeep.ts. */

import { Hono } from 'hono';
import { cleanRequest } from '../../../proto/reports/held-data.ts';
import { type LocalUpkeep, limitsRequest, pauseRequest } from '../../../proto/reports/upkeep.ts';
import { parseBody } from './api-faults.ts';

/** Routes below /v1. */
export function upkeepRoutes(upkeep: LocalUpkeep): Hono {
  const app = new Hono();
  app.get('/limits', (context) => context.json(upkeep.limits()));
  app.post('/limits', async (context) => {
    return context.json(await upkeep.changeLimits(await parseBody(limitsRequest, context)));
  });
  app.post('/clean', async (context) => {
    return context.json(await upkeep.clean(await parseBody(cleanRequest, context)));
  });
  app.post('/upgrade', async (context) => context.json(await upkeep.upgrade()));
  app.post('/pause', async (context) => {
    return context.json(await upkeep.pause(await parseBody(pauseRequest, context)));
  });
  app.post('/resume', async (context) => {
    return context.json(await upkeep.resume(await parseBody(pauseRequest, context)));
  });
  return app;
}
