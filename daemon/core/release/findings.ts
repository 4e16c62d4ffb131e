/** The findings of verifying a release, each with its location. */

import {
  type FaultDetail,
  FaultError,
  type FaultKind,
  type FaultMessage,
} from '../../../proto/fault.ts';

export interface Finding {
  /** A warning is reported and does not fail the verification. */
  readonly severity: 'fault' | 'warning';
  readonly kind: FaultKind;
  readonly detail: FaultDetail;
}

export function faulty(kind: FaultKind, detail: FaultDetail): Finding {
  return { severity: 'fault', kind, detail };
}

export function warning(kind: FaultKind, detail: FaultDetail): Finding {
  return { severity: 'warning', kind, detail };
}

/** As it crosses the local API. */
export function messageOf({ kind, detail }: Finding): FaultMessage {
  return new FaultError(kind, detail).toMessage();
}
