/** The port for data sets that are stored as tables. */

import type { FaultKind } from '../../proto/fault.ts';
import type { TableFormat } from '../core/calibration/samples.ts';
import type { JsonObject } from '../core/checkpoint/json.ts';

export interface Table {
  readonly format: TableFormat;
  /** As the user wrote it, for faults. */
  readonly file: string;
  readonly faults: { readonly notUtf8: FaultKind; readonly badTable: FaultKind };
  readonly bytes: number;
  /** Returns a new buffer, which is shorter at the end of the file. */
  readonly read: (offset: number, bytes: number) => Promise<Uint8Array>;
  /** Some other columns of text are read too, so that a notice can name them. */
  readonly isWanted: (column: string) => boolean;
}

/** Keyed by the column names in lower case. */
export type TableRow = JsonObject;
