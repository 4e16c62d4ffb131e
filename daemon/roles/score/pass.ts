/**
 * Runs the chunks through the source or a file, as a measurement whose head outputs per-token numbers.
 *
 *   Scored ──▶ preparePass ──▶ runPass ──▶ the sums store ──▶ listsOf ──▶ numbers of each chunk
 */

import { FaultError } from '../../../proto/fault.ts';
import { type Calibration, GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import type { PassOptions } from '../../core/models/forward/description.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { listOf, POOL_UBATCH_CHUNKS, passOf } from '../../core/score/passes.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { measureAll } from '../measure/measure.ts';
import {
  describePass,
  type MeasureContext,
  type MeasurePorts,
  type Measuring,
  type Prepared,
  preparePass,
} from '../measure/prepare-measure.ts';
import { FragmentDigests } from '../proof/fragment-digests.ts';

/** The source or a file. Only one is used at a time, since a repository can be open only once. */
export interface Scored {
  /** For the user. */
  readonly name: string;
  /** @param isLast whether downloads may be deleted afterwards */
  use<Result>(work: (source: Source) => Promise<Result>, isLast: boolean): Promise<Result>;
}

/** What the headers of a source or file say. */
export interface Known {
  readonly described: Pick<DescribedSource, 'model' | 'files'>;
  readonly checkpoint: Checkpoint;
  readonly fileDigests: ReadonlyMap<string, string>;
}

/** What all passes of a run share. */
export interface Scoring {
  readonly calibration: Calibration;
  /** Whether matmuls are in BF16, for a search. */
  readonly isQuick?: boolean;
  readonly ports: MeasurePorts;
  readonly context: MeasureContext;
  /** Counts the steps of all passes; downloads are reported separately. */
  readonly steps: MeasureContext['progress'];
}

/** @param compared nothing for the source's own pass */
export async function prepareScored(
  known: Known & { readonly source: Source },
  { calibration, isQuick, ports, context }: Scoring,
  compared?: Pick<PassOptions, 'against' | 'probes'>,
): Promise<Prepared> {
  const positions = calibration.chunkTokens;
  const description = await describePass(known, {
    positions,
    head: 'score',
    probes: isQuick ? [] : undefined,
    ...compared,
  });
  const pass = { ...passOf(description), description, purpose: 'score' };
  return await preparePass(pass, calibration, ports, context.report);
}

/** @throws FaultError QD-5313: without some chunks, files could not be compared with each other */
export async function runPass(
  file: string,
  of: Omit<Measuring, 'calibration' | 'options' | 'fragments'>,
  { calibration, ports, context, steps }: Scoring,
): Promise<void> {
  const waveChunks = ports.network?.peers().length ? POOL_UBATCH_CHUNKS : undefined;
  const fragments = new FragmentDigests(of.source, ports.kernels);
  const badChunk = new FaultError(scoreFaults.notFinite, { file });
  const measuring = {
    ...of,
    calibration,
    fragments,
    badChunk,
    options: { replicas: 1, waveChunks },
  };
  // The same table of machines for each file would hide the scores.
  const report: MeasureContext['report'] = (event) =>
    event.type === 'layers' || context.report(event);
  await measureAll(measuring, ports, { ...context, report, progress: steps });
  await ports.store.drop(of.run);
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
