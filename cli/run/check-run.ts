/**
 * Finds mistakes in a request before it is queued, while its user is still there to fix them.
 *
 *   request ──▶ dry run, as far as its plan ──▶ nothing, or the fault that the run would end with
 */

import { existsSync } from 'node:fs';
import { exitCodes, type FaultMessage } from '../../proto/fault.ts';
import { placeOf } from '../../proto/formats/run-record.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { dryRunOf } from './confirm-run.ts';

// A full disk or an unreachable hub may be fine by the time that the run starts.
const LASTING: readonly number[] = [exitCodes.usage, exitCodes.input];

/** @param ahead the requests that run before this one */
export async function checkRun(
  client: Pick<Client, 'run'>,
  request: RunRequest,
  ahead: readonly RunRequest[],
): Promise<FaultMessage | undefined> {
  const trial = dryRunOf(request);
  if (trial === undefined || ahead.some((other) => writesInputOf(other, trial))) return undefined;
  for await (const event of client.run(trial)) {
    // The estimate that follows takes longest, and finds no mistakes.
    if (event.type === 'plan') break;
    if (event.type === 'fault' && LASTING.includes(event.exit)) return event;
  }
  return undefined;
}

/** Such an input need not exist yet. */
function writesInputOf(other: RunRequest, request: RunRequest): boolean {
  if (!('out' in other) || other.out === undefined) return false;
  const { out } = other;
  const { imatrix, recipe } = { imatrix: undefined, recipe: undefined, ...request };
  const inputs = [
    placeOf(request),
    imatrix?.path,
    recipe && 'path' in recipe ? recipe.path : undefined,
  ];
  return inputs.some((path) => `${path}/`.startsWith(`${out}/`) && !existsSync(path ?? ''));
}
