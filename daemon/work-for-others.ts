/**
 * Starts the work for the runs of other machines, and stops it while this machine is paused.
 *
 *   calls ──▶ the guards of a guest, of leaving and of a full disk ──▶ roles/worker/, roles/spread/builder.ts
 */

import { join } from 'node:path';
import { takesTurns } from '../proto/formats/run-record.ts';
import type { HelpView } from '../proto/reports/status.ts';
import { loadIdentity } from './adapters/disk/cluster-store.ts';
import type { DiskFragmentStore } from './adapters/disk/fragment-store.ts';
import { openHeldOutputs } from './adapters/disk/held-outputs.ts';
import { openHubOrigin, withoutToken } from './adapters/hub/hub-origin.ts';
import type { Addon } from './adapters/native/kernels.ts';
import { CallHandlers } from './adapters/network/call-handlers.ts';
import { assignedAccess } from './cluster/assigned-access.ts';
import type { OpenedCluster } from './cluster/open-cluster.ts';
import type { Sha256 } from './core/ids/unit-id.ts';
import { guardFullDisk } from './limits/full-disk.ts';
import type { MachineLimits } from './limits/machine-limits.ts';
import type { Leaving } from './overview/leaving.ts';
import type { Clock } from './ports/index.ts';
import type { TuningTools } from './ports/tuning.ts';
import type { MeasureTools } from './roles/pass/prepare-measure.ts';
import { OriginPieces } from './roles/proof/origin-pieces.ts';
import { TuneWorker } from './roles/worker/tune-worker.ts';
import { Worker } from './roles/worker/worker.ts';
import type { Service } from './service.ts';
import type { Settings } from './settings.ts';

export type Tools = MeasureTools & TuningTools & { readonly store: DiskFragmentStore };

interface WorkerPorts {
  readonly settings: Settings;
  readonly kernels: Addon;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly tools: Tools;
  readonly limits: MachineLimits;
}

export async function workForOthers(
  { cluster, guests, hello }: OpenedCluster,
  leaving: Leaving,
  service: Service,
  { settings, tools, limits, ...ports }: WorkerPorts,
): Promise<{ helps: () => HelpView[]; works: CallHandlers; stop: () => Promise<void> }> {
  const { store } = tools;
  const { sign } = await loadIdentity(settings.dataDirectory);
  const openOrigin = guests.worker.origin(
    (origin, signal) => openHubOrigin(origin, settings.hub, signal, limits.clusterBandwidth),
    (origin, signal) =>
      openHubOrigin(origin, withoutToken(settings.hub), signal, limits.clusterBandwidth),
  );
  const isGuest = (): boolean => guests.worker.isGuest;
  const origins = new OriginPieces({ ...ports, store, hasher: ports.kernels, openOrigin, isGuest });
  const network = guests.worker.links(cluster.network);
  const outputs = openHeldOutputs(join(settings.dataDirectory, 'outputs'), ports.kernels);
  const own = { network, sign, origins, outputs, disk: store, memoryBytes: settings.ramBytes };
  const worker = new Worker({ ...ports, ...tools, ...own });
  const tuneWorker = new TuneWorker({ ...ports, ...tools, network });
  const { builder } = service;
  const accessTo = assignedAccess({
    settings,
    hello,
    guest: guests.worker,
    open: (source, options) =>
      service.open(source, { ...options, bandwidth: limits.clusterBandwidth }),
    isBusy: () => service.runs.records.some(takesTurns),
  });
  const methods = {
    ...worker.methods,
    ...tuneWorker.methods,
    ...builder.methods({ links: network, accessTo }),
  };
  const { pauses } = limits;
  const guarded = guardFullDisk(leaving.guard(methods), settings.dataDirectory, () =>
    pauses.pauseForFullDisk(() => works.endAll().then(() => store.dropUnpinned())),
  );
  const works: CallHandlers = new CallHandlers(
    network,
    ports.clock,
    guests.worker.methods(guarded),
  );
  const followPause = (): void => {
    if (pauses.why('others') === undefined) works.resume();
    else void works.pause();
  };
  pauses.changes.add(followPause);
  followPause();
  // A guest keeps only weights, and its user has agreed to one download of them.
  service.gpuGuard.mismatches.add(() => isGuest() || worker.distrustRuns());
  const stopWorker = await worker.start();
  const stopServing = network.serve(builder.provider);
  const helps = (): HelpView[] => [
    ...worker.helps,
    ...tuneWorker.helps,
    ...builder.helps(network.peers()),
  ];
  return { helps, works, stop: () => works.stop().then(stopServing).then(stopWorker) };
}
