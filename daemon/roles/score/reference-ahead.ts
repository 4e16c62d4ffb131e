/** Lets the source's pass of a later score run while the source is swept for something else. */

import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { MeasurePorts } from '../measure/prepare-measure.ts';
import { Progress } from '../shared/progress.ts';
import type { WindowTask } from '../windows/sweep.ts';
import { prepareScored, type Scoring } from './pass.ts';
import { referenceTasks } from './reference.ts';
import { knownOf, openText, type ScoreOptions } from './score-files.ts';

/** `scoreFiles` with the same options finds their results. None if the model cannot be scored. */
export async function referenceAhead(
  { source, described }: { readonly source: Source; readonly described: DescribedSource },
  { text, stage, arithmetic }: Pick<ScoreOptions, 'text' | 'stage' | 'arithmetic'>,
  ports: MeasurePorts,
  { report, drain, homes, windows }: Omit<Scoring['context'], 'progress'>,
): Promise<WindowTask[]> {
  const steps = new Progress(ports.clock, () => undefined);
  const context = { report, drain, homes, windows, progress: steps };
  try {
    const known = { ...(await knownOf(described.name, source, described, context)), source };
    const { name, whole, corrections } = described;
    const { calibration } = await openText({ text, corrections }, whole, ports, drain);
    const scoring = { stage, arithmetic, calibration, ports, steps, context };
    const pass = { kind: 'reference', ...arithmetic } as const;
    const prepared = await prepareScored(known, scoring, pass);
    return await referenceTasks({ name, source }, prepared, scoring);
  } catch (error) {
    // The score will meet the same fault, and report it.
    if (error instanceof FaultError && error.kind.exit === exitCodes.input) return [];
    throw error;
  }
}
