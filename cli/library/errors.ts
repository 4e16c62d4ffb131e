/** The library's one error class, and the faults that become it. */

import { FaultError, type FaultMessage, placesIn } from '../../proto/fault.ts';
import { ReportedFault } from '../client/client.ts';
import type * as Api from './api.d.ts';

export class QuantdError extends Error implements Api.QuantdError {
  override readonly name = 'QuantdError';
  readonly code: string;
  readonly hint: string;

  constructor(message: string, details: { code: string; hint: string; cause?: unknown }) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    this.code = details.code;
    this.hint = details.hint;
  }
}

export function errorOf(
  fault: Omit<FaultMessage, 'exit' | 'remedies'>,
  cause?: unknown,
): QuantdError {
  const places = placesIn(fault);
  const where = places.length === 0 ? '' : ` (${places.join(', ')})`;
  const why = fault.why === undefined ? '' : `: ${fault.why}`;
  return new QuantdError(fault.what + where + why, { code: fault.code, hint: fault.hint, cause });
}

/** Other errors, such as one that `onEvent` has thrown, pass unchanged. */
export async function withQuantdErrors<Result>(call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (error) {
    if (error instanceof ReportedFault) throw errorOf(error.fault);
    if (error instanceof FaultError) throw errorOf(error.toMessage(), error.cause);
    throw error;
  }
}
