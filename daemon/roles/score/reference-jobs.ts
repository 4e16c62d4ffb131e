/** Lets the source's pass of a later score run while the source is streamed for something else. */

import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { type MeasurePorts, openSums } from '../measure/prepare-measure.ts';
import { Progress } from '../shared/progress.ts';
import type { SourceStream, StreamJob } from '../stream/source-stream.ts';
import { precisionOf, prepareScored, type Scoring } from './pass.ts';
import { streamReference } from './reference.ts';
import { knownOf, openText, type ScoreOptions } from './score-files.ts';

/** `scoreFiles` with the same text and stage finds their results. None if the model cannot be scored. */
export async function referenceJobs(
  { source, described }: { readonly source: Source; readonly described: DescribedSource },
  { text, stage }: Pick<ScoreOptions, 'text' | 'stage'>,
  ports: MeasurePorts,
  of: Omit<Scoring['context'], 'progress'> & { readonly stream: SourceStream },
): Promise<StreamJob[]> {
  const steps = new Progress(ports.clock, () => undefined);
  const context = { ...of, progress: steps };
  try {
    const known = { ...(await knownOf(described.name, source, described, context)), source };
    const { whole, corrections } = described;
    const { calibration } = await openText({ text, corrections }, whole, ports, context.drain);
    const scoring = { stage, calibration, ports, steps, context };
    const pass = { kind: 'reference', precision: precisionOf(scoring) } as const;
    const prepared = await prepareScored(known, scoring, pass);
    const store = await openSums(prepared, ports);
    return await streamReference(
      { ...described, source },
      { ...prepared, store },
      of.stream,
      scoring,
    );
  } catch (error) {
    // The score will meet the same fault, and report it.
    if (error instanceof FaultError && error.kind.exit === exitCodes.input) return [];
    throw error;
  }
}
