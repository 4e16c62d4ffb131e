/**
 * Chooses the strategy of a run, and opens the windows that carry it out. A plan writes nothing here.
 *
 *   run-conditions.ts ──▶ chooseStrategy ──▶ one window, stored windows or a stream
 */

import { streamText } from '../../../../proto/events/estimate.ts';
import { isTrial } from '../../../../proto/formats/run-record.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import { runId } from '../../../core/ids/unit-id.ts';
import type { RunConditions } from '../../../core/run/conditions.ts';
import { describeExtraReads, describeStream } from '../../../core/run/describe-strategy.ts';
import { isStreamAsked, longestPass } from '../../../core/run/run-spec.ts';
import { chooseStrategy, type Strategy, whyNotStreamed } from '../../../core/run/strategy.ts';
import { findSweepSpace, type StreamPlan } from '../../../core/run/stream-plan.ts';
import { planMovedWork } from '../../../core/run/work-disk.ts';
import type { Source } from '../../../ports/index.ts';
import { assert } from '../../../util/assert.ts';
import { once } from '../../../util/once.ts';
import { modelRead } from '../../inputs/describe-source.ts';
import { wantedFiles } from '../../inputs/fingerprint.ts';
import { openDownloadRecord } from '../../proof/download-record.ts';
import { Quarantine } from '../../proof/quarantine.ts';
import { CheckedFiles } from '../../windows/checked-files.ts';
import { EarlyWindows } from '../../windows/early-windows.ts';
import { storedWindows } from '../../windows/stored-source.ts';
import { StreamedSource } from '../../windows/streamed-source.ts';
import { findWeightSource } from '../../windows/weight-files.ts';
import { WindowState } from '../../windows/window-state.ts';
import { singleWindow, type WindowParts, type Windows } from '../../windows/windows.ts';
import { describeMove, findDisk, MoveWork, moveWork, requireSpace } from '../disk-space.ts';
import type { StrategyInputs } from '../run-ports.ts';
import { followHomePlan, nameKeptFolder, openSegmentPool } from './open-pool.ts';
import { measureConditions, measureStreamDisks } from './run-conditions.ts';
import { StrategyRecord } from './strategy-record.ts';

export interface RunWindows {
  /** In a cluster it also reads the weights that other machines keep. */
  readonly source: Source;
  readonly conditions: RunConditions;
  readonly strategy: Strategy;
  readonly strategyRecord: StrategyRecord;
  readonly windows: Windows;
  readonly quarantine: Quarantine;
  /** A run in one window has no such state. */
  readonly state?: WindowState | undefined;
}

type ChosenRun = StrategyInputs & Pick<RunWindows, 'conditions' | 'strategy' | 'strategyRecord'>;

type OpenedSource = Pick<RunWindows, 'source' | 'windows' | 'quarantine'>;

export async function openWindows(run: StrategyInputs): Promise<RunWindows> {
  const { spec, source, execution, ports, report } = run;
  const strategyRecord = await StrategyRecord.open(run);
  const { conditions, strategy } = await placeWork(
    run,
    await measureConditions(run, strategyRecord),
  );
  const why = isStreamAsked(spec) && execution === 'local' && whyNotStreamed(conditions);
  if (why) report({ type: 'notice', text: `the source is not streamed: ${why}` });
  const extraReads = describeExtraReads(spec, strategy);
  if (extraReads) report({ type: 'notice', text: extraReads });
  const chosen = { ...run, conditions, strategy, strategyRecord };
  const opened = strategy.stream ? openStream(chosen, strategy.stream) : openStored(chosen);
  if (strategy.windowLayers === undefined)
    return { ...opened, conditions, strategy, strategyRecord };
  const { measurements } = opened.quarantine;
  const { commit = '', folder: inner = '' } = source.remote ?? {};
  const folder = ['samples', commit + inner, spec.outDir];
  const openSamples = () => CheckedFiles.open(folder, { ...ports, measurements });
  const state = new WindowState(strategyRecord.findFolder(strategy), openSamples, ports.sha256);
  return { ...opened, conditions, strategy, strategyRecord, state };
}

/** @throws MoveWork if the work belongs on the drive of the outputs. A plan only counts it there. */
async function placeWork(
  { spec, source, ports, report }: StrategyInputs,
  conditions: RunConditions,
): Promise<Pick<RunWindows, 'conditions' | 'strategy'>> {
  const strategy = chooseStrategy(conditions);
  const { data, out } = conditions.disks;
  const hasDownloads = conditions.weights.missingBytes > 0;
  // The source may have left the cache since the sums were moved.
  const lacksSource = ports.movedWork === 'sums' && hasDownloads;
  const moved = ports.movedWork === 'nothing' ? planMovedWork(conditions, strategy) : undefined;
  if (!(moved || lacksSource) || !data || !out) return { conditions, strategy };
  const text = moved ? describeMove(data, out, hasDownloads) : 'the source is downloaded again';
  if (!isTrial(spec.request)) {
    // Users upload the folder of a release as it is.
    const { directory } = ports.splitPath(spec.outDir);
    const isAbove = spec.isRelease && (await findDisk(directory, ports))?.id === out.id;
    await moveWork(new MoveWork(text, isAbove ? directory : spec.outDir, hasDownloads), source);
  }
  report({ type: 'notice', text });
  return moved ?? { conditions, strategy };
}

function openStored(run: ChosenRun): OpenedSource {
  const { spec, source, strategy, conditions, ports } = run;
  const isSingle = strategy.windowLayers === undefined;
  const windows = isSingle ? singleWindow : storedWindows(describeWindows(run), strategy);
  // Cutting the largest models takes seconds, which a plan can save.
  const isPlan = spec.request.kind === 'quantize' && spec.request.dryRun;
  if (!strategy.overlaps.download || source.remote === undefined || isPlan)
    return { source, windows, quarantine: new Quarantine(ports) };
  const { partial, quarantine } = openDownload(run, 'whole files');
  const early = new EarlyWindows({
    ...describeWindows(run),
    all: isSingle ? conditions.weights.cutWindows() : strategy.windows,
    remote: source.remote,
    weightFiles: conditions.weights.files,
    partial,
    quarantine,
  });
  return { source, windows: { ...windows, early }, quarantine };
}

function openStream(run: ChosenRun, stream: StreamPlan): OpenedSource {
  const { spec, strategy, strategyRecord, conditions, ports, report } = run;
  const { segments, prefetches } = stream;
  const cuts = [...segments].map(([file, own]) => `${file} ${own.map(({ offset }) => offset)}`);
  const download = openDownload(run, runId(ports.sha256, cuts));
  const openFolder = once(async () => nameKeptFolder(run, (await download.openRecord()).id));
  const pool = openSegmentPool(run, stream, openFolder);
  const windows = new StreamedSource({
    ...describeWindows(run),
    ...download,
    pool,
    segments,
    prefetches,
    // Only a run that turns out to have work needs the space.
    start: once(async () => {
      // What a resumed stream has stored is no longer free, and must not count twice.
      if (!conditions.begun.stream) requireSpace([conditions.disks.outputs, ...stream.temporary]);
      report({ type: 'notice', text: streamText(describeStream(spec, stream), sizeText) });
      await strategyRecord.writeWindows(strategy);
      await followHomePlan(run, strategy.homes, await openFolder());
    }),
    measureSpace: async (purpose) => findSweepSpace(stream, await measureStreamDisks(run), purpose),
  });
  return { source: pool?.reader.source ?? run.source, windows, quarantine: download.quarantine };
}

function openDownload({ source, ports }: ChosenRun, layout: string) {
  const { partial } = findWeightSource(source);
  assert(partial !== undefined, 'the weights are on a hub');
  const openRecord = once(() => openDownloadRecord(partial, layout, ports));
  const quarantine = new Quarantine(ports, async () => (await openRecord()).id);
  return { partial, openRecord, quarantine };
}

function describeWindows(run: ChosenRun): WindowParts {
  const { spec, source, described, strategy, strategyRecord, ports, report, drain } = run;
  return {
    all: strategy.windows,
    overlap: strategy.overlaps.windows,
    pass: longestPass(spec),
    source,
    files: wantedFiles(modelRead(described), described.files),
    start: once(async () => {
      await strategyRecord.writeWindows(strategy);
      await followHomePlan(run, strategy.homes, nameKeptFolder(run));
    }),
    clock: ports.clock,
    report,
    drain,
  };
}
