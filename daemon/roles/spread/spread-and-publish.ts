/** Runs a request with `--spread`. The coordinator uploads a release, since no other machine gets the token. */

import type { SpreadRequest } from '../../../proto/assignment.ts';
import type { Report } from '../../../proto/events/events.ts';
import { type Make, makeAndPublish } from '../update/make-and-publish.ts';
import type { UpdatePorts } from '../update/upload.ts';
import { type SpreadContext, spreadRun } from './spread-run.ts';

/** @param start executes a request as without `--spread` */
export async function spreadAndPublish(
  request: SpreadRequest,
  context: Omit<SpreadContext, 'runOrdinary'> & { readonly ports: UpdatePorts },
  start: (request: SpreadRequest, report: Report) => Promise<void>,
): Promise<void> {
  const spread = (once: SpreadRequest, report: Report): Promise<void> =>
    spreadRun(once, { ...context, report, runOrdinary: () => start(once, report) });
  if (request.kind !== 'release') return await spread(request, context.report);
  // One machine makes all outputs at once, so nothing is postponed.
  const make: Make = (once, report) => spread(once, report).then(() => []);
  await makeAndPublish(request, make, context.ports, context.report, context.drain);
}
