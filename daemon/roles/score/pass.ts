/**
 * Runs the chunks through the source or through files. The head of such a pass lists numbers for each token.
 *
 *   Scored ──▶ prepareScored ──▶ createScoringTask ──▶ the sums store ──▶ listsOf ──▶ numbers of each chunk
 */

import { FaultError } from '../../../proto/fault.ts';
import { type Calibration, GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import type { CountedPositions, PassKind } from '../../core/models/forward/description.ts';
import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { listOf, passOf, resultLayers } from '../../core/score/passes.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { Homes } from '../pass/homes.ts';
import { sharesEvents } from '../pass/measure.ts';
import {
  chunkOf,
  describePass,
  localFetching,
  type MeasureContext,
  type MeasurePorts,
  type Measuring,
  type PassedModel,
  type Prepared,
  preparePass,
} from '../pass/prepare-measure.ts';
import type { SweepContext, WindowTask } from '../windows/sweep.ts';
import { WindowedPass } from '../windows/windowed-pass.ts';

/** The source or a file. */
export interface Scored {
  /** The name that the user sees. */
  readonly name: string;
  /** @param isLast whether downloads may be deleted afterwards */
  use<Result>(work: (source: Source) => Promise<Result>, isLast: boolean): Promise<Result>;
  /**
   * Set for an output of this run, by the name of each part: workers may have its blocks, and it can be open
   * beside the others, unlike a repository.
   */
  readonly outputIds?: ReadonlyMap<string, string>;
  /** A trial has no file, so it locates its own weights. */
  readonly locate?: PassedModel['locate'];
  readonly release?: PassedModel['release'];
  /** Quantizes one window of a trial. Trials that share this function are built once. */
  readonly build?: (window: LayerWindow, homes: Homes) => Promise<void>;
}

export interface NamedSource {
  readonly name: string;
  readonly source: Source;
}

/** What the headers of a source or file say. */
export interface ModelInfo {
  readonly described: Pick<DescribedSource, 'model' | 'files'>;
  readonly checkpoint: Checkpoint;
  readonly fileDigests: ReadonlyMap<string, string>;
}

/** What all passes of a search or a score share. */
export interface Scoring {
  readonly stage: 'search' | 'score';
  readonly counted: CountedPositions;
  /** Whether trials are quantized while the other files pass. It needs a single window. */
  readonly overlapsBuilds?: boolean | undefined;
  readonly calibration: Calibration;
  readonly ports: MeasurePorts;
  readonly context: Omit<MeasureContext, 'resumes'> & SweepContext;
  /** Counts the steps of all passes; downloads are reported separately. */
  readonly steps: MeasureContext['progress'];
  /** Whether even a local source's output matrix is copied, for a caller that would not notice a change of it. */
  readonly copiesHead?: true;
}

export async function prepareScored(
  known: ModelInfo & { readonly source: Source },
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

/** A pass with its weights, and the name of each variant. */
export type ScoringPass = Omit<Measuring, 'calibration' | 'options' | 'stage'> & {
  readonly names: readonly string[];
};

/** A pass through the source, with weights that are on this machine. */
export async function openSourcePass(
  { name, source }: NamedSource,
  prepared: Prepared,
  { ports }: Scoring,
): Promise<ScoringPass> {
  const fetching = await localFetching(prepared, ports);
  return { ...prepared, ...fetching, names: [name], variants: [{ ...prepared, source }] };
}

/** The task throws QD-5313 for a bad chunk: without some chunks, files could not be compared with each other. */
export async function createScoringTask(
  { names, ...pass }: ScoringPass,
  { stage, calibration, ports, context, steps }: Scoring,
): Promise<WindowTask> {
  const badChunks = ([chunk = 0]: readonly number[]): FaultError =>
    new FaultError(scoreFaults.notFinite, { file: names[chunkOf(measuring, chunk).variant] });
  const measuring: Measuring = { ...pass, stage, calibration, badChunks, options: { replicas: 1 } };
  const own = { ...context, progress: steps, resumes: false };
  const windowed = await WindowedPass.open(measuring, context.windows.all, ports, own);
  // The last window stores the results, which may have been deleted since.
  if (windowed.isFinished) await windowed.drop();
  return {
    tokens: windowed.tokens,
    readsSource: true,
    needs: (window) => windowed.needs(window) && !isListed(measuring),
    run: async (window, homes) => {
      const isReported = window === ALL_LAYERS && !isListed(measuring);
      const result = await windowed.run(window, homes);
      if (isReported) for (const event of sharesEvents([result])) context.report(event);
    },
    commit: async (window) => {
      if (window.to < pass.model.layers.length) await windowed.advance(window);
      else await windowed.drop();
    },
  };
}

/** Whether its results are stored for all chunks. */
export function isListed({
  store,
  model,
  variants,
  calibration,
}: Pick<Measuring, 'store' | 'model' | 'variants' | 'calibration'>): boolean {
  const groups = variants.flatMap(() => groupSizes(calibration.chunks.length));
  return resultLayers(model).every((layer) => groups.every((_, group) => store.has(layer, group)));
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
