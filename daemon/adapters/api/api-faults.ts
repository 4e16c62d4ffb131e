/** Faults of the local API itself, and parsing of request bodies. */

import type { Context } from 'hono';
import { exitCodes, FaultError, type FaultKind, type FaultMessage } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';
import { systemFault } from '../../../proto/system-faults.ts';

export const apiFaults = {
  badRequest: {
    code: 'QD-7001',
    exit: exitCodes.usage,
    what: 'the daemon does not understand the request',
    remedies: [
      inTerminal(
        'the command and the daemon may be different versions: stop the daemon and try again',
      ),
      step('reload this page'),
    ],
  },
  overLimit: {
    code: 'QD-7004',
    exit: exitCodes.usage,
    what: 'the request is too large',
    remedies: [step('use fewer or shorter values')],
  },
  noSocket: {
    code: 'QD-7003',
    exit: exitCodes.environment,
    what: 'the data directory is on a drive that does not support sockets, which commands need to reach the daemon',
    remedies: [inTerminal('choose one on a local disk: --data DIR, or QUANTD_DATA')],
  },
  noPagePort: {
    code: 'QD-7005',
    exit: exitCodes.environment,
    what: 'the dashboard cannot listen on this port',
    remedies: [inTerminal('omit --port to use a free one')],
  },
  pageBusy: {
    code: 'QD-7006',
    exit: exitCodes.environment,
    what: 'the dashboard is running too many commands',
    remedies: [step('wait for an import to finish, or close its other pages, and try again')],
  },
  unreadableFolder: {
    code: 'QD-7007',
    exit: exitCodes.input,
    what: 'this folder cannot be opened',
    remedies: [step('check its permissions, or choose another')],
  },
  noResult: {
    code: 'QD-7008',
    exit: exitCodes.usage,
    what: 'this run has no file to import',
    remedies: [
      step('its file may have been moved or changed; choose one of those that the page offers'),
    ],
  },
  importCutOff: {
    code: 'QD-7011',
    exit: exitCodes.environment,
    what: 'the import was ended before it had finished',
    remedies: [step('try again')],
  },
  badFolder: {
    code: 'QD-7012',
    exit: exitCodes.usage,
    what: 'this is not the path of a folder',
    remedies: [step('write the whole path, or choose the folder with the button beside the field')],
  },
  noHomeNetwork: {
    code: 'QD-7009',
    exit: exitCodes.environment,
    what: 'this machine is not connected to a home or office network',
    remedies: [step('connect it to the same network as the other machine, and try again')],
  },
  fixedPort: {
    code: 'QD-7010',
    exit: exitCodes.usage,
    what: 'the dashboard does not restart a daemon that quantd up, quantd join or a service has started',
    remedies: [inTerminal('stop that daemon, and start it again with or without --lan')],
  },
  withoutCluster: {
    code: 'QD-8271',
    areas: ['cluster'],
    exit: exitCodes.environment,
    what: 'this daemon serves one command and is not on a network',
    remedies: [
      inTerminal(
        'start one that is: quantd up --lan; or, if you use the dashboard: quantd dashboard --lan',
      ),
    ],
  },
  unexpected: {
    code: 'QD-7002',
    exit: exitCodes.failed,
    what: 'the daemon hit an unexpected error',
    remedies: [
      inTerminal('this is a bug in quantd; report it with the file that quantd bugreport writes'),
      {
        kind: 'command',
        purpose: 'this is a bug in quantd; to report it',
        line: 'quantd bugreport',
      },
    ],
  },
} as const satisfies Record<string, FaultKind>;

interface Issue {
  readonly code: string;
  readonly path: readonly PropertyKey[];
  readonly message: string;
  /** Of `too_big`: what is counted, and the limit. */
  readonly origin?: string;
  readonly maximum?: number | bigint;
}

/** @throws FaultError `badRequest`, `overLimit` if the body does not fit the schema */
export async function parseBody<T>(
  schema: {
    safeParse(
      value: unknown,
    ): { success: true; data: T } | { success: false; error: { issues: readonly Issue[] } };
  },
  context: Context,
): Promise<T> {
  const body: unknown = await context.req.json().catch(() => undefined);
  const result = schema.safeParse(body);
  if (result.success) return result.data;
  throw refusalOf(result.error.issues);
}

/** The first problem of a request, with the limit that it exceeds. */
function refusalOf([issue]: readonly Issue[]): FaultError {
  const key = issue?.path.filter((part) => part !== 'request').join('.') ?? '';
  const place = key === '' ? {} : { key };
  if (issue?.code !== 'too_big') {
    return new FaultError(apiFaults.badRequest, { ...place, why: issue?.message ?? 'no JSON' });
  }
  const unit =
    issue.origin === 'array' ? ' entries' : issue.origin === 'string' ? ' characters' : '';
  return new FaultError(apiFaults.overLimit, { ...place, why: `at most ${issue.maximum}${unit}` });
}

/** An error as the API sends it. If neither a fault nor the system has caused it, it is a bug. */
export function messageOf(error: unknown): FaultMessage {
  const fault = error instanceof FaultError ? error : systemFault(error);
  if (fault !== undefined) return fault.toMessage();
  const why = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return new FaultError(apiFaults.unexpected, { why }).toMessage();
}
