/** Where a run is shown, and what shows it. */

import type { createLogUpdate } from 'log-update';
import type { RunEvent } from '../../proto/events/events.ts';
import type { FaultMessage } from '../../proto/fault.ts';

export interface Screen {
  readonly out: NodeJS.WriteStream;
  readonly err: NodeJS.WriteStream;
  readonly json: boolean;
  /** Whether to show only progress, warnings and the result. */
  readonly isQuiet?: boolean;
  /** Whether to show the notices that are only details. */
  readonly isVerbose?: boolean;
  /** How long the run had been running when it appeared here. */
  readonly secondsBefore?: number;
  /** The name of the daemon's machine. */
  readonly machine: string;
  /** The release that the run updates. A command may have several, so its fault and its JSON events name it. */
  readonly release?: string | undefined;
  /** Called after the fault that ends a run is shown as text. */
  readonly explain?: (fault: FaultMessage) => Promise<void>;
  /** Events that are not shown as text. */
  readonly hidden?: readonly RunEvent['type'][];
  /** Set if the command imports the outputs itself, and so need not say how. */
  readonly importsOutputs?: true;
}

export interface View {
  show(event: RunEvent): void;
  end(): void;
}

export type Bar = ReturnType<typeof createLogUpdate>;
