/** Opens the run of a `quantize --spread`, as release.ts opens that of a release. */

import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { openRun, type Run } from '../runs/open-run.ts';
import { findDestination } from '../runs/output-paths.ts';
import { checkRequest, selectCommand } from '../runs/select-outputs.ts';
import { readHeaders, type SessionContext, withSession } from '../runs/session.ts';

/** Calls `use` again if the run restarts. */
export async function withQuantize<Result>(
  command: QuantizeRequest,
  context: SessionContext,
  use: (run: Run) => Promise<Result>,
): Promise<Result> {
  const { request } = await checkRequest(command, context.ports);
  return await withSession(request, context, async (session) => {
    const described = await readHeaders(session);
    const destination = findDestination(request, context.ports);
    const selection = await selectCommand(session, command, described, destination);
    return await use(await openRun(session, selection));
  });
}
