/** Creates the guard against miscomputing graphics cards, and tells other machines about this one's cards. */

import { join } from 'node:path';
import { ASSIGNMENTS_FOLDER } from '../proto/assignment.ts';
import { UNDO_FOLDER } from '../proto/formats/undo-log.ts';
import { openDurableFiles, openDurableFolders } from './adapters/disk/durable-files.ts';
import { openFolderFiles } from './adapters/disk/folder-files.ts';
import { openOutputDirectory, peekOutput } from './adapters/disk/output-files.ts';
import { WorkFolders } from './adapters/disk/work-folders.ts';
import type { Addon } from './adapters/native/kernels.ts';
import type { Sha256 } from './core/ids/unit-id.ts';
import type { MachineLimits } from './limits/machine-limits.ts';
import type { Gpu } from './ports/gpu.ts';
import type { DurableFolders, Log } from './ports/index.ts';
import { GpuGuard } from './roles/gpu/gpu-guard.ts';
import type { MeasureTools } from './roles/pass/prepare-measure.ts';
import type { RunPeers } from './run-carrier.ts';
import type { Settings } from './settings.ts';

interface GuardOptions {
  readonly gpu: Gpu | undefined;
  readonly settings: Pick<Settings, 'dataDirectory'>;
  readonly kernels: Addon;
  readonly sha256: Sha256;
  readonly tools: Pick<MeasureTools, 'measurements' | 'finished'>;
  readonly limits: MachineLimits;
  readonly log: Log;
  /** Undefined if the daemon belongs to no network. */
  readonly peers: RunPeers | undefined;
}

// Cards are timed, begin to work and fail at any time. Only a change is sent.
const ANNOUNCE_MS = 500;

export async function openGpuGuard(options: GuardOptions): Promise<GpuGuard> {
  const { gpu, settings, kernels, sha256, tools, limits, log, peers } = options;
  const at = (name: string): string => join(settings.dataDirectory, name);
  const standings = Object.values(peers?.standings ?? {});
  const guard = await GpuGuard.open({
    gpu,
    log,
    sha256,
    files: openDurableFiles(at(UNDO_FOLDER)),
    measurements: withWorkFolders(tools.measurements, new WorkFolders(settings.dataDirectory)),
    finished: tools.finished,
    placements: openDurableFolders(at('placements')),
    assignments: openDurableFolders(at(ASSIGNMENTS_FOLDER)),
    openOutputs: (directory) => openOutputDirectory(directory, kernels),
    peekOutput,
    openFolder: openFolderFiles,
    network: () => peers?.wholeNetwork(),
    peers: {
      list: () => standings.flatMap(({ cards }) => cards),
      changes: standings.map(({ changes }) => changes),
    },
  });
  const announce = (): void => {
    const { decision, cards = [] } = limits.gpu;
    // A guest keeps to itself what it does not lend.
    const isPrivate = decision.choice === 'off' && decision.cause === 'guest';
    for (const each of standings)
      each.describeCards({ gpu: guard.standing, cards: isPrivate ? [] : cards });
  };
  announce();
  guard.mismatches.add(announce);
  // The card follows the same change, perhaps after this function.
  limits.store.changes.add(() => queueMicrotask(announce));
  if (peers !== undefined) setInterval(announce, ANNOUNCE_MS).unref();
  return guard;
}

/** What a card has miscomputed may also be in the work folder of a run. */
function withWorkFolders(measurements: DurableFolders, workFolders: WorkFolders): DurableFolders {
  const open: DurableFolders['open'] = async (id) => {
    const own = await measurements.open(id);
    const drop = async (): Promise<void> => {
      await own.drop();
      for (const { path } of await workFolders.list())
        await (await openDurableFolders(join(path, 'measurements')).open(id)).drop();
    };
    return { ...own, drop };
  };
  return { ...measurements, open };
}
