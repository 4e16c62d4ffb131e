/** Exposes a run's live state, beyond its events, to observers. Read next: daemon/overview/. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import type { ExpectedStage } from '../../core/estimate/time-left.ts';
import type { Snapshot } from '../../core/overview/snapshot.ts';
import type { Task } from '../../core/plan/plan.ts';

export interface Forecast {
  readonly estimate: RunEstimate;
  /** Those that the run will report, in their order. */
  readonly stages: readonly ExpectedStage[];
  readonly secondsOf: (task: Task) => number;
  /** Wall seconds per CPU second while the machine was benchmarked; the estimate counts only CPU time. */
  readonly crowding: number;
}

export interface Watch {
  readonly forecast: Forecast | undefined;
  /** Called once, before the first long stage. */
  expect(forecast: Forecast): void;
  /** Called when a stage has got its machines, and with undefined at its end. */
  show(snapshot: Snapshot | undefined): void;
  /** The same for a later stage that has begun early. */
  showEarly(snapshot: Snapshot | undefined): void;
}

export interface Watched {
  /** Undefined if there can be no observer. */
  readonly watch?: Watch;
}
