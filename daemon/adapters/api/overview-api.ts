/** The routes of proto/reports/overview.ts. */

import { Hono } from 'hono';
import type { Left } from '../../../proto/reports/cluster.ts';
import { type Overview, pageRequest } from '../../../proto/reports/overview.ts';
import { parseBody } from './api-faults.ts';
import type { PageServer } from './page-server.ts';

export interface LocalOverviews {
  overview(): Promise<Overview>;
  /** @throws FaultError if the run has not stopped, paused or failed */
  continue(run: number): Promise<void>;
  /** Takes no more tasks of other machines, and calls `leave` when the current ones are finished. */
  afterTasks(leave: () => Promise<Left>): Promise<Left>;
}

/** Routes below /v1. */
export function overviewRoutes(overviews: LocalOverviews, page: PageServer): Hono {
  const app = new Hono();
  app.get('/overview', async (context) => context.json(await overviews.overview()));
  app.post('/page', async (context) => {
    return context.json(await page.open((await parseBody(pageRequest, context)).port));
  });
  app.post('/runs/:run/continue', async (context) => {
    await overviews.continue(Number(context.req.param('run')));
    return context.body(null, 204);
  });
  return app;
}
