/**
 * Reads what a run's description depends on, resolves it, and decides how the source reaches the disk.
 *
 *   Selection + calibration text or imatrix file ──▶ resolveRun ──▶ openWindows ──▶ Run, which no stage changes
 */

import { type RunSpec, resolveRun } from '../../core/run/run-spec.ts';
import { hashesAhead } from '../../core/run/strategy.ts';
import { inTurns } from '../../util/in-turns.ts';
import { once } from '../../util/once.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { digestFiles, hashAhead, wantedFiles } from '../inputs/fingerprint.ts';
import { type OpenedCalibration, openCalibration } from '../inputs/open-calibration.ts';
import type { Homes } from '../pass/homes.ts';
import { checkRunnable } from '../pass/measure-source.ts';
import type { Quarantine } from '../proof/quarantine.ts';
import type { CoordinatorParts } from '../quantize/coordinator.ts';
import { Progress } from '../shared/progress.ts';
import { expectImportance } from './imatrix/run-imatrix.ts';
import type { LaterOutput, RunContext, RunPorts } from './run-ports.ts';
import type { Selection } from './select-outputs.ts';
import type { Session } from './session.ts';
import { openWindows, type RunWindows } from './strategy/open-windows.ts';

/** A quantization or conversion that is ready to start. */
export interface Run extends RunContext, ReleaseParts, Omit<RunWindows, 'quarantine'> {
  readonly spec: RunSpec;
  readonly described: DescribedSource;
  /** The calibration, cut into chunks. */
  readonly text: OpenedCalibration | undefined;
  /** Hashes the files of the source, when it is first called. */
  readonly digests: () => Promise<ReadonlyMap<string, string>>;
  readonly homes: Homes;
  readonly ports: RunPorts & { readonly quarantine: Quarantine };
  readonly startMs: number;
}

/** What a stage reads to run passes through the source. */
export type PassInputs = RunContext &
  Pick<
    Run,
    'spec' | 'source' | 'described' | 'digests' | 'strategy' | 'windows' | 'homes' | 'ports'
  >;

interface ReleaseParts {
  /** The MTP head of a release, or the mmproj file that is copied for a GGUF. */
  readonly head?: LaterOutput | undefined;
  /** Records which machine has made each block of a release. */
  readonly onAttested?: CoordinatorParts['onAttested'];
}

interface RunOptions extends ReleaseParts {
  /** Set if the run is only estimated: its calibration is then not read, and counts as this many chunks. */
  readonly assumedChunks?: number | undefined;
}

/** Writes no output. @throws FaultError if the model or a given file does not allow the request */
export async function openRun(
  session: Session,
  { described, model, outputs, destination }: Selection,
  { assumedChunks, ...release }: RunOptions = {},
): Promise<Run> {
  const { source, homes, ports, drain, startMs } = session;
  const { request } = outputs;
  if (request.kind === 'quantize') checkRunnable(request, described);
  const calibration = request.kind === 'quantize' ? request.calibration : undefined;
  const read = modelRead({ ...described, model: calibration ? described.whole : described.model });
  const listFiles = () => wantedFiles(read, described.files);
  const isPlan = request.kind === 'quantize' && request.dryRun;
  const hashed =
    !isPlan && hashesAhead(source.remote !== undefined, ports.kernels.info.threads)
      ? hashAhead(source, listFiles(), session.closing)
      : source;
  // A measurement includes the layers that the outputs leave out.
  const text =
    calibration && assumedChunks === undefined
      ? await openCalibration(calibration, described.whole, ports, drain)
      : undefined;
  const importance = await expectImportance(request, text, described, ports);
  const calibrationChunks = text?.calibration.chunks.length ?? assumedChunks ?? 0;
  const inputs = { source: model, outputs, importance, destination, calibrationChunks };
  const spec = await inTurns(resolveRun(inputs), ports.clock);
  const { quarantine, ...opened } = await openWindows({
    ...session,
    spec,
    described,
    head: release.head,
  });
  const { windows } = opened;
  const report: Run['report'] = (event) => {
    // A download has one progress bar for all the work that is done meanwhile.
    if (event.type !== 'progress' || !(windows.early ?? windows).isDownloading)
      session.report(event);
  };
  const progress = new Progress(ports.clock, report);
  const digests = once(() => digestFiles(hashed, listFiles(), progress, drain));
  const guarded = { ...ports, quarantine, measurements: quarantine.measurements };
  const context = { report, progress, drain, homes, ports: guarded, startMs };
  return { ...context, ...release, ...opened, spec, described, text, digests };
}
