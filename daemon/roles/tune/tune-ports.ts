/** The request, inputs and ports that all stages of a tuning share. */

import type { Report } from '../../../proto/events/events.ts';
import type { TuneRequest } from '../../../proto/requests/requests.ts';
import type { TuningTools } from '../../ports/tuning.ts';
import type { MeasurePorts } from '../pass/prepare-measure.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { Scored } from '../score/pass.ts';

export type TunePorts = Omit<RunPorts, 'network'> & MeasurePorts & TuningTools;

export interface TuneRun {
  readonly request: TuneRequest;
  readonly source: Scored;
  readonly file: Scored;
  readonly ports: TunePorts;
  readonly report: Report;
  readonly drain: AbortSignal;
}
