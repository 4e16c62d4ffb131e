/** The last stage: compares a run's files with its source, for `--best` and for a release. */

import type { CheckedScore } from '../../../proto/events/score.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import { joinScoreWindows } from '../../core/run/disk-use.ts';
import { scoredChunks } from '../../core/score/score-settings.ts';
import { Homes } from '../pass/homes.ts';
import {
  readModelInfo,
  referenceAhead,
  type Scored,
  type ScoreOptions,
  type SourceOptions,
  scoreFiles,
} from '../score/score-files.ts';
import { Progress } from '../shared/progress.ts';
import { runTasks, type WindowTask } from '../windows/sweep.ts';
import { singleWindow } from '../windows/windows.ts';
import type { PassInputs } from './open-run.ts';

/** @throws FaultError if the model or a file cannot be scored, or the run cannot finish */
export async function scoreRunFiles(
  run: PassInputs,
  files: readonly Scored[],
  downloads: ScoreOptions['source']['downloads'],
): Promise<CheckedScore[]> {
  const { spec, ports, report } = run;
  const { all, overlap, sharesSweeps } = run.windows;
  const windows =
    overlap === 'blocks' && !sharesSweeps
      ? { ...run.windows, all: joinScoreWindows(spec, all) }
      : run.windows;
  const context = { ...run, windows, progress: new Progress(ports.clock, report) };
  const known = await describeScore(context, downloads);
  const options = { ...known, files, overlapsBuilds: overlapsPasses(run) };
  return await scoreFiles(options, { ...ports, network: ports.network() }, context);
}

/** Whether a cluster has later work running for the machines that would be idle. */
export function overlapsPasses({ strategy, homes }: PassInputs): boolean {
  const withLayers = [...homes.holds].filter(([, layers]) => layers.size > 0);
  return homes.isShared && withLayers.every(([peer]) => strategy.overlaps.passes.has(peer));
}

/** Running the score's pass through the source early saves a sweep. */
export async function referenceTasks(run: PassInputs): Promise<WindowTask[]> {
  return run.windows.sharesSweeps ? await planReference(run) : [];
}

/** Runs that pass in a single window, for machines that would be idle otherwise. */
export async function runReference(run: PassInputs): Promise<void> {
  // Outputs that stay on other machines may get no score.
  if (run.spec.keepsOutputsRemote) return;
  try {
    await runTasks(run, await planReference(run));
  } catch (error) {
    // The score will hit the same fault, and report it.
    if (!(error instanceof FaultError)) throw error;
  }
}

/** The same on a single machine, whatever windows its other work has. */
export async function runReferenceAlone(run: PassInputs): Promise<void> {
  const homes = new Homes({ ...run.ports, network: undefined }, run.report);
  await runReference({ ...run, homes, windows: singleWindow });
}

async function planReference(run: PassInputs): Promise<WindowTask[]> {
  const { spec, ports } = run;
  if (spec.scoreChunks === undefined) return [];
  const silent = { ...run, progress: new Progress(ports.clock, () => undefined) };
  try {
    const options = await describeScore(silent);
    return await referenceAhead(options, { ...ports, network: ports.network() }, silent);
  } catch (error) {
    // The score will meet the same fault, and report it.
    if (error instanceof FaultError && error.kind.exit === exitCodes.input) return [];
    throw error;
  }
}

async function describeScore(
  run: PassInputs,
  downloads?: ScoreOptions['source']['downloads'],
): Promise<SourceOptions> {
  const { spec, source, described } = run;
  const { scoring, scoreChunks, request } = spec;
  const model: Scored = { name: described.name, use: (work) => work(source) };
  const known = await readModelInfo(model.name, source, described, run);
  return {
    source: { ...model, ...known, downloads, keepSource: request.keepSource === true },
    text: { chunks: scoreChunks && scoredChunks(scoring, scoreChunks), isHuman: scoring.isHuman },
    counted: scoring.counted,
  };
}
