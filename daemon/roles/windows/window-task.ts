/** Defines work that goes through the windows of a run in order. */

import type { LayerWindow } from '../../core/run/windows.ts';

/** Each task records how far it has got, so a crash costs only the window in progress. */
export interface WindowTask {
  /** The tokens that it sends through each layer, which decide the layers' homes. */
  readonly tokens: number;
  /** False for a pass through finished files. */
  readonly readsSource: boolean;
  /** Whether it has yet to run this window. */
  needs(window: LayerWindow): boolean;
  /** Whether it has yet to refine anything there. */
  needsGram?(window: LayerWindow): boolean;
  run(window: LayerWindow): Promise<void>;
}
