/**
 * Finds mistakes in a request before it is queued, while its user is still there to fix them.
 *
 *   request ──▶ dry run, as far as its plan ──▶ the model's name, or the fault that the run would end with
 */

import { existsSync } from 'node:fs';
import { isAbsolute } from 'node:path';
import { exitCodes, FaultError, type FaultMessage } from '../../proto/fault.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { dryRunOf } from './confirm-run.ts';

// A full disk or an unreachable hub may be fine by the time that the run starts.
const LASTING: readonly number[] = [exitCodes.usage, exitCodes.input];

export interface RunCheck {
  readonly fault?: FaultMessage;
  /** The model's name, if it was found. */
  readonly model?: string;
}

/** @param ahead the requests that run before this one */
export async function checkRun(
  client: Pick<Client, 'run'>,
  request: RunRequest,
  ahead: readonly RunRequest[],
): Promise<RunCheck> {
  const missing = inputsOf(request).filter((path) => isAbsolute(path) && !existsSync(path));
  const outs = ahead.flatMap((other) => ('out' in other && other.out) || []);
  const file = missing.find((path) => !outs.some((out) => `${path}/`.startsWith(`${out}/`)));
  // An earlier run has yet to write them.
  if (missing.length > 0 && file === undefined) return {};
  const trial = dryRunOf(request);
  if (trial === undefined) {
    return file === undefined
      ? {}
      : { fault: new FaultError(handledFaults.sourceMissing, { file }).toMessage() };
  }
  for await (const event of client.run(trial)) {
    // The estimate that follows takes longest, and finds no mistakes.
    if (event.type === 'plan') return { model: event.model };
    if (event.type === 'fault' && LASTING.includes(event.exit)) return { fault: event };
  }
  return {};
}

function inputsOf(request: RunRequest): string[] {
  if (request.kind === 'score') return [request.source, ...request.files.map(({ path }) => path)];
  if (request.kind === 'tune') return [request.source, request.file.path];
  if (request.kind === 'convert' || request.kind === 'imatrix') return [request.source];
  if (request.kind !== 'quantize' && request.kind !== 'release') return [];
  const { source, imatrix, recipe, like } = request;
  const recipePath = recipe && 'path' in recipe ? recipe.path : '';
  return [source, imatrix?.path ?? '', like?.path ?? '', recipePath];
}
