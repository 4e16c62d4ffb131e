/**
 * Runs the chunks through the source or through files. The head of such a pass lists numbers for each token.
 *
 *   Scored ──▶ prepareScored ──▶ runScoring ──▶ the sums store ──▶ listsOf ──▶ numbers of each chunk
 */

import { FaultError } from '../../../proto/fault.ts';
import { type Calibration, GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import type { PassKind, Precision } from '../../core/models/forward/description.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { listOf, passOf } from '../../core/score/passes.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { runPass } from '../measure/measure.ts';
import {
  chunkOf,
  describePass,
  type MeasureContext,
  type MeasurePorts,
  type Measuring,
  type PassedModel,
  type Prepared,
  preparePass,
} from '../measure/prepare-measure.ts';
import { PassJob } from '../stream/pass-job.ts';
import type { SourceStream, StreamJob } from '../stream/source-stream.ts';

/** The source or a file. */
export interface Scored {
  /** For the user. */
  readonly name: string;
  /** @param isLast whether downloads may be deleted afterwards */
  use<Result>(work: (source: Source) => Promise<Result>, isLast: boolean): Promise<Result>;
  /**
   * Set for an output of this run, by the name of each part: workers may have its blocks, and it can be open
   * beside the others, unlike a repository.
   */
  readonly outputIds?: ReadonlyMap<string, string>;
  /** Set if it is not a file. */
  readonly place?: PassedModel['place'];
  readonly release?: PassedModel['release'];
}

/** What the headers of a source or file say. */
export interface Known {
  readonly described: Pick<DescribedSource, 'model' | 'files'>;
  readonly checkpoint: Checkpoint;
  readonly fileDigests: ReadonlyMap<string, string>;
}

/** What all passes of a search or a score share. */
export interface Scoring {
  readonly stage: 'search' | 'score';
  readonly calibration: Calibration;
  readonly ports: MeasurePorts;
  readonly context: Omit<MeasureContext, 'resumes'> & {
    /** Set if the source is not on the disk. */
    readonly stream?: SourceStream | undefined;
  };
  /** Counts the steps of all passes; downloads are reported separately. */
  readonly steps: MeasureContext['progress'];
}

export function precisionOf({ stage }: Scoring): Precision {
  return stage === 'search' ? 'BF16' : 'F32';
}

export async function prepareScored(
  known: Known & { readonly source: Source },
  { calibration, ports, context }: Scoring,
  pass: PassKind,
  reference?: Prepared,
): Promise<Prepared> {
  const description = await describePass(known, { positions: calibration.chunkTokens, pass });
  const described = {
    ...passOf(description, reference && (() => reference)),
    description,
    purpose: 'score',
  };
  return await preparePass(described, calibration, ports, context.report);
}

/**
 * @param files the name of each variant
 * @throws FaultError QD-5313: without some chunks, files could not be compared with each other
 */
export async function runScoring(
  files: readonly string[],
  of: Omit<Measuring, 'calibration' | 'options' | 'stage'>,
  { stage, calibration, ports, context, steps }: Scoring,
): Promise<void> {
  const badChunk = (at: number) => new FaultError(scoreFaults.notFinite, { file: files[at] });
  const measuring = { ...of, stage, calibration, badChunk, options: { replicas: 1 } };
  // The same table of machines for each pass would hide the scores.
  const report: MeasureContext['report'] = (event) =>
    event.type === 'layers' || context.report(event);
  const ran = await runPass(measuring, ports, {
    ...context,
    report,
    progress: steps,
    resumes: false,
  });
  for (const event of ran.events) report(event);
  await ports.store.drop(of.run);
}

/** The same pass as a job, for a streamed source. @param files as in `runScoring` */
export async function scoringJob(
  files: readonly string[],
  of: Prepared & Pick<Measuring, 'store' | 'variants' | 'reference'>,
  { calibration, ports, context }: Scoring,
): Promise<StreamJob> {
  const { store, model, variants } = of;
  const pass = { ...of, calibration };
  const keepSums = (layer: number, group: number, sums: Uint8Array): Promise<void> =>
    store.put(layer, [group], [], sums);
  const badChunks = ([chunk = 0]: readonly number[]): FaultError =>
    new FaultError(scoreFaults.notFinite, { file: files[chunkOf(pass, chunk).variant] });
  const job = await PassJob.open({ ...pass, keepSums, badChunks }, ports, context.drain);
  const groups = variants.flatMap(() => groupSizes(calibration.chunks.length));
  const isListed = (): boolean => groups.every((_, at) => store.has(model.layers.length - 1, at));
  if (isListed() || job.boundary === model.layers.length) await job.drop();
  return {
    needs: (step) => !isListed() && job.needs(step),
    run: async (step) => {
      await job.run(step);
      if (isListed()) await job.drop();
    },
  };
}

/** The numbers that the head has listed for a chunk. One group at a time is in memory. */
export function listsOf({
  store,
  model,
}: Pick<Measuring, 'store' | 'model'>): (chunk: number) => Promise<Float32Array> {
  let last: { readonly group: number; readonly bytes: Promise<Uint8Array> } | undefined;
  return async (chunk) => {
    const group = Math.floor(chunk / GROUP_CHUNKS);
    if (last?.group !== group)
      last = { group, bytes: store.ofGroup(model.layers.length - 1, group) };
    return listOf(model, await last.bytes, chunk);
  };
}
