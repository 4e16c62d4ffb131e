/** Watch: what a run shows beside its events, to whoever looks at it. Read next: daemon/overview/. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import type { Snapshot } from '../../core/overview/snapshot.ts';
import type { Task } from '../../core/plan/plan.ts';

export interface Forecast {
  readonly estimate: RunEstimate;
  readonly secondsOf: (task: Task) => number;
  /** Seconds that passed for one of a processor while the machine was timed; the estimate counts only those. */
  readonly crowding: number;
}

export interface Watch {
  readonly forecast: Forecast | undefined;
  /** Called once, before the first long stage. */
  expect(forecast: Forecast): void;
  /** Called when a stage has got its machines, and with undefined at its end. */
  show(snapshot: Snapshot | undefined): void;
}

export interface Watched {
  /** Undefined if nobody can look. */
  readonly watch?: Watch;
}
