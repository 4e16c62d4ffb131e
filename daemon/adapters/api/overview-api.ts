/** The routes of proto/reports/overview.ts. */

import { Hono } from 'hono';
import type { RunResult } from '../../../proto/page/answers.ts';
import { pageEnvironment } from '../../../proto/page/requests.ts';
import type { Left } from '../../../proto/reports/cluster.ts';
import { type ListedRun, type Overview, pageRequest } from '../../../proto/reports/overview.ts';
import { hubAccess } from '../../../proto/requests/hub-access.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { once } from '../../util/once.ts';
import { detectComputer } from '../computer/detect-computer.ts';
import { parseBody } from './api-faults.ts';
import type { PageServer } from './page-server.ts';

export interface LocalOverviews {
  overview(): Promise<Overview>;
  results(): Promise<RunResult[]>;
  failures(): Promise<ListedRun[]>;
  /**
   * @param secrets replace those that were deleted from the record when the run ended
   * @throws FaultError if the run has not stopped, paused or failed
   */
  continue(run: number, secrets?: HubAccess): Promise<void>;
  /** Takes no more tasks of other machines, and calls `leave` when the current ones are finished. */
  afterTasks(leave: () => Promise<Left>): Promise<Left>;
}

/** Routes below /v1. */
export function overviewRoutes(overviews: LocalOverviews, page: PageServer): Hono {
  const app = new Hono();
  app.get('/overview', async (context) => context.json(await overviews.overview()));
  app.get('/results', async (context) => context.json(await overviews.results()));
  app.get('/failures', async (context) => context.json(await overviews.failures()));
  const detect = once(detectComputer);
  app.get('/computer', async (context) => context.json(await detect()));
  app.post('/page/environment', async (context) => {
    page.useEnvironment(await parseBody(pageEnvironment, context));
    return context.body(null, 204);
  });
  app.post('/page', async (context) => {
    return context.json(await page.open((await parseBody(pageRequest, context)).port));
  });
  app.post('/runs/:run/continue', async (context) => {
    const secrets = await parseBody(hubAccess.optional(), context);
    await overviews.continue(Number(context.req.param('run')), secrets);
    return context.body(null, 204);
  });
  return app;
}
