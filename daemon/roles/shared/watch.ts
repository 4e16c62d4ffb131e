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
  /** Called when a stage, or one of its windows, has got its machines. */
  show(snapshot: Snapshot): void;
  /** The same for a later stage that has begun early. */
  showEarly(snapshot: Snapshot): void;
  /** Called when that work has ended. */
  hide(snapshot: Snapshot): void;
}

export interface Watched {
  /** Undefined if there can be no observer. */
  readonly watch?: Watch;
}
